//! A primary that has gone back to an older state must bring back neither a revoked key nor an older object.

use holdfast_tests::client::sign::Keys;
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::Sites;

use super::{BUCKET, add_user, comes_to, create_filled, everything, in_sync, is_revoked, on_sites, pair, until};
use crate::backup::holdfast;
use crate::events::single;
use crate::remote::{Test, done, must, refused};
use crate::replication::page::{RECOVERY, follow};
use crate::replication::snapshot::DiskSnapshot;
use crate::replication::{get, put, reads, small};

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
