//! Idle groups stop their Raft timers, and behave as before towards writes, failures and partitions.

use holdfast_wire::bucket::AckMode;

use super::*;
use crate::index::command::Command;

const SHARD: GroupId = GroupId(1);

async fn quiescent_cluster(nodes: usize) -> (Cluster, usize) {
    let cluster = Cluster::start(nodes, NodeConfig { replicas: nodes as u8, ..NodeConfig::default() }).await;
    until_quiescent(&cluster).await;
    let leader = cluster.leading(SHARD).await;
    (cluster, leader)
}

async fn until_quiescent(cluster: &Cluster) {
    let groups = || cluster.running().flat_map(|node| node.inner.host().unwrap().groups());
    cluster.until("all Raft timers have stopped", || groups().all(|group| !group.timers().are_running())).await;
    // Long enough for every lease to run out.
    sleep(Duration::from_secs(3)).await;
}

/// Proposes once, without a retry.
async fn commit(cluster: &Cluster, at: usize) -> Result<u64, CallError> {
    let (group, deadline) = (cluster.host(at).group(SHARD)?, Instant::now() + Duration::from_secs(2));
    Ok(group.propose(None, Command::Collect { before_ms: 0 }, AckMode::Majority, deadline).await?.index)
}

fn term(cluster: &Cluster, at: usize) -> u64 {
    cluster.host(at).group(SHARD).unwrap().status().term
}

/// How long it takes until a node other than `old` leads.
async fn failover(cluster: &Cluster, old: usize) -> Duration {
    let began = Instant::now();
    let leads = |at: usize| at != old && cluster.host(at).group(SHARD).unwrap().leads();
    cluster.until("another node leads", || (0..3).any(leads)).await;
    began.elapsed()
}

#[tokio::test(start_paused = true)]
async fn the_first_write_after_any_pause_commits_at_once_in_the_same_term() {
    for nodes in [1, 3] {
        let (cluster, leader) = quiescent_cluster(nodes).await;
        let before = term(&cluster, leader);
        for pause_ms in (0..5000).step_by(250) {
            sleep(Duration::from_millis(pause_ms)).await;
            let began = Instant::now();
            commit(&cluster, leader).await.unwrap();
            assert!(began.elapsed() < Duration::from_millis(50), "{:?} after {pause_ms} ms", began.elapsed());
        }
        until_quiescent(&cluster).await;
        assert!((0..nodes).all(|at| term(&cluster, at) == before));
    }
}

#[tokio::test(start_paused = true)]
async fn a_quiescent_leader_that_crashes_or_is_isolated_is_replaced_in_about_a_second() {
    for crash in [true, false] {
        let (mut cluster, leader) = quiescent_cluster(3).await;
        if crash {
            cluster.kill(leader);
        } else {
            (0..3).filter(|at| *at != leader).for_each(|at| cluster.net.cut(&name(leader), &name(at)));
        }
        let took = failover(&cluster, leader).await;
        assert!(took < Duration::from_millis(1200), "{took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_loses_sight_of_a_quiescent_leader_does_not_depose_it() {
    let (cluster, leader) = quiescent_cluster(3).await;
    let (follower, before) = ((leader + 1) % 3, term(&cluster, leader));
    for _ in 0..3 {
        cluster.net.cut(&name(leader), &name(follower));
        sleep(Duration::from_secs(5)).await;
        cluster.net.heal(&name(leader), &name(follower));
        until_quiescent(&cluster).await;
    }
    assert!((0..3).all(|at| term(&cluster, at) == before));
    commit(&cluster, leader).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_restarted_follower_finds_its_quiescent_leader_and_can_take_over() {
    let (mut cluster, leader) = quiescent_cluster(3).await;
    let (follower, before) = ((leader + 1) % 3, term(&cluster, leader));
    cluster.kill(follower);
    cluster.start_node(follower).await;
    cluster.wait_ready().await;
    until_quiescent(&cluster).await;
    assert_eq!(term(&cluster, follower), before);

    let (group, to) = (cluster.host(leader).group(SHARD).unwrap(), cluster.host(follower).id());
    assert_eq!(group.transfer(to, Instant::now() + Duration::from_millis(200)).await, Ok(to));
    sleep(Duration::from_secs(1)).await;
    commit(&cluster, follower).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn groups_quiesce_while_a_voter_is_down_and_catch_it_up_when_it_returns() {
    let (mut cluster, leader) = quiescent_cluster(3).await;
    let (follower, before) = ((leader + 1) % 3, term(&cluster, leader));
    cluster.kill(follower);
    let missed = commit(&cluster, leader).await.unwrap();
    until_quiescent(&cluster).await;
    cluster.start_node(follower).await;
    cluster.until("it has caught up", || cluster.group(follower).is_some_and(|group| group.applied() >= missed)).await;
    until_quiescent(&cluster).await;
    assert_eq!(term(&cluster, follower), before);
}

#[tokio::test(start_paused = true)]
async fn a_quiescent_group_with_a_voter_down_still_replaces_its_leader() {
    let (mut cluster, leader) = quiescent_cluster(5).await;
    let voters = cluster.host(leader).group(SHARD).unwrap().status().voters;
    assert_eq!(voters.len(), 5);
    cluster.kill((leader + 1) % 5);
    sleep(Duration::from_secs(2)).await;
    until_quiescent(&cluster).await;
    cluster.kill(leader);
    let began = Instant::now();
    cluster.until("another node leads", || (0..5).any(|at| cluster.group(at).is_some_and(|group| group.leads()))).await;
    assert!(began.elapsed() < Duration::from_secs(2), "{:?}", began.elapsed());
    sleep(Duration::from_secs(1)).await;
    commit(&cluster, cluster.leading(SHARD).await).await.unwrap();
}
