//! A cluster whose disk went back to an older state must not destroy the newer data at the other side.

use std::path::Path;

use holdfast_tests::client::raw::Call;
use holdfast_tests::cluster::READY_WITHIN;
use holdfast_tests::sites::Sites;
use http::Method;

use super::page::{SECOND_SITE, follow};
use super::{PRIMARY, create_versioned, delete, equal_versions, get, on_sites, put, reads, small};
use crate::remote::{Test, done, must, refused};

/// It replicates to an ordinary bucket of the same name.
const SOURCE: &str = "logs";
/// It is stopped and started again after the rollback, which forgets all progress.
const REPAIRED: &str = "again";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolled_back_cluster_stops_and_takes_the_newer_data_back() {
    on_sites(small(), small(), async |sites| -> Test {
        let (mut east, mut west) = (sites.east.client(), sites.west.client());
        create_versioned(&mut east, PRIMARY).await?;
        done(&mut east, Call::bucket(Method::PUT, SOURCE)).await?;
        done(&mut east, Call::bucket(Method::PUT, REPAIRED)).await?;
        done(&mut west, Call::bucket(Method::PUT, SOURCE)).await?;
        sites.connect("photos,logs,again").await?;
        sites.pair(PRIMARY, PRIMARY).await?;
        sites.east.run("replicate start logs --to west").await?;
        write_all(sites, &[PRIMARY, SOURCE, REPAIRED], "old").await?;
        sites.east.drained(PRIMARY).await?;
        // This delete is in the backlog of the older state.
        done(&mut east, put(SOURCE, "ledger", "old")).await?;
        sites.east.drained(SOURCE).await?;
        sites.cut();
        done(&mut east, delete(SOURCE, "ledger")).await?;

        let older = sites.east.cluster.dir().join("older");
        restart(sites, |data| copy_tree(data, &older)).await?;
        sites.pair(REPAIRED, REPAIRED).await?;
        write_all(sites, &[PRIMARY, SOURCE, REPAIRED], "new").await?;
        done(&mut sites.east.client(), put(SOURCE, "ledger", "new")).await?;
        for bucket in [PRIMARY, SOURCE, REPAIRED] {
            sites.east.drained(bucket).await?;
        }
        restart(sites, |data| std::fs::remove_dir_all(data).and_then(|()| std::fs::rename(&older, data))).await?;

        // Nobody has to ask for a pass.
        let status = sites.east.until(PRIMARY, "the fence", |status| status["role"] == "fenced").await?;
        must(status["error"].as_str().is_some_and(|error| error.contains("ahead")), status.to_string())?;
        let (_, output) = sites.east.attempt("cluster status").await?;
        must(output.contains("is ahead of it") && output.contains("promote photos --force"), output)?;
        refused(&mut sites.east.client(), put(PRIMARY, "k", "late"), 403, "AccessDenied").await?;

        sites.east.attempt("replicate verify logs").await?;
        sites.east.until(SOURCE, "two parked changes", |status| status["parked"] == 2).await?;
        let (code, output) = sites.east.attempt("replicate start logs").await?;
        must(code == Some(1) && output.contains("ledger: is deleted") && output.contains("k: is overwritten"), output)?;
        let (code, output) = sites.east.attempt("replicate start again --to west").await?;
        must(code == Some(1) && output.contains("k: version null exists only at the standby"), output)?;
        for (bucket, key) in [(PRIMARY, "k"), (SOURCE, "k"), (SOURCE, "ledger"), (REPAIRED, "k")] {
            reads(&mut west, get(bucket, key), "new").await?;
        }

        follow(sites, SECOND_SITE, "A primary went back to an older state").await?;
        sites.west.until(PRIMARY, "the new standby", |status| status["partner_role"] == "standby").await?;
        sites.west.drained(PRIMARY).await?;
        assert_eq!(equal_versions(sites, PRIMARY, PRIMARY).await?.len(), 2);
        reads(&mut sites.east.client(), get(PRIMARY, "k"), "new").await
    })
    .await;
}

async fn write_all(sites: &Sites, buckets: &[&str], body: &'static str) -> Test {
    for bucket in buckets {
        done(&mut sites.east.client(), put(bucket, "k", body)).await?;
    }
    Ok(())
}

/// Kills east's node, and starts it again after `change` has been applied to its data directory.
async fn restart(sites: &mut Sites, change: impl FnOnce(&Path) -> std::io::Result<()>) -> Test {
    let node = sites.east.cluster.node(0);
    node.kill();
    change(&node.data)?;
    sites.heal();
    let cluster = &mut sites.east.cluster;
    cluster.node(0).start()?;
    cluster.node_ready(0).await?;
    for group in cluster.status(0).await?.groups {
        cluster.leader(group.id, READY_WITHIN).await?;
    }
    Ok(())
}

fn copy_tree(from: &Path, to: &Path) -> std::io::Result<()> {
    std::fs::create_dir(to)?;
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_tree(&entry.path(), &target)?;
        } else {
            std::fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}
