//! Clusters of more nodes than a group has voters, and orders to the planner.

use holdfast_wire::id::NodeId;

use super::custody::{SHARD, Stand};
use super::*;
use crate::coordinator::propose;
use crate::index::command::RootCommand;

#[tokio::test(start_paused = true)]
async fn a_pause_outlives_a_power_cut_of_all_and_the_loss_of_who_was_told() {
    let mut cluster = Cluster::start(3, NodeConfig::default()).await;
    let told = cluster.leading(GroupId::ROOT).await;
    let host = cluster.host(told);
    assert!(host.handler.balancing.handle(Some(true)).await.unwrap().paused);
    // Its Raft groups would otherwise outlive the power cut.
    drop(host);
    (0..3).for_each(|at| cluster.cut_power(at));
    for at in (0..3).filter(|at| *at != told) {
        cluster.start_node(at).await;
    }
    let host = cluster.host(cluster.leading(GroupId::ROOT).await);
    assert!(host.handler.balancing.handle(None).await.unwrap().paused);
}

#[tokio::test(start_paused = true)]
async fn a_node_joins_although_the_first_of_its_peers_has_given_root_away() {
    let mut cluster = Cluster::start(5, NodeConfig::default()).await;
    let host = cluster.host(cluster.leading(GroupId::ROOT).await);
    host.handler.balancing.handle(Some(true)).await.unwrap();
    let command = RootCommand::SetVoters { group: GroupId::ROOT, voters: [2, 3, 4].map(NodeId).into() };
    propose(host.member(), None, command, Instant::now() + Duration::from_secs(5)).await.unwrap();
    cluster.until("n1 has left root", || cluster.host(0).group(GroupId::ROOT).is_err()).await;
    cluster.cut_power(4);
    (cluster.disks[4], cluster.engines[4]) = (SimulatedFiles::new(9), Arc::new(MemoryEngine::with_power_cuts()));
    cluster.start_node(4).await;
    cluster.wait_ready().await;
    assert_eq!(cluster.host(4).id(), NodeId(6));
}

#[tokio::test(start_paused = true)]
async fn a_drain_goes_on_during_a_pause_when_its_target_returns() {
    // After the longer outage, the move has been cancelled.
    for (outage, placed) in [(20, [0, 1, 2]), (90, [1, 2, 3])] {
        let mut stand = Stand::start(4, NodeConfig::default()).await;
        let (node, placed) = (stand.id(3), Vec::from_iter(stand.ids(&placed)));
        let drain = RootRequest::DrainNode { request: RequestId(1), node, drain: true };
        assert_eq!(stand.cluster.ask(Request::Root(drain)).await, Response::Done);
        stand.cluster.kill(0);
        sleep(Duration::from_secs(outage)).await;
        assert_eq!(stand.cluster.host(1).member().layout().map.group(SHARD).unwrap().voters, placed);
        stand.cluster.start_node(0).await;
        // The planner runs every 10 s, and sends a node one group at a time.
        sleep(Duration::from_secs(20)).await;
        stand.until_voters(&[0, 1, 2]).await;
    }
}
