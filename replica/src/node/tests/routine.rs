//! Routine work does not grow with the product of shards and buckets.

use holdfast_wire::configuration::{BucketChange, Versioning};

use super::*;
use crate::coordinator::propose;
use crate::index::command::RootCommand;

const SHARDS: [GroupId; 2] = [GroupId(1), GroupId(2)];

/// Moves the root group's leadership on, and returns the number of entries that each shard has received as a result.
async fn entries_after_root_election(cluster: &Cluster) -> [u64; 2] {
    // Fewer seconds than an interrupted operation waits for under one leader.
    let rest = || sleep(Duration::from_secs(3));
    let applied = || SHARDS.map(|shard| cluster.host(0).group(shard).unwrap().applied());
    rest().await;
    let (old, before) = (cluster.leading(GroupId::ROOT).await, applied());
    let (root, to) = (cluster.host(old).group(GroupId::ROOT).unwrap(), cluster.host((old + 1) % 3).id());
    assert_eq!(root.transfer(to, Instant::now() + Duration::from_secs(1)).await, Ok(to));
    rest().await;
    [0, 1].map(|at| applied()[at] - before[at])
}

#[tokio::test(start_paused = true)]
async fn a_new_root_leader_installs_only_the_buckets_that_a_shard_lacks() {
    let cluster = Cluster::start(3, NodeConfig::default()).await;
    let bucket = cluster.create_bucket("changed").await;
    for number in 0..5 {
        cluster.create_bucket(&format!("bucket-{number}")).await;
    }
    assert_eq!(entries_after_root_election(&cluster).await, [0, 0]);

    // A change that reaches only the root group.
    let (host, deadline) =
        (cluster.host(cluster.leading(GroupId::ROOT).await), Instant::now() + Duration::from_secs(1));
    let command =
        RootCommand::ChangeBucket { name: bucket.name, change: BucketChange::Versioning(Versioning::Enabled) };
    propose(host.member(), None, command, deadline).await.unwrap();
    assert_eq!(entries_after_root_election(&cluster).await, [1, 1]);
    for shard in SHARDS.map(|shard| cluster.host(0).group(shard).unwrap()) {
        assert_eq!(shard.index().bucket(bucket.id).unwrap().versioning(), Versioning::Enabled);
    }
    assert_eq!(entries_after_root_election(&cluster).await, [0, 0]);
}

#[tokio::test(start_paused = true)]
async fn the_shards_of_a_node_share_one_record_of_a_bucket() {
    let mut cluster = Cluster::start(1, NodeConfig::default()).await;
    let bucket = cluster.create_bucket("shared").await;
    for _ in 0..2 {
        let [one, other] = SHARDS.map(|shard| cluster.host(0).group(shard).unwrap().index().bucket(bucket.id).unwrap());
        assert!(Arc::ptr_eq(&one, &other));
        cluster.stop_node(0).await;
        cluster.start_node(0).await;
        cluster.wait_ready().await;
    }
}
