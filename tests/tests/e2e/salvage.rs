//! Tests refused node removals, and salvaging a cluster from its last disk.

use std::time::Duration;

use bytes::Bytes;
use holdfast_tests::client::raw::{Call, Raw, Reply};
use holdfast_tests::cluster::{CHANGE_WITHIN, Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::{fault, wait};
use http::{Method, StatusCode};

type Test = Result<(), Failure>;

fn raw(cluster: &Cluster, at: usize) -> Raw {
    Raw::new(&cluster.gateways()[at], cluster.keys().clone(), Duration::from_secs(15))
}

async fn put(cluster: &Cluster, at: usize, key: &str, body: impl Into<Bytes>) -> Result<Reply, Failure> {
    let reply = raw(cluster, at).call(Call::object(Method::PUT, "bkt", key).body(body)).await?;
    assert_eq!(reply.status, StatusCode::OK, "{key}: {}", reply.text());
    Ok(reply)
}

async fn get(cluster: &Cluster, at: usize, key: &str) -> Result<(StatusCode, Bytes), Failure> {
    let reply = raw(cluster, at).call(Call::object(Method::GET, "bkt", key)).await?;
    Ok((reply.status, reply.body.clone()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_a_majority_needs_cannot_be_removed() {
    on_cluster(Options::default(), async |cluster| -> Test {
        raw(cluster, 0).call(Call::bucket(Method::PUT, "bkt")).await?;
        cluster.node(2).kill();
        let dead = || async {
            let status = cluster.status(0).await.map_err(|error| error.to_string())?;
            match status.nodes.iter().any(|node| node.alive && node.name == "n3") {
                true => Err("n3 is held to be alive".to_owned()),
                false => Ok(()),
            }
        };
        wait::until("n3 to be missed", CHANGE_WITHIN, dead).await?;
        for yes in [&["cluster", "remove", "n2"][..], &["cluster", "remove", "n2", "--yes"]] {
            let (code, said) = cluster.holdfast(0, yes).await?;
            assert!(
                code == Some(1) && said.contains("cannot remove n2: only 1 of 2 remaining voters"),
                "{code:?} {said}"
            );
        }
        put(cluster, 0, "a/still", "written").await?;

        // The dead node can be removed. Removing the next one loses the last spare copy, and needs confirmation.
        let (code, said) = cluster.holdfast(0, &["cluster", "remove", "n3"]).await?;
        assert_eq!(code, Some(0), "{said}");
        let two = || async {
            let status = cluster.status(0).await.map_err(|error| error.to_string())?;
            match status.groups.iter().all(|group| group.voters.len() == 2) {
                true => Ok(()),
                false => Err(format!("{:?}", status.groups)),
            }
        };
        wait::until("two voters everywhere", CHANGE_WITHIN, two).await?;
        let (code, said) = cluster.holdfast(0, &["cluster", "remove", "n2"]).await?;
        assert!(
            code == Some(1) && said.contains("cannot tolerate another failure") && said.contains("--yes"),
            "{code:?} {said}"
        );
        let (code, said) = cluster.holdfast(0, &["cluster", "remove", "n2", "--yes"]).await?;
        assert_eq!(code, Some(0), "{said}");
        // When the command ends, the node is needed no more.
        cluster.node(1).kill();
        put(cluster, 0, "a/alone", "written").await?;
        assert_eq!(get(cluster, 0, "a/still").await?, (StatusCode::OK, "written".into()));
        Ok(())
    })
    .await;
}

pub async fn salvage(cluster: &mut Cluster, at: usize, more: &[&str]) -> Result<(Option<i32>, String), Failure> {
    let node = cluster.node(at);
    let peers = node.args.iter().position(|arg| arg == "--peers").map(|at| node.args[at + 1].clone());
    let peers = peers.ok_or_else(|| Failure::new("no list of peers"))?;
    let (name, data) = (node.name.clone(), node.data.display().to_string());
    let output = tokio::process::Command::new(cluster.binary())
        .args(["salvage", "--name", &name, "--data", &data, "--peers", &peers])
        .args(more)
        .env_clear()
        .env("HOLDFAST_CLUSTER_SECRET", "a-cluster-secret-for-tests")
        .kill_on_drop(true)
        .output()
        .await?;
    Ok((output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_disk_that_is_left_becomes_a_cluster_again() {
    on_cluster(Options::default(), async |cluster| -> Test {
        raw(cluster, 0).call(Call::bucket(Method::PUT, "bkt")).await?;
        let large = Bytes::from((0..3_000_000u32).map(|at| (at % 251) as u8).collect::<Vec<_>>());
        let mut written = Vec::new();
        for number in 0..8 {
            written.push(put(cluster, number % 3, &format!("d{number}/small"), format!("{number}")).await?);
            written.push(put(cluster, number % 3, &format!("d{number}/large"), large.clone()).await?);
        }
        cluster.everywhere(&written).await?;
        let old = cluster.status(0).await?.cluster;
        cluster.node(0).kill();
        let (code, said) = salvage(cluster, 0, &["--yes"]).await?;
        assert!(code == Some(1) && said.contains("still running: n2, n3"), "{code:?} {said}");
        for at in [1, 2] {
            cluster.node(at).kill();
            cluster.node(at).wipe()?;
        }

        let (_, said) = salvage(cluster, 0, &["--replicas", "2"]).await?;
        assert!(said.contains("replication factor falls from 3 to 2"), "{said}");
        let (code, said) = salvage(cluster, 0, &[]).await?;
        assert!(!said.contains("replication factor"), "{said}");
        assert!(code == Some(1) && said.contains("nothing was changed") && said.contains(&old), "{code:?} {said}");
        let (code, said) = salvage(cluster, 0, &["--yes"]).await?;
        assert_eq!(code, Some(0), "{said}");
        for told in ["present, up to 20", "cannot be listed", "start it first, and then the other nodes"] {
            assert!(said.contains(told) && !said.contains("lost:"), "{told}: {said}");
        }
        fault::counted("disk-loss", "a majority of disks lost for good", 2, "disks")?;
        cluster.node(0).start()?;
        cluster.node_ready(0).await?;
        put(cluster, 0, "d0/new", "of one node").await?;
        for at in [1, 2] {
            cluster.node(at).start()?;
            cluster.node_ready(at).await?;
        }
        let three = || async {
            let status = cluster.status(0).await.map_err(|error| error.to_string())?;
            let voters = status.groups.iter().all(|group| group.voters.len() == 3);
            if voters && status.problems.is_empty() { Ok(()) } else { Err(format!("{:?}", status.problems)) }
        };
        wait::until("three copies of everything", CHANGE_WITHIN, three).await?;
        assert_ne!(cluster.status(0).await?.cluster, old);
        // The salvaged node may now fail.
        cluster.node(0).kill();
        put(cluster, 1, "d0/new", "of two nodes").await?;
        for number in 0..8 {
            assert_eq!(
                get(cluster, 2, &format!("d{number}/small")).await?,
                (StatusCode::OK, format!("{number}").into())
            );
            let (status, bytes) = get(cluster, 1, &format!("d{number}/large")).await?;
            assert!(status == StatusCode::OK && bytes == large, "d{number}/large: {status}");
        }
        Ok(())
    })
    .await;
}
