//! Buckets that are deleted and created again.

use holdfast_tests::client::raw::Call;
use http::Method;

use super::{BUCKET, anonymous, bucket_policy, comes_to, create, create_filled, in_sync, list, on_sites, pair, switch};
use crate::remote::{Test, done, must, refused};
use crate::replication::{delete, equal_versions, get, put, reads, small};

fn remove(bucket: &str) -> Call {
    Call::bucket(Method::DELETE, bucket)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_bucket_goes_at_both_sites_and_its_successor_inherits_nothing() {
    on_sites(small(), small(), async |sites| -> Test {
        let (mut east, mut west) = (sites.east.client(), sites.west.client());
        pair(sites, "").await?;
        create_filled(&mut east, BUCKET, "public").await?;
        done(&mut east, bucket_policy(BUCKET, "Allow", "")).await?;
        comes_to(&mut west, anonymous(get(BUCKET, "k")), 200, "public").await?;
        refused(&mut east, remove(BUCKET), 409, "BucketNotEmpty").await?;
        refused(&mut west, remove(BUCKET), 403, "AccessDenied").await?;

        // Nothing waits between these requests.
        for _ in 0..3 {
            done(&mut east, delete(BUCKET, "k")).await?;
            done(&mut east, remove(BUCKET)).await?;
            create_filled(&mut east, BUCKET, "private").await?;
        }
        comes_to(&mut west, get(BUCKET, "k"), 200, "private").await?;
        refused(&mut west, anonymous(get(BUCKET, "k")), 403, "AccessDenied").await?;
        in_sync(&sites.east).await?;
        assert_eq!(equal_versions(sites, BUCKET, BUCKET).await?.len(), 1);

        // West still has the object of one bucket, so that bucket must stay.
        done(&mut east, create("empty")).await?;
        in_sync(&sites.east).await?;
        sites.cut();
        done(&mut east, delete(BUCKET, "k")).await?;
        let reply = east.call(remove(BUCKET)).await?;
        must(!reply.status.is_success(), "a bucket was deleted although its standby has objects")?;
        done(&mut east, remove("empty")).await?;
        done(&mut east, create("empty")).await?;
        done(&mut east, put("empty", "k", "of the successor")).await?;
        sites.heal();
        in_sync(&sites.east).await?;
        reads(&mut west, get("empty", "k"), "of the successor").await?;

        switch(&sites.east, &sites.west).await?;
        done(&mut west, remove(BUCKET)).await?;
        comes_to(&mut east, list(BUCKET), 404, "NoSuchBucket").await
    })
    .await;
}
