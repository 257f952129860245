//! Buckets that are deleted and created again, or excluded.

use holdfast_tests::client::raw::Call;
use holdfast_tests::sites::SETTLES_WITHIN;
use holdfast_tests::wait;
use http::Method;

use super::{
    BUCKET, anonymous, bucket_policy, comes_to, create, create_filled, in_sync, list, on_sites, pair, says, switch,
};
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_released_copy_stays_private_until_its_policy_is_replaced() {
    on_sites(small(), small(), async |sites| -> Test {
        let mut east = sites.east.client();
        let mut west = sites.west.client();
        pair(sites, "").await?;
        create_filled(&mut east, BUCKET, "public").await?;
        done(&mut east, bucket_policy(BUCKET, "Allow", "")).await?;
        comes_to(&mut west, anonymous(get(BUCKET, "k")), 200, "public").await?;
        let read_policy = || Call::bucket(Method::GET, BUCKET).query("policy", "");
        let public_policy = done(&mut west, read_policy()).await?.text();

        sites.east.run(&format!("site exclude {BUCKET} --yes")).await?;
        comes_to(&mut west, anonymous(get(BUCKET, "k")), 403, "AccessDenied").await?;
        // The command is refused while the standby finds out whether the copy is empty.
        let command = format!("replicate stop {BUCKET} --force --yes");
        let release = async || sites.west.run(&command).await.map_err(|failure| failure.to_string());
        let output = wait::until("the release", SETTLES_WITHIN, release).await?;
        must(output.contains("Only the root key"), output)?;
        comes_to(&mut west, put(BUCKET, "own", "west"), 200, "").await?;
        refused(&mut west, anonymous(get(BUCKET, "k")), 403, "AccessDenied").await?;
        let kept_policy = done(&mut west, read_policy()).await?.text();
        must(kept_policy.contains("Allow"), kept_policy)?;

        let file = format!("[[buckets]]\nname = '{BUCKET}'\npolicy = '''{public_policy}'''\n");
        std::fs::write(sites.west.cluster.dir().join("provision.toml"), file)?;
        says(&sites.west, "provision provision.toml", 0, &["released copy"]).await?;
        refused(&mut west, anonymous(get(BUCKET, "k")), 403, "AccessDenied").await?;

        done(&mut west, bucket_policy(BUCKET, "Allow", "")).await?;
        comes_to(&mut west, anonymous(get(BUCKET, "k")), 200, "public").await
    })
    .await;
}
