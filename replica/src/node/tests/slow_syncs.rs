//! Leadership depends neither on the speed of disks nor on punctual timers, and quick responses claim nothing unsynced.

use futures::future::join_all;
use holdfast_wire::bucket::AckMode;
use holdfast_wire::heartbeat::RaftRole;
use holdfast_wire::id::NodeId;
use openraft::raft::AppendEntriesRequest;
use tokio::time::advance;

use super::*;
use crate::file::DiskSpeed;
use crate::group::RaftGroup;
use crate::index::command::Command;
use crate::position::{Ballot, Position};
use crate::protocol::{Appended, VoteQuery};
use crate::raft::types;

const SHARD: GroupId = GroupId(1);
const SECOND: Duration = Duration::from_secs(1);

/// Three nodes with the default timings. The first one in the list leads the shard.
async fn started() -> (Cluster, [usize; 3]) {
    let mut cluster = Cluster::prepare(3, NodeConfig::default());
    cluster.config.timings = Timings::default();
    for at in 0..3 {
        cluster.start_node(at).await;
    }
    cluster.wait_ready().await;
    sleep(SECOND).await;

    let leader = cluster.leading(SHARD).await;
    (cluster, [0, 1, 2].map(|step| (leader + step) % 3))
}

fn delay_syncs(cluster: &Cluster, nodes: [usize; 3], sync_ms: [u64; 3]) {
    for (at, ms) in nodes.into_iter().zip(sync_ms) {
        cluster.disks[at].set_speed(DiskSpeed { sync: Duration::from_millis(ms), ..DiskSpeed::INSTANT });
    }
}

/// Proposes once, without a retry.
async fn commit(group: &RaftGroup) -> Result<u64, CallError> {
    let deadline = Instant::now() + 30 * SECOND;
    Ok(group.propose(None, Command::Collect { before_ms: 0 }, AckMode::Majority, deadline).await?.index)
}

fn terms(cluster: &Cluster) -> Vec<u64> {
    (0..3).flat_map(|at| cluster.host(at).groups()).map(|group| group.status().term).collect()
}

