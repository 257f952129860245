//! A node on an empty directory replaces its former self only if no group needs the old volume.

use holdfast_wire::heartbeat::NodeInfo;
use holdfast_wire::id::NodeId;

use super::volumes::Volume;
use super::*;

fn ids(cluster: &Cluster, at: usize) -> Vec<u64> {
    cluster.host(at).member().layout().nodes.iter().map(|node| node.id.0).collect()
}

/// Starts the nodes `unmounted` on empty directories, expects them to wait, and gives them their volumes back.
async fn waits_for_old_volumes(count: usize, replicas: u8, unmounted: &[usize]) {
    let mut cluster = Cluster::start(count, NodeConfig { replicas, ..NodeConfig::default() }).await;
    let bucket = cluster.create_bucket("photos").await.id;
    let stays = (0..count).find(|at| !unmounted.contains(at)).expect("one node stays");
    let before = ids(&cluster, stays);
    let volumes: Vec<Volume> = unmounted.iter().map(|at| cluster.mount(*at, Volume::empty())).collect();
    for at in unmounted {
        cluster.start_node(*at).await;
    }
    sleep(Duration::from_secs(10)).await;
    for (at, volume) in unmounted.iter().zip(volumes) {
        let reason = cluster.reason(*at);
        assert!(reason.contains("needs its old volume") && reason.contains("holdfast salvage"), "{at}: {reason}");
        cluster.mount(*at, volume);
    }
    for at in unmounted {
        cluster.start_node(*at).await;
    }
    cluster.wait_ready().await;
    for key in 0..8 {
        cluster.put(bucket, &format!("d{key}/k"), b"one").await;
    }
    assert_eq!(ids(&cluster, stays), before, "no node was replaced");
}

#[tokio::test(start_paused = true)]
async fn with_one_or_two_replicas_an_empty_node_waits_for_its_old_volume() {
    for replicas in [1, 2] {
        // The first node votes in root, the last one only in shards.
        waits_for_old_volumes(3, replicas, &[0]).await;
        waits_for_old_volumes(3, replicas, &[2]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn two_empty_nodes_that_share_a_shard_both_wait() {
    waits_for_old_volumes(5, 3, &[3, 4]).await;
}

#[tokio::test(start_paused = true)]
async fn an_empty_node_replaces_itself_once_the_others_are_a_majority_again() {
    let mut cluster = Cluster::start(5, NodeConfig::default()).await;
    cluster.kill(3);
    cluster.mount(4, Volume::empty());
    cluster.start_node(4).await;
    cluster.until("it waits", || cluster.reason(4).contains("needs its old volume")).await;
    cluster.start_node(3).await;
    cluster.until("it has a new id", || ids(&cluster, 0) == [1, 2, 3, 4, 6]).await;
    cluster.wait_ready().await;
}

fn join(at: usize) -> Request {
    let node = NodeInfo { id: NodeId(0), name: name(at), address: format!("{}:1", name(at)), version: String::new() };
    Request::Root(RootRequest::Join { request: RequestId(7), node, report: TrailingField(None) })
}

/// For up to a second after a machine falls silent, its last heartbeat says that it is alive.
#[tokio::test(start_paused = true)]
async fn a_recent_heartbeat_is_no_proof_of_a_quorum() {
    let mut cluster = Cluster::start(5, NodeConfig::default()).await;
    let leader = cluster.leading(GroupId::ROOT).await;
    sleep(Duration::from_secs(1)).await;
    // Shard 2 is on n3, n4 and n5. Root's leader still hears n4, which n3 cannot reach.
    assert_ne!(leader, 2);
    cluster.net.cut(&name(2), &name(3));
    cluster.kill(4);
    let answer = cluster.running_node(leader).service().call(join(4), Body::empty()).await;
    let refusal = answer.err().expect("shard 2 has no quorum").to_string();
    assert!(refusal.contains("shard 2 has not confirmed a quorum"), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn a_repeated_join_gets_the_same_id_and_only_from_the_leader() {
    let mut cluster = Cluster::start(3, NodeConfig::default()).await;
    cluster.kill(2);
    let first = cluster.ask(join(2)).await;
    assert!(matches!(first, Response::Joined { node: NodeId(4), .. }), "{first:?}");
    assert_eq!(cluster.ask(join(2)).await, first);
    let follower = 1 - cluster.leading(GroupId::ROOT).await;
    let answer = cluster.running_node(follower).service().call(join(2), Body::empty()).await;
    assert!(matches!(answer.err(), Some(CallError::NotLeader { .. })));
}
