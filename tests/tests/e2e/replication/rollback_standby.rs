//! A standby whose disk went back to an older state is repaired, and does not fence its primary.

use std::time::Duration;

use tokio::time::sleep;

use super::snapshot::DiskSnapshot;
use super::{create_versioned, delete, equal_versions, on_sites, put, small, write};
use crate::remote::{Test, done};

/// Nothing but its regular report reaches the standby.
const IDLE: &str = "idle";
/// An operator asks for a pass, which finds a version that only the standby has.
const VERIFIED: &str = "verified";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolled_back_standby_is_repaired_while_its_primary_takes_writes() {
    on_sites(small(), small(), async |sites| -> Test {
        let (mut east, mut removals) = (sites.east.client(), Vec::new());
        sites.connect("idle,verified").await?;
        for bucket in [IDLE, VERIFIED] {
            create_versioned(&mut east, bucket).await?;
            let version = write(&mut east, put(bucket, "removed", "old")).await?;
            removals.push(delete(bucket, "removed").query("versionId", version));
            sites.pair(bucket, bucket).await?;
        }
        tokio::try_join!(sites.east.drained(IDLE), sites.east.drained(VERIFIED))?;

        let snapshot = DiskSnapshot::take(&mut sites.west).await?;
        for call in removals.into_iter().chain([put(IDLE, "k", "new"), put(VERIFIED, "k", "new")]) {
            done(&mut east, call).await?;
        }
        // A pass begins with an announcement, whose time is in whole seconds.
        sleep(Duration::from_secs(1)).await;
        sites.east.run("replicate verify --all").await?;
        let (code, said) = sites.west.attempt("replicate verify --all").await?;
        assert!(code == Some(1) && said.contains("their role here is standby"), "{code:?} {said}");
        snapshot.restore(&mut sites.west).await?;

        sites.east.attempt("replicate verify verified").await?;
        sites.east.until(IDLE, "a repair", |status| status["last_pass"]["cause"] == "gap").await?;
        for bucket in [IDLE, VERIFIED] {
            done(&mut east, put(bucket, "later", "taken")).await?;
            assert_eq!(sites.east.drained(bucket).await?["role"], "primary");
            let keys: Vec<_> = equal_versions(sites, bucket, bucket).await?.into_iter().map(|it| it.key).collect();
            assert_eq!(keys, ["k", "later"]);
        }
        Ok(())
    })
    .await;
}
