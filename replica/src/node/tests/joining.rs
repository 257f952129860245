//! A joining node gets no copy that its disk cannot hold.

use holdfast_wire::id::NodeId;

use super::volumes::Volume;
use super::*;
use crate::log::LogOptions;

const MIB: u64 = 1 << 20;
/// The size of a disk that holds the log and the other groups, but not the large shard.
const SMALL: u64 = 4 * MIB;

/// A cluster in which one shard is larger than [`SMALL`], and that shard.
async fn with_large_shard(nodes: usize) -> (Cluster, GroupId) {
    let log = LogOptions { segment_bytes: 64 << 10, reserve_bytes: 0, ..LogOptions::default() };
    let cluster = Cluster::start(nodes, NodeConfig { log, ..NodeConfig::default() }).await;
    let bucket = cluster.create_bucket("photos").await.id;
    cluster.put_blob(bucket, "large", vec![7; (SMALL + MIB) as usize].into()).await;
    let shard = cluster.shard_of(bucket, &"large".parse().unwrap());
    (cluster, shard)
}

/// The voters of a group in the shard map of the root leader.
async fn placed(cluster: &Cluster, group: GroupId) -> Vec<u64> {
    let root = cluster.host(cluster.leading(GroupId::ROOT).await).group(GroupId::ROOT).unwrap();
    root.index().layout().map.group(group).unwrap().voters.iter().map(|voter| voter.0).collect()
}

async fn until_joined(cluster: &Cluster, at: usize) {
    cluster.until("the node has joined", || cluster.cluster_of(at).is_some()).await;
}

#[tokio::test(start_paused = true)]
async fn a_short_group_passes_over_a_small_disk_and_takes_the_next_node() {
    let (mut cluster, shard) = with_large_shard(1).await;
    cluster.add_on(Volume::sized(SMALL)).await;
    until_joined(&cluster, 1).await;
    assert_eq!((placed(&cluster, GroupId::ROOT).await, placed(&cluster, shard).await), (vec![1, 2], vec![1]));
    sleep(Duration::from_secs(25)).await;
    assert_eq!(placed(&cluster, shard).await, [1], "the planner agrees");
    cluster.add_outside_peers().await;
    until_joined(&cluster, 2).await;
    let has_grown = || cluster.host(0).group(shard).unwrap().status().voters == [NodeId(1), NodeId(3)];
    cluster.until("the shard has a second voter", has_grown).await;
}

#[tokio::test(start_paused = true)]
async fn a_replacement_that_is_too_small_waits_unless_another_node_takes_the_shard() {
    let (mut cluster, shard) = with_large_shard(3).await;
    cluster.mount(2, Volume::sized(SMALL));
    cluster.start_node(2).await;
    cluster.until("it waits", || cluster.reason(2).contains("too small: its shards need 5 MiB")).await;
    assert_eq!((placed(&cluster, shard).await, cluster.cluster_of(2)), (vec![1, 2, 3], None));
    cluster.add_outside_peers().await;
    until_joined(&cluster, 2).await;
    assert_eq!(placed(&cluster, shard).await, [1, 2, 4]);
    assert_eq!(placed(&cluster, GroupId::ROOT).await, [1, 2, 5], "it keeps what it has room for");
}
