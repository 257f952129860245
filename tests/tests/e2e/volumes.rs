//! Nodes that start on an empty volume or on an old copy of their own, with the default settings.

use std::process::Command;
use std::time::Duration;

use holdfast_tests::client::plain;
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::cluster::{CHANGE_WITHIN, Cluster, Options, READY_WITHIN};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::wait;
use http::{Method, StatusCode};

type Test = Result<(), Failure>;

/// Waits until `cluster status`, asked of node `at`, contains `text`.
async fn status_says(cluster: &Cluster, at: usize, text: &str) -> Test {
    let probe = || async {
        let (_, said) = cluster.holdfast(at, &["cluster", "status"]).await.map_err(|error| error.to_string())?;
        if said.contains(text) { Ok(()) } else { Err(said) }
    };
    Ok(wait::until(text, READY_WITHIN, probe).await?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_wiped_sole_founder_waits_for_a_quorum_and_joins_its_own_cluster() {
    on_cluster(Options { nodes: 1, shards: 1, ..Options::default() }, async |cluster| -> Test {
        cluster.add("n2").await?;
        cluster.add("n3").await?;
        let all_vote = || async {
            let status = cluster.status(1).await.map_err(|error| error.to_string())?;
            if status.groups.iter().all(|group| group.voters.len() == 3) {
                Ok(status)
            } else {
                Err(format!("{status:?}"))
            }
        };
        let before = wait::until("three voters", CHANGE_WITHIN, all_vote).await?;
        status_says(cluster, 1, "set `bootstrap = never` on n1").await?;

        cluster.node(2).kill();
        let founder = cluster.node(0);
        founder.kill();
        founder.wipe()?;
        founder.start()?;
        let ops = founder.at(founder.ports.ops);
        let waits = || async {
            let (_, body) = plain::get(&ops, "/health/ready", None).await.map_err(|error| error.to_string())?;
            let logged = cluster.nodes().any(|node| node.log_tail(20).contains("needs its old volume"));
            if logged && body.contains("needs its old volume") { Ok(()) } else { Err(body) }
        };
        wait::until("n1 to ask for its volume", READY_WITHIN, waits).await?;
        status_says(cluster, 1, "it is running on an empty data directory").await?;

        cluster.node(2).start()?;
        cluster.joined("n1", 1, 1).await?;
        cluster.ready().await?;
        assert_eq!(cluster.status(0).await?.cluster, before.cluster);
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_on_an_old_copy_of_its_volume_exits_and_says_why() {
    on_cluster(Options { shards: 1, ..Options::default() }, async |cluster| -> Test {
        let mut s3 = Raw::new(cluster.gateways().remove(0), cluster.keys().clone(), Duration::from_secs(20));
        s3.call(Call::bucket(Method::PUT, "photos")).await?;
        let (data, copy) = (cluster.node(2).data.clone(), cluster.dir().join("snapshot"));
        cluster.node(2).kill();
        assert!(Command::new("cp").arg("-a").args([&data, &copy]).status()?.success());
        cluster.node(2).start()?;
        cluster.ready().await?;
        let written = s3.call(Call::object(Method::PUT, "photos", "key").body("bytes")).await?;
        assert_eq!(written.status, StatusCode::OK);
        cluster.everywhere(&[written]).await?;

        let node = cluster.node(2);
        node.kill();
        std::fs::remove_dir_all(&data)?;
        std::fs::rename(&copy, &data)?;
        // The first start is refused by a peer, the second by the mark that the first has left.
        for code in [1, 2] {
            node.start()?;
            let (ended, said) = (node.ended(READY_WITHIN).await?, node.log_tail(1));
            assert_eq!(ended.code(), Some(code), "{said}");
            assert!(said.contains("older than what this node has acknowledged"), "{said}");
        }
        Ok(())
    })
    .await;
}