#[tokio::test(start_paused = true)]
async fn slow_syncs_cause_no_election_and_fail_no_request() {
    for sync_ms in [1000, 4000] {
        let (cluster, nodes) = started().await;
        let leader = &cluster.group(nodes[0]).unwrap();
        let before = terms(&cluster);
        delay_syncs(&cluster, nodes, [sync_ms; 3]);

        let requests = (0..20).map(|turn| async move {
            sleep(SECOND * turn / 3).await;
            let began = Instant::now();
            leader.confirm(began + SECOND / 10).await.unwrap();
            commit(leader).await.unwrap();
            assert!(began.elapsed() <= Duration::from_millis(5 * sync_ms), "{:?}", began.elapsed());
        });
        join_all(requests).await;
        assert_eq!(terms(&cluster), before);
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_leader_has_a_successor_within_two_seconds_and_ten_syncs() {
    for sync_ms in [[0; 3], [0, 0, 400], [0, 0, 3000], [200, 300, 700], [1000; 3], [3000; 3]] {
        let (mut cluster, nodes) = started().await;
        delay_syncs(&cluster, nodes, sync_ms);
        // A slow follower lacks the second entry, and so cannot win.
        for _ in 0..2 {
            commit(&cluster.group(nodes[0]).unwrap()).await.unwrap();
        }
        let term = cluster.group(nodes[0]).unwrap().status().term;

        cluster.kill(nodes[0]);
        let began = Instant::now();
        let successor = cluster.group(cluster.leading(SHARD).await).unwrap();
        commit(&successor).await.unwrap();

        let limit = Duration::from_millis(1200 + 10 * sync_ms[2]);
        assert!(began.elapsed() < limit, "{:?} with {sync_ms:?}", began.elapsed());
        assert_eq!(successor.status().term, term + 1, "one campaign suffices with {sync_ms:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_transfer_reaches_its_target_and_waits_only_for_a_quorum_of_disks() {
    for (sync_ms, target) in [([5000, 0, 0], 1), ([1000; 3], 1), ([1000; 3], 2)] {
        let (cluster, nodes) = started().await;
        let leader = cluster.group(nodes[0]).unwrap();
        delay_syncs(&cluster, nodes, sync_ms);
        commit(&leader).await.unwrap();

        let to = cluster.host(nodes[target]).id();
        let began = Instant::now();
        let (_, moved) = tokio::join!(biased; commit(&leader), leader.transfer(to, began + SECOND));
        assert_eq!(moved, Ok(to), "{sync_ms:?}");
        assert_eq!(leader.status().role, RaftRole::Follower, "{sync_ms:?}");
        assert_eq!(commit(&leader).await, Err(CallError::NotLeader { leader: Some(to) }));
        assert!(began.elapsed() < Duration::from_millis(100 + 8 * sync_ms[1]), "{:?}", began.elapsed());
        commit(&cluster.group(nodes[target]).unwrap()).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_voter_catches_up_by_a_snapshot_and_carries_the_quorum() {
    let (mut cluster, nodes) = started().await;
    let leader = cluster.group(nodes[0]).unwrap();
    let term = leader.status().term;
    cluster.kill(nodes[2]);
    commit(&leader).await.unwrap();
    let missed = commit(&leader).await.unwrap();
    leader.snapshot_and_purge(missed).await.unwrap();
    cluster.until("the log is purged", || leader.log().first_index() > missed).await;

    cluster.start_node(nodes[2]).await;
    delay_syncs(&cluster, nodes, [0, 0, 3000]);
    cluster.until("the leader reaches it", || cluster.group(nodes[2]).is_some_and(|group| group.is_reached())).await;
    cluster.kill(nodes[1]);
    for _ in 0..2 {
        commit(&leader).await.unwrap();
    }
    assert_eq!(leader.status().term, term);
}

#[tokio::test(start_paused = true)]
async fn stalls_of_all_processes_cause_no_election() {
    let (cluster, nodes) = started().await;
    let before = terms(&cluster);
    for _ in 0..10 {
        advance(2 * SECOND).await;
        commit(&cluster.group(nodes[0]).unwrap()).await.unwrap();
        sleep(SECOND / 4).await;
    }
    assert_eq!(terms(&cluster), before);
}

#[tokio::test(start_paused = true)]
async fn a_leader_proposes_nothing_after_a_stall_until_a_quorum_answers() {
    let (cluster, nodes) = started().await;
    let leader = cluster.group(nodes[0]).unwrap();
    let last = commit(&leader).await.unwrap();

    nodes[1..].iter().for_each(|follower| cluster.net.cut(&name(nodes[0]), &name(*follower)));
    advance(SECOND).await;
    assert_eq!(commit(&leader).await, Err(CallError::NotLeader { leader: None }));
    assert_eq!(leader.status().last_log, last);
}

/// A follower with syncs of a second, for which the test plays the other members.
struct LoneFollower {
    _cluster: Cluster,
    group: Arc<RaftGroup>,
    leader: Ballot,
    last: Position,
}

impl LoneFollower {
    async fn start() -> Self {
        let (mut cluster, nodes) = started().await;
        cluster.kill(nodes[0]);
        cluster.kill(nodes[1]);
        delay_syncs(&cluster, nodes, [1000; 3]);

        let group = cluster.group(nodes[2]).unwrap();
        let leader = group.log().ballot().unwrap();
        let last = group.log().state().last.unwrap();
        Self { _cluster: cluster, group, leader, last }
    }

    /// Returns the response, and whether it has waited for a sync.
    async fn append(&self, leader: Ballot, previous: Position, entry: Option<Position>) -> (Appended, bool) {
        let request = AppendEntriesRequest {
            vote: types::vote(leader),
            prev_log_id: Some(types::log_id(previous)),
            entries: entry.into_iter().map(|at| types::entry(types::blank(at)).unwrap()).collect(),
            leader_commit: None,
        };
        let began = Instant::now();
        let response = self.group.append(request).await.unwrap();
        (response, began.elapsed() >= SECOND)
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_confirms_entries_only_after_their_sync() {
    let follower = LoneFollower::start().await;
    let next = Position { index: follower.last.index + 1, ..follower.last };
    let (entry, probe, heartbeat) = tokio::join!(
        biased;
        follower.append(follower.leader, follower.last, Some(next)),
        follower.append(follower.leader, next, None),
        follower.append(follower.leader, follower.last, None),
    );
    assert_eq!([entry, probe, heartbeat], [true, true, false].map(|waited| (Appended::Success, waited)));
}

#[tokio::test(start_paused = true)]
async fn a_follower_confirms_its_log_to_a_new_leader_only_after_syncing_the_ballot() {
    let follower = LoneFollower::start().await;
    let successor = Ballot { term: follower.leader.term + 1, ..follower.leader };
    assert_eq!(follower.append(successor, follower.last, None).await, (Appended::Success, true));
}

/// openraft's core handles no request while it waits for the sync of a truncation.
#[tokio::test(start_paused = true)]
async fn a_follower_answers_heartbeats_while_it_truncates_its_log() {
    let follower = LoneFollower::start().await;
    let stale = Position { index: follower.last.index + 1, ..follower.last };
    assert_eq!(follower.append(follower.leader, follower.last, Some(stale)).await.0, Appended::Success);
    let successor = Ballot { term: follower.leader.term + 1, ..follower.leader };
    assert_eq!(follower.append(successor, follower.last, None).await.0, Appended::Success);

    let replacement = Position { term: successor.term, ..stale };
    let later_heartbeat = async {
        sleep(SECOND / 10).await;
        tokio::time::timeout(SECOND / 10, follower.append(successor, follower.last, None)).await
    };
    let (entry, heartbeat) =
        tokio::join!(follower.append(successor, follower.last, Some(replacement)), later_heartbeat);

    assert_eq!(entry, (Appended::Success, true));
    assert_eq!(heartbeat.expect("the heartbeat does not wait for the disk").0, Appended::Success);
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_has_voted_again_refuses_heartbeats() {
    let follower = LoneFollower::start().await;
    let ballot = Ballot { term: follower.leader.term + 1, node: NodeId(9), committed: false };
    let query = VoteQuery { group: SHARD, pre: false, ballot, last: Some(follower.last), transfer: true };
    let vote = types::vote(follower.leader);
    let heartbeat = AppendEntriesRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None };
    let (voted, meanwhile) = tokio::join!(biased; follower.group.vote(query), follower.group.append(heartbeat));
    assert!(voted.unwrap().granted && meanwhile.is_err());
    assert_eq!(follower.append(follower.leader, follower.last, None).await.0, Appended::HigherVote(ballot));
}
