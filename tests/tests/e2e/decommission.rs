//! Drains, removals and splits of a cluster that holds large objects, while disks are slow and nodes die.

use std::time::{Duration, Instant};

use holdfast_tests::client::raw::{Call, raw};
use holdfast_tests::cluster::{CHANGE_WITHIN, Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::rng::Rng;
use holdfast_tests::storm::{Storm, rounds};
use holdfast_tests::{fault, wait};
use http::{Method, StatusCode};

type Test = Result<(), Failure>;

/// Objects that are written once, before anything moves.
const OBJECTS: u64 = 40;
const SIZE: usize = 100_000;
const COMMAND_TIMEOUT: Duration = Duration::from_secs(180);

fn key(number: u64) -> String {
    format!("d{number}/k")
}

async fn fill(cluster: &Cluster) -> Test {
    let mut raw = raw(cluster, 0);
    assert_eq!(raw.call(Call::bucket(Method::PUT, "old")).await?.status, StatusCode::OK);
    for number in 0..OBJECTS {
        let put = Call::object(Method::PUT, "old", &key(number)).body(Rng::new(number).bytes(SIZE));
        assert_eq!(raw.call(put).await?.status, StatusCode::OK);
    }
    Ok(())
}

async fn read_all(cluster: &Cluster, at: usize) -> Test {
    let mut raw = raw(cluster, at);
    for number in 0..OBJECTS {
        let reply = raw.call(Call::object(Method::GET, "old", &key(number))).await?;
        let intact = reply.status == StatusCode::OK && reply.body == Rng::new(number).bytes(SIZE);
        assert!(intact, "object {number}: {}", reply.status);
    }
    Ok(())
}

async fn run(cluster: &Cluster, at: usize, command: &str) -> Result<String, Failure> {
    let args: Vec<&str> = command.split(' ').collect();
    let ended = tokio::time::timeout(COMMAND_TIMEOUT, cluster.holdfast(at, &args)).await;
    let (code, said) = ended.map_err(|_| Failure::new(format!("{command} did not end")))??;
    if code == Some(0) { Ok(said) } else { Err(Failure::new(format!("{command}: {code:?} {said}"))) }
}

fn options() -> Options {
    Options { shards: 1, env: vec![("HOLDFAST_ENABLE_FAULTS".to_owned(), "true".to_owned())], ..Options::default() }
}

/// Adds a node whose disk is so slow that it has the log long before it has the blobs.
async fn add_slow(cluster: &mut Cluster, name: &str) -> Test {
    let at = cluster.add(name).await?;
    cluster.node_ready(at).await?;
    let command = format!("fault slow-disk {name} --ms 60");
    let slowed = || async { run(cluster, at, &command).await.map_err(|error| error.to_string()) };
    wait::until("the new node to be heard", CHANGE_WITHIN, slowed).await?;
    Ok(())
}

fn destroy(cluster: &mut Cluster, at: usize) -> Test {
    cluster.node(at).kill();
    Ok(cluster.node(at).wipe()?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_old_nodes_are_drained_across_a_split_and_their_disks_destroyed() {
    on_cluster(options(), async |cluster| -> Test {
        fill(cluster).await?;
        run(cluster, 0, "cluster rebalance pause").await?;
        for name in ["n4", "n5", "n6"] {
            add_slow(cluster, name).await?;
        }
        for name in ["n1", "n2", "n3"] {
            run(cluster, 5, &format!("cluster drain {name} --no-wait")).await?;
        }
        run(cluster, 5, "cluster split 1").await?;
        for at in 0..3 {
            run(cluster, 5, &format!("cluster remove n{}", at + 1)).await?;
            destroy(cluster, at)?;
        }
        fault::counted("membership, split", "disks destroyed after a drain and a split", 3, "disks")?;
        // A majority has every blob, so one more node may fail.
        cluster.node(3).kill();
        read_all(cluster, 5).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_that_was_interrupted_after_it_delisted_the_node_is_resumed() {
    on_cluster(options(), async |cluster| -> Test {
        fill(cluster).await?;
        let id = cluster.id_of("n3", 0).await?;
        let resume = format!("cluster remove {id} --resume");
        let refusal = run(cluster, 0, &resume).await.unwrap_err().to_string();
        assert!(refusal.contains("is still listed"), "{refusal}");
        for mistyped in ["0 --resume", "4 --resume", "77 --resume --lose-data"] {
            let refusal = run(cluster, 0, &format!("cluster remove {mistyped}")).await.unwrap_err().to_string();
            assert!(refusal.contains("does not exist"), "{refusal}");
        }

        // These are the command's first steps. No node can succeed n3, so it is delisted before its groups let it go.
        let delisted = || async {
            let step = r#"{"node":"n3","last_spare":true,"no_wait":true}"#.to_owned();
            let answer = cluster.request(0, Method::POST, "/v1/cluster/remove-node", step).await;
            let status = cluster.status(0).await.map_err(|error| error.to_string())?;
            if status.nodes.iter().any(|node| node.id == id) { Err(format!("{answer:?}")) } else { Ok(()) }
        };
        wait::until("n3 to be delisted", COMMAND_TIMEOUT, delisted).await?;

        let said = run(cluster, 0, &resume).await?;
        assert!(said.contains("these nodes remain: n1, n2\n"), "{said}");
        destroy(cluster, 2)?;
        read_all(cluster, 0).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_that_gives_up_data_ends_only_when_no_group_needs_the_vote() {
    on_cluster(options(), async |cluster| -> Test {
        fill(cluster).await?;
        run(cluster, 0, "cluster rebalance pause").await?;
        add_slow(cluster, "n4").await?;

        run(cluster, 0, "cluster remove n3 --lose-data").await?;
        destroy(cluster, 2)?;
        cluster.node(1).kill();
        read_all(cluster, 0).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: `make prove` runs it, and CI in turn"]
async fn nodes_are_replaced_and_shards_split_under_load_while_another_node_dies() {
    on_cluster(options(), async |cluster| -> Test {
        fill(cluster).await?;
        // Clients use the first three nodes, which stay. The others come and go.
        let storm = Storm::start(cluster, 1, |plan| (plan.seed, plan.large) = (17, true)).await?;
        for round in 0..rounds(1) {
            let (name, at, stayer) = (format!("n{}", 4 + round), 3 + round, round % 3);
            add_slow(cluster, &name).await?;
            run(cluster, at, &format!("cluster drain n{} --no-wait", stayer + 1)).await?;
            if round < 4 {
                run(cluster, at, &format!("cluster split {}", round + 1)).await?;
            }
            run(cluster, at, &format!("cluster drained n{} --wait", stayer + 1)).await?;
            run(cluster, at, &format!("cluster drain n{} --cancel", stayer + 1)).await?;
            run(cluster, at, &format!("cluster drain {name} --no-wait")).await?;
            let (victim, killed) = ((stayer + 1) % 3, Instant::now());
            cluster.node(victim).kill();
            storm.goes_on(killed + Duration::from_millis(100), 50).await?;
            cluster.node(victim).start()?;
            cluster.node_ready(victim).await?;
            run(cluster, stayer, &format!("cluster remove {name}")).await?;
            destroy(cluster, at)?;
            fault::counted("membership, split", "a disk destroyed after its node was removed", 1, "disks")?;
            read_all(cluster, stayer).await?;
        }
        storm.judge(cluster).await
    })
    .await;
}
