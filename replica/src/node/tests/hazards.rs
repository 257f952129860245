//! Linearizable reads of a Raft group must not go stale after a restart. A follower's silence is tested off and on:
//! with it off the staleness must show, or the test proves nothing.
//!
//! The scenarios decide who is elected and when, so their outcome does not depend on the seed.

use openraft::LinearizerOption;

use super::seeding::repeatable;
use super::*;
use crate::group::RaftGroup;
use crate::index::command::Command;
use holdfast_wire::bucket::AckMode;

const SHARD: GroupId = GroupId(1);

/// Starts three nodes, and returns the shard's leader and its two followers. The followers never start an election.
async fn with_passive_followers(silence_after_restart: bool) -> (Cluster, usize, [usize; 2]) {
    let cluster = Cluster::start(3, NodeConfig { silence_after_restart, ..NodeConfig::default() }).await;
    let leader = cluster.leading(SHARD).await;
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    for follower in followers {
        member(&cluster, follower).await.timers().allow_campaigns(false);
    }
    (cluster, leader, followers)
}

/// Waits until the shard runs on a node.
async fn member(cluster: &Cluster, at: usize) -> Arc<RaftGroup> {
    cluster.until("the shard runs", || cluster.group(at).is_some()).await;
    cluster.group(at).expect("it was just seen")
}

/// Commits one entry, and returns its index.
async fn commit(group: &RaftGroup) -> u64 {
    let deadline = Instant::now() + Duration::from_millis(500);
    let proposed = group.propose(None, Command::Collect { before_ms: 0 }, AckMode::Majority, deadline).await;
    proposed.expect("a leader with a majority commits").index
}

/// Cuts the leader's power just after an acknowledged write and starts it again at once. It is asked for a read index
/// before its followers can tell it what is committed, and they confirm it a moment later. Returns whether the first
/// index that it provides is behind that write.
async fn is_stale_after_leader_restart() -> bool {
    let (mut cluster, leader, followers) = with_passive_followers(false).await;
    let mut acknowledged = 0;
    for _ in 0..20 {
        acknowledged = commit(&*member(&cluster, leader).await).await;
    }

    cluster.cut_power(leader);
    followers.iter().for_each(|follower| cluster.net.cut(&name(leader), &name(*follower)));
    cluster.start_node(leader).await;
    let restarted = member(&cluster, leader).await;

    let read = async {
        let deadline = Instant::now() + Duration::from_secs(20);
        loop {
            match restarted.read_index(deadline).await {
                Ok(index) => return index,
                Err(error) => assert!(Instant::now() < deadline, "no read index: {error}"),
            }
            sleep(Duration::from_millis(1)).await;
        }
    };
    let heal = async {
        sleep(Duration::from_millis(5)).await;
        followers.iter().for_each(|follower| cluster.net.heal(&name(leader), &name(*follower)));
    };
    let (index, ()) = tokio::join!(read, heal);
    index < acknowledged
}

#[tokio::test(start_paused = true)]
async fn a_restarted_leader_reads_nothing_stale_because_it_is_elected_anew() {
    repeatable(async { assert!(!is_stale_after_leader_restart().await) }).await;
}

/// Cuts the leader off one follower, so that its lease rests on the other alone. That one is cut off too, restarts, and
/// stands for election as early as it can. Returns whether the old leader, relying on its lease, still provides a read
/// index that is behind the new leader's first write.
async fn is_stale_after_follower_restart(silence_after_restart: bool) -> bool {
    let (mut cluster, leader, [grantor, voter]) = with_passive_followers(silence_after_restart).await;
    let old_leader = member(&cluster, leader).await;
    cluster.net.cut(&name(leader), &name(voter));
    sleep(2 * cluster.config.timings.silence()).await;
    // This renews the lease.
    commit(&old_leader).await;

    cluster.net.cut(&name(leader), &name(grantor));
    cluster.kill(grantor);
    cluster.start_node(grantor).await;
    let new_leader = member(&cluster, grantor).await;
    new_leader.raft().trigger().elect(false).await.expect("the shard runs");
    cluster.until("the restarted follower leads", || new_leader.leads()).await;
    let acknowledged = commit(&new_leader).await;

    let by_lease = LinearizerOption::new(Some(old_leader.timers().lease()), false).with_wait_timeout(Duration::ZERO);
    let lease_read = old_leader.raft().get_read_linearizer(by_lease).await;
    lease_read.is_ok_and(|linearizer| linearizer.read_log_id().index() < acknowledged)
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_votes_at_once_after_a_restart_breaks_the_lease_that_it_granted() {
    repeatable(async { assert!(is_stale_after_follower_restart(false).await) }).await;
}

#[tokio::test(start_paused = true)]
async fn a_lease_outlives_the_restart_of_a_follower_that_granted_it() {
    repeatable(async { assert!(!is_stale_after_follower_restart(true).await) }).await;
}

/// A member that has rejoined with an emptied log must not campaign, and openraft has an election timer of its own.
#[tokio::test(start_paused = true)]
async fn a_member_that_may_not_campaign_keeps_its_term_however_long_the_leader_is_away() {
    repeatable(async {
        let (mut cluster, leader, [follower, _]) = with_passive_followers(true).await;
        commit(&*member(&cluster, leader).await).await;
        let follower = member(&cluster, follower).await;
        cluster.until("the follower has a leader", || follower.status().leader.is_some()).await;
        let term = follower.status().term;

        cluster.kill(leader);
        sleep(Duration::from_secs(150)).await;

        assert_eq!(follower.status().term, term);
    })
    .await;
}

/// The timers of a new shard can start after its leader's first heartbeat has been answered.
#[tokio::test(start_paused = true)]
async fn the_former_leader_of_a_parent_keeps_the_lease_that_it_has_granted_in_the_new_shard() {
    let (cluster, leader, [late, _]) = with_passive_followers(true).await;
    let ballot = member(&cluster, leader).await.log().ballot().unwrap();
    let timers = member(&cluster, late).await.timers().as_after_leading_parent();
    timers.allow_campaigns(true);

    timers.hear_leader(ballot);
    tokio::time::timeout(timers.lease() / 2, timers.run()).await.expect_err("the group runs");

    assert!(timers.refuses_candidate(false));
}
