//! A site that has gone back to an older state must bring back neither a revoked key nor an older object.

use std::time::Duration;

use holdfast_tests::client::sign::Keys;
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::Sites;
use tokio::time::{Instant, sleep};

use super::{
    BUCKET, add_user, anonymous, bucket_policy, comes_to, create_filled, everything, in_sync, is_revoked, on_sites,
    pair, restart, until,
};
use crate::backup::holdfast;
use crate::events::single;
use crate::remote::{Test, done, must, refused};
use crate::replication::page::{RECOVERY, follow};
use crate::replication::snapshot::DiskSnapshot;
use crate::replication::{delete, get, put, reads, small};

/// Returns a key that [`go_on`] revokes.
async fn set_up(sites: &Sites) -> Result<Keys, Failure> {
    let keys = add_user(&sites.east, "ann", &everything()).await?;
    create_filled(&mut sites.east.client(), BUCKET, "older").await?;
    pair(sites, "").await.map(|()| keys)
}

async fn go_on(sites: &Sites, keys: &Keys) -> Test {
    sites.east.run(&format!("key remove {}", keys.access)).await?;
    done(&mut sites.east.client(), put(BUCKET, "k", "newer")).await?;
    in_sync(&sites.east).await.map(drop)
}

/// Waits for a report of east, so that a rollback of the next three seconds loses none.
async fn next_report(sites: &Sites) -> Test {
    let before = until(&sites.west, "a contact", |status| status["last_contact"].is_string()).await?;
    until(&sites.west, "a report", |status| status["last_contact"] != before["last_contact"]).await.map(drop)
}

async fn recover(sites: &Sites, revoked: &Keys, heading: &str) -> Test {
    until(&sites.east, "the fence", |status| status["role"] == "fenced").await?;
    refused(&mut sites.east.client(), put(BUCKET, "k", ""), 403, "AccessDenied").await?;
    comes_to(&mut sites.east.client_with(revoked), get(BUCKET, "k"), 403, "").await?;
    is_revoked(&sites.west, revoked).await?;
    let output = follow(sites, RECOVERY, heading).await?.concat();
    must(output.contains(&revoked.access), output)?;
    in_sync(&sites.west).await?;
    for site in [&sites.east, &sites.west] {
        is_revoked(site, revoked).await?;
        reads(&mut site.client(), get(BUCKET, "k"), "newer").await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_primary_that_is_restored_from_a_backup_follows_the_newer_site() {
    on_sites(single(1, &[("HOLDFAST_REPLICAS", "1")]), small(), async |sites| -> Test {
        let keys = set_up(sites).await?;
        let place = sites.east.cluster.dir().join("backups").display().to_string();
        holdfast(&mut sites.east.cluster, 0, &["backup", "create", &place]).await?;
        go_on(sites, &keys).await?;

        let cluster = &mut sites.east.cluster;
        let node = cluster.node(0);
        node.kill();
        node.wipe()?;
        let (data, address) = (node.data.display().to_string(), node.at(node.ports.peer));
        let restore = ["backup", "restore", &place, "--name", "n1", "--data", &data, "--peer-address", &address];
        holdfast(cluster, 0, &restore).await?;
        cluster.node(0).start()?;
        cluster.node_ready(0).await?;
        recover(sites, &keys, "Replication after a restore or salvage").await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_primary_whose_volume_is_rolled_back_follows_the_newer_site() {
    on_sites(small(), small(), async |sites| -> Test {
        let keys = set_up(sites).await?;
        let older = DiskSnapshot::take_live(&mut sites.east)?;
        go_on(sites, &keys).await?;
        older.restore(&mut sites.east).await?;
        recover(sites, &keys, "A primary went back to an older state").await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standby_that_has_lost_only_a_delete_does_not_serve_the_object_under_a_later_grant() {
    on_sites(small(), small(), async |sites| -> Test {
        set_up(sites).await?;
        next_report(sites).await?;
        let older = DiskSnapshot::take_live(&mut sites.west)?;
        done(&mut sites.east.client(), delete(BUCKET, "k")).await?;
        sites.east.drained(BUCKET).await?;

        sites.west.cluster.node(0).kill();
        done(&mut sites.east.client(), bucket_policy(BUCKET, "Allow", "")).await?;
        older.restore(&mut sites.west).await?;

        let mut west = sites.west.client();
        let deadline = Instant::now() + Duration::from_secs(90);
        while west.call(get(BUCKET, "k")).await?.status != 404 {
            must(
                west.call(anonymous(get(BUCKET, "k"))).await?.status != 200,
                "the deleted object is public".to_owned(),
            )?;
            must(Instant::now() < deadline, "the standby was not repaired".to_owned())?;
            sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarts_are_no_rollback_but_one_lost_write_fences_an_idle_primary() {
    on_sites(small(), small(), async |sites| -> Test {
        set_up(sites).await?;
        tokio::try_join!(restart(&mut sites.east), restart(&mut sites.west))?;
        done(&mut sites.east.client(), put(BUCKET, "k", "restarted")).await?;
        in_sync(&sites.east).await?;
        next_report(sites).await?;
        let status = sites.east.drained(BUCKET).await?;
        must(status["role"] == "primary" && status["last_pass"]["cause"] == "start", status.to_string())?;

        let older = DiskSnapshot::take_live(&mut sites.east)?;
        done(&mut sites.east.client(), put(BUCKET, "k", "newer")).await?;
        comes_to(&mut sites.west.client(), get(BUCKET, "k"), 200, "newer").await?;
        older.restore(&mut sites.east).await?;
        until(&sites.east, "the fence", |status| status["role"] == "fenced").await.map(drop)
    })
    .await;
}
