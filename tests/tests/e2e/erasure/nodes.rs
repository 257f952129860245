//! Fragments follow the nodes: a dead node is replaced automatically, a node is drained, and 2+1 becomes 4+2.

use std::time::Duration;

use holdfast_tests::cluster::Cluster;
use holdfast_tests::cluster::status::{GroupStatus, Status};
use holdfast_tests::failure::on_cluster;
use holdfast_tests::{fault, wait};

use super::load::{KnownObjects, client};
use super::{Test, WITHIN, options, run, turn_on};

/// These tests wait for several rounds of the planner, so they read the status less often than others.
const POLL_INTERVAL: Duration = Duration::from_millis(400);
const NO_COOLDOWN: (&str, &str) = ("HOLDFAST_REBALANCE_REST_SECONDS", "1");

async fn until_status(cluster: &Cluster, what: &str, condition: impl Fn(&Status) -> bool) -> Test {
    let probe = || async {
        tokio::time::sleep(POLL_INTERVAL).await;
        let status = cluster.status(0).await.map_err(|error| error.to_string())?;
        if condition(&status) { Ok(()) } else { Err(format!("{status:?}")) }
    };
    Ok(wait::until(what, WITHIN, probe).await?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_node_is_replaced_without_an_operator_and_used_again() {
    // The announcement has to outlast a round of the planner and a refresh of the status, which take 10 seconds each.
    on_cluster(options(4, &[("HOLDFAST_REPLACE_AFTER", "19s"), NO_COOLDOWN]), async |cluster| -> Test {
        let objects = KnownObjects::create(&mut client(cluster, 0)).await?;
        turn_on(cluster).await?;
        let blobs = [1, 2, 3].map(|at| (cluster.blobs(at).len(), at));
        let (fragments, victim) = blobs.into_iter().max().expect("three nodes");
        let name = cluster.node(victim).name.clone();
        let id = cluster.id_of(&name, 0).await?;
        cluster.node(victim).kill();
        fault::counted("membership", "a node killed until it is replaced", fragments as u64, "fragments")?;

        let votes = |status: &Status| status.groups.iter().any(|group| group.voters.contains(&id));
        let announces =
            |line: &String| line.starts_with(&format!("unless {name} returns")) && line.contains("in about");
        until_status(cluster, "the announcement", |status| votes(status) && status.doing.iter().any(announces)).await?;
        let is_replaced = |group: &GroupStatus| group.voters.len() == 3 && !group.voters.contains(&id);
        until_status(cluster, "the replacement", |status| status.groups.iter().all(is_replaced)).await?;
        let storage = cluster.settled(Some("2+1"), WITHIN).await?;
        assert!(storage.no_spare.is_empty() && storage.coded_bytes == storage.object_bytes, "{storage:?}");

        // The shards have a spare fragment again, so another node may fail.
        let other = if victim == 1 { 2 } else { 1 };
        cluster.node(other).kill();
        objects.read_all(&mut client(cluster, 0)).await?;
        for at in [other, victim] {
            cluster.node(at).start()?;
            cluster.node_ready(at).await?;
        }
        until_status(cluster, "the node to vote again", votes).await?;
        objects.read_all(&mut client(cluster, victim)).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: `make suite NAME=faults-erasure` runs it"]
async fn a_node_is_drained_and_three_voters_become_six_under_load() {
    on_cluster(options(3, &[NO_COOLDOWN]), async |cluster| -> Test {
        let mut raw = client(cluster, 0);
        let objects = KnownObjects::create(&mut raw).await?;
        objects.add_multipart(&mut raw, "d2/parts").await?;
        let clients = vec![client(cluster, 0), client(cluster, 2)];
        let story = async {
            turn_on(cluster).await?;
            cluster.add("n4").await?;
            let has_joined = |count| move |status: &Status| status.nodes.iter().filter(|it| it.alive).count() == count;
            until_status(cluster, "four nodes", has_joined(4)).await?;
            run(cluster, "cluster drain n2").await?;
            run(cluster, "cluster remove n2").await?;
            cluster.node(1).kill();
            cluster.node(1).wipe()?;
            objects.read_all(&mut raw).await?;

            for name in ["n5", "n6", "n7"] {
                cluster.add(name).await?;
            }
            until_status(cluster, "six nodes", has_joined(6)).await?;
            run(cluster, "cluster replicas 6 --yes").await?;
            until_status(cluster, "six voters", |status| status.groups.iter().all(|it| it.voters.len() == 6)).await?;
            let storage = cluster.settled(Some("4+2"), WITHIN).await?;
            // The objects are small, so their parity has much padding.
            assert!(storage.disk_bytes * 100 <= storage.object_bytes * 175, "{storage:?}");

            // Any two nodes may fail now.
            [3, 4].into_iter().for_each(|at| cluster.node(at).kill());
            objects.read_all(&mut raw).await?;
            objects.read_ranges(&mut raw).await
        };
        objects.under_load(clients, Box::pin(story)).await
    })
    .await;
}
