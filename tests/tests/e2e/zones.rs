//! Tests five nodes in three zones: the status reports copies that share a zone, rebalancing spreads them, and
//! commands do not bring them together.

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::wait;

type Test = Result<(), Failure>;

/// Without zones, the bootstrap puts the root group on the first three nodes, two of which share a zone.
const ZONES: [&str; 5] = ["a", "a", "b", "c", "b"];
/// Many planning rounds, but far less than the cooldown between two moves.
const WITHIN: Duration = Duration::from_secs(120);

/// Waits until every group has its voters in three zones, and the status has no problems.
async fn spread(cluster: &Cluster) -> Test {
    let probe = || async {
        let status = cluster.status(0).await.map_err(|error| error.to_string())?;
        let zone = |id: &u64| {
            let name = &status.nodes.iter().find(|node| node.id == *id)?.name;
            Some(ZONES[cluster.nodes().position(|node| node.name == *name)?])
        };
        let apart =
            |voters: &[u64]| voters.len() == 3 && voters.iter().filter_map(zone).collect::<BTreeSet<_>>().len() == 3;
        let done = status.problems.is_empty() && status.groups.iter().all(|group| apart(&group.voters));
        if done { Ok(()) } else { Err(format!("{status:?}")) }
    };
    Ok(wait::until("copies in three zones", WITHIN, probe).await?)
}

#[tokio::test]
async fn a_new_cluster_spreads_its_copies_across_zones_and_commands_keep_them_apart() {
    let env_of = (0..).zip(ZONES).map(|(at, zone)| (at, "HOLDFAST_ZONE".to_owned(), zone.to_owned())).collect();
    on_cluster(Options { nodes: 5, shards: 2, env_of, ..Options::default() }, async |cluster| -> Test {
        let names: Vec<String> = cluster.nodes().map(|node| node.name.clone()).collect();
        let run = async |args: &[&str]| cluster.holdfast(0, &[&["cluster"], args].concat()).await;
        assert_eq!(run(&["rebalance", "pause"]).await?.0, Some(0));
        spread(cluster).await?;
        let only_in_c = &names[3][..];
        for args in [&["drain", only_in_c][..], &["remove", only_in_c, "--yes"], &["replicas", "4", "--yes"]] {
            let (code, said) = run(args).await?;
            assert!(code != Some(0) && said.contains("--allow-shared-zones"), "{args:?}: {said}");
        }
        spread(cluster).await?;
        let (code, said) = run(&["drain", &names[2]]).await?;
        assert_eq!(code, Some(0), "{said}");
        spread(cluster).await?;
        let (code, said) = run(&["drain", only_in_c, "--allow-shared-zones"]).await?;
        assert_eq!(code, Some(0), "{said}");
        let (code, said) = run(&["erasure", "on", "--yes"]).await?;
        assert!(code != Some(0) && said.contains("--allow-shared-zones"), "{said}");

        let file = cluster.dir().join("provision.toml");
        std::fs::write(&file, "erasure = true")?;
        for arguments in [&["provision", "provision.toml", "--dry-run"][..], &["provision", "provision.toml"]] {
            let (code, output) = cluster.holdfast(0, arguments).await?;
            assert!(code == Some(1) && output.contains("allow_shared_zones = true"), "{arguments:?}: {output}");
        }
        std::fs::write(&file, "erasure = true\nallow_shared_zones = true")?;
        let (code, output) = cluster.holdfast(0, &["provision", "provision.toml"]).await?;
        assert!(code == Some(0) && output.contains("erasure coding on"), "{output}");
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn zones_that_are_set_later_show_in_the_status_until_the_copies_are_spread() {
    on_cluster(Options { nodes: 5, shards: 1, ..Options::default() }, async |cluster| -> Test {
        let (code, said) = cluster.holdfast(0, &["cluster", "rebalance", "pause"]).await?;
        assert_eq!(code, Some(0), "{said}");
        for (at, zone) in ZONES.into_iter().enumerate() {
            let node = cluster.node(at);
            node.env.push(("HOLDFAST_ZONE".to_owned(), zone.to_owned()));
            assert!(node.terminate(WITHIN).await?.success());
            node.start()?;
            cluster.node_ready(at).await?;
        }
        let probe = || async {
            let (code, said) = cluster.holdfast(4, &["cluster", "status"]).await.map_err(|error| error.to_string())?;
            let reported = code == Some(3) && said.contains("2 of 3 copies share zone a: the root group");
            if reported { Ok(()) } else { Err(said) }
        };
        wait::until("the shared zone in the status", WITHIN, probe).await?;
        let (code, said) = cluster.holdfast(0, &["cluster", "rebalance", "resume"]).await?;
        assert_eq!(code, Some(0), "{said}");
        spread(cluster).await
    })
    .await;
}
