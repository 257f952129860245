//! Tests refused node removals, and salvaging a cluster from its last disk.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use bytes::Bytes;
use holdfast_tests::client::raw::{Call, Reply, raw};
use holdfast_tests::cluster::{CHANGE_WITHIN, Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::{fault, wait};
use http::{Method, StatusCode};

type Test = Result<(), Failure>;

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

/// Every file below `dir`, with the time of its last change.
fn changes(dir: &Path) -> std::io::Result<BTreeMap<PathBuf, SystemTime>> {
    let mut found = BTreeMap::from([(dir.to_owned(), dir.metadata()?.modified()?)]);
    if dir.is_dir() {
        for entry in dir.read_dir()? {
            found.extend(changes(&entry?.path())?);
        }
    }
    Ok(found)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_shards_of_all_directories_are_salvaged_and_those_are_only_read() {
    let env = vec![("HOLDFAST_REPLICAS".to_owned(), "1".to_owned())];
    on_cluster(Options { env, ..Options::default() }, async |cluster| -> Test {
        raw(cluster, 0).call(Call::bucket(Method::PUT, "bkt")).await?;
        let body = |number: u8| Bytes::from(vec![number; [10, 5000, 100_000][usize::from(number) % 3]]);
        for number in 0..24 {
            put(cluster, 0, &format!("d{number}/k"), body(number)).await?;
        }
        // One index is flushed, and the other has to be replayed from its log.
        cluster.node(0).terminate(CHANGE_WITHIN).await?;
        [1, 2].into_iter().for_each(|at| cluster.node(at).kill());
        let [first, second] = [0, 1].map(|at| cluster.node(at).data.display().to_string());
        let arguments = ["--yes", "--replicas", "1", "--with", &first, "--with", &second];

        let salt = cluster.node(1).data.join("log.salt");
        let intact = std::fs::read(&salt)?;
        std::fs::write(&salt, "")?;
        let (code, said) = salvage(cluster, 2, &arguments[1..]).await?;
        assert!(code == Some(1) && said.contains("are left out") && said.contains("NO LOCAL COPY"), "{said}");
        std::fs::write(&salt, intact)?;

        let before = [changes(first.as_ref())?, changes(second.as_ref())?];
        let (code, said) = salvage(cluster, 2, &arguments).await?;
        assert!(code == Some(0) && said.contains(&format!("from {second}")), "{said}");
        assert_eq!([changes(first.as_ref())?, changes(second.as_ref())?], before);
        [0, 1].into_iter().try_for_each(|at| cluster.node(at).wipe())?;
        cluster.node(2).start()?;
        cluster.node_ready(2).await?;
        for number in 0..24 {
            assert_eq!(get(cluster, 2, &format!("d{number}/k")).await?, (StatusCode::OK, body(number)));
        }
        Ok(())
    })
    .await;
}
