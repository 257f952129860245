//! Erasure coding on real processes: the life of a cluster of three ([`story`]), changes of its nodes ([`nodes`]),
//! uploads of fragments ([`put`]), faults under load ([`storm`]), and what a single node refuses.

mod load;
mod nodes;
mod put;
mod storm;
mod story;

use std::time::Duration;

use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};

type Test = Result<(), Failure>;

/// The timeout of a command or a change. The planner runs every 10 seconds.
const WITHIN: Duration = Duration::from_secs(180);

/// A cluster of two shards that codes new objects at once.
fn options(nodes: usize, more: &[(&str, &str)]) -> Options {
    let env = [("HOLDFAST_ERASURE_DELAY", "0")].iter().chain(more);
    let env = env.map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
    Options { nodes, shards: 2, env, ..Options::default() }
}

async fn command(cluster: &Cluster, line: &str) -> Result<(Option<i32>, String), Failure> {
    let args: Vec<&str> = line.split(' ').collect();
    let ended = tokio::time::timeout(WITHIN, cluster.holdfast(0, &args)).await;
    Ok(ended.map_err(|_| Failure::new(format!("{line} did not end")))??)
}

async fn run(cluster: &Cluster, line: &str) -> Result<String, Failure> {
    let (code, said) = command(cluster, line).await?;
    if code == Some(0) { Ok(said) } else { Err(Failure::new(format!("{line}: {code:?} {said}"))) }
}

async fn refused(cluster: &Cluster, line: &str, reason: &str) -> Test {
    let (code, said) = command(cluster, line).await?;
    assert!(code == Some(1) && said.contains(reason), "{line}: {code:?} {said}");
    Ok(())
}

/// Turns erasure coding on, and waits until a cluster with three voters has coded everything.
async fn turn_on(cluster: &Cluster) -> Test {
    run(cluster, "cluster erasure on --yes").await?;
    cluster.settled(Some("2+1"), WITHIN).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_refuses_erasure_coding_and_more_replicas() {
    on_cluster(options(1, &[("HOLDFAST_REPLICAS", "3")]), async |cluster| -> Test {
        refused(cluster, "cluster erasure on", "use --yes").await?;
        refused(cluster, "cluster erasure on --yes", "needs 3 to 7 voters in every shard, but one has 1").await?;
        refused(cluster, "cluster replicas 6 --yes", "needs as many nodes").await?;
        refused(cluster, "cluster replicas 2 --yes", "can only be raised, and it is 3 already").await?;
        let said = run(cluster, "cluster erasure").await?;
        assert!(said.contains("erasure coding is off"), "{said}");
        Ok(())
    })
    .await;
}
