//! A forced promotion does not open the buckets whose access rules are newer than their objects.

use super::{BUCKET, anonymous, bucket_policy, comes_to, create_filled, on_sites, pair, says};
use crate::events::single;
use crate::remote::{Test, done, refused};
use crate::replication::{get, put, reads, small};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_held_bucket_stays_private_after_a_forced_promotion_until_it_is_released() {
    // West has no master key, so it refuses the encrypted object and keeps the one that it replaces.
    let east = single(1, &[("HOLDFAST_ENCRYPTION_KEYS", "east:AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=")]);
    on_sites(east, small(), async |sites| -> Test {
        let mut east = sites.east.client();
        let mut west = sites.west.client();
        let public_read = anonymous(get(BUCKET, "k"));
        create_filled(&mut east, BUCKET, "secret").await?;
        pair(sites, "").await?;
        done(&mut east, put(BUCKET, "k", "public").header("x-amz-server-side-encryption", "AES256")).await?;
        done(&mut east, bucket_policy(BUCKET, "Allow", "")).await?;
        comes_to(&mut west, public_read.clone(), 503, "").await?;

        sites.cut();
        let promotion = sites.west.run("site promote --force --yes").await?;
        refused(&mut west, public_read.clone(), 403, "AccessDenied").await?;
        reads(&mut west, get(BUCKET, "k"), "secret").await?;
        let (_, cluster_status) = sites.west.attempt("cluster status").await?;
        for output in [promotion, sites.west.run("site status").await?, cluster_status] {
            assert!(output.contains("holdfast site release") && output.contains(BUCKET), "{output}");
        }

        says(&sites.west, "site stop --yes", 1, &["holdfast site release"]).await?;
        says(&sites.west, "site release photos typo", 1, &["\"typo\" is not held"]).await?;
        done(&mut west, put(BUCKET, "k", "public")).await?;
        sites.west.run("site release photos").await?;
        comes_to(&mut west, public_read, 200, "public").await
    })
    .await;
}
