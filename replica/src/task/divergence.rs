//! Detects the divergence that log positions do not show (see [`Divergence`]). A node with a restored volume can win the
//! same term a second time, and then no position in its log conflicts with this node's. Either its log ends before what
//! this node has applied, or the state hashes differ.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::heartbeat::{AppliedHash, DIVERGED, GroupStatus, Heartbeat, RaftRole};
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::service::Service;
use holdfast_wire::transport::RemoteReplica;
use tokio::time::timeout;

use super::leader_transfer::LeadershipHandoff;
use crate::group::RaftGroup;
use crate::member::{Divergence, Member};

const INTERVAL: Duration = Duration::from_millis(600);
/// The timeout of a request for a fresh heartbeat.
const TIMEOUT: Duration = Duration::from_millis(500);
/// The delay before a failed leadership transfer is repeated.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Compares the other voters' heartbeats with what this node has applied.
pub struct DivergenceCheck {
    member: Arc<Member>,
    divergence: Arc<Divergence>,
    /// Each group's applied index at the end of the previous round. Its leader has had time to report that much.
    earlier: Vec<(GroupId, u64)>,
    handoff: LeadershipHandoff,
}

impl DivergenceCheck {
    pub fn new(member: Arc<Member>, divergence: Arc<Divergence>) -> Self {
        let handoff = LeadershipHandoff::new("this replica has diverged", RETRY_DELAY);
        Self { member, divergence, earlier: Vec::new(), handoff }
    }

    fn compare_states(&self, activity: &Activity) {
        for group in self.member.groups().iter().filter(|group| self.divergence.check(group.id()).is_ok()) {
            let status = group.status();
            let peers: Vec<_> = status.voters.iter().filter_map(|voter| self.member.peer(*voter)).collect();
            if let Some(index) = outvoted_at(self.member.id(), &status, &group.index().hashes(), &peers) {
                self.divergence.record_state(group.id(), index);
                activity.failed_in(group.id(), format_args!("the state at log index {index} differs from the others'"));
            }
        }
    }

    /// A replica that has diverged refuses writes, so another one has to lead.
    async fn transfer_leaderships(&mut self) {
        let member = &*self.member;
        let divergence = &*self.divergence;
        let successor = |group: &RaftGroup| {
            divergence.check(group.id()).err()?;
            let is_ready = |voter: &NodeId| member.peer(*voter).is_some_and(|heartbeat| heartbeat.not_ready.is_none());
            group.status().voters.into_iter().find(is_ready)
        };
        self.handoff.try_all(member, successor).await;
    }

    async fn fresh_heartbeat(&self, node: NodeId) -> Option<Heartbeat> {
        let remote = RemoteReplica::new(self.member.client().clone(), self.member.peers().target(node)?);
        timeout(TIMEOUT, remote.heartbeats().next()).await.ok()?
    }
}

impl Worker for DivergenceCheck {
    const NAME: &'static str = "divergence-check";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        Some(INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        for &(group, applied) in &self.earlier {
            let Some(ballot) = self.member.group(group).ok().and_then(|group| group.log().ballot()) else { continue };
            let is_short = |leader: &Heartbeat| {
                let status = leader.status(group);
                status.is_some_and(|it| it.role == RaftRole::Leader && it.term >= ballot.term && it.last_log < applied)
            };
            if self.divergence.check_log(group).is_ok()
                && self.member.peer(ballot.node).is_some_and(|heartbeat| is_short(&heartbeat))
                // A heartbeat may have been delayed, but a response cannot be older than its request.
                && self.fresh_heartbeat(ballot.node).await.is_some_and(|heartbeat| is_short(&heartbeat))
            {
                self.divergence.record(group, ballot.node, applied);
                activity.failed_in(group, format_args!("node {} lacks committed entries", ballot.node));
            }
        }
        self.compare_states(activity);
        if let Err(error) = self.divergence.save() {
            activity.failed(format_args!("failed to record a divergence in the data directory: {error}"));
        }
        self.transfer_leaderships().await;

        self.earlier = self.member.groups().iter().map(|group| (group.id(), group.applied())).collect();
        Next::Interval
    }
}

/// A log index at which the state of node `own` differs from that of more than half of all voters. `peers` are the
/// heartbeats of the other live voters. A voter that is down or reports no comparable hash may agree. Of two voters, the
/// leader is right, unless it has stopped serving itself.
fn outvoted_at(own: NodeId, status: &GroupStatus, hashes: &[AppliedHash], peers: &[Arc<Heartbeat>]) -> Option<u64> {
    let differing: Vec<_> = peers.iter().filter_map(|peer| Some((peer, differs_at(hashes, peer)?))).collect();
    let is_one_of_two = status.voters.len() == 2 && status.voters.contains(&own);
    let leader_differs = differing.iter().any(|(peer, _)| {
        let has_stopped = peer.not_ready.as_ref().is_some_and(|reason| reason.starts_with(DIVERGED));
        status.leader == Some(peer.node.id) && !has_stopped
    });

    let is_outvoted = 2 * differing.len() > status.voters.len() || (is_one_of_two && leader_differs);
    differing.iter().map(|(_, index)| *index).min().filter(|_| is_outvoted)
}

/// A log index at which `peer` reports another hash than one of `own`, which are all of one group.
fn differs_at(own: &[AppliedHash], peer: &Heartbeat) -> Option<u64> {
    let group = own.first()?.group;
    // A heartbeat lists its groups in ascending order.
    let start = peer.hashes.partition_point(|theirs| theirs.group < group);
    let mut reported = peer.hashes.iter().skip(start).take_while(|theirs| theirs.group == group);
    let differing =
        reported.find(|theirs| own.iter().any(|ours| ours.index == theirs.index && ours.hash != theirs.hash));
    differing.map(|theirs| theirs.index)
}

#[cfg(test)]
mod tests {
    use holdfast_wire::heartbeat::NodeInfo;

    use super::*;

    const SHARD: GroupId = GroupId(1);
    /// The hash of node 1 at index 32.
    const OWN: u64 = 7;

    fn peer(node: u64, index: u64, hash: u64) -> Heartbeat {
        let of_root = AppliedHash { group: GroupId::ROOT, index: 32, hash: 99 };
        Heartbeat {
            node: NodeInfo { id: NodeId(node), ..NodeInfo::default() },
            hashes: vec![of_root, AppliedHash { group: SHARD, index, hash }].into(),
            ..Heartbeat::default()
        }
    }

    /// Whether node 1 of this many voters has to stop.
    fn stops(voters: u64, leader: u64, peers: Vec<Heartbeat>) -> bool {
        let status = GroupStatus {
            group: SHARD,
            role: if leader == 1 { RaftRole::Leader } else { RaftRole::Follower },
            leader: Some(NodeId(leader)),
            term: 1,
            voters: (1..=voters).map(NodeId).collect(),
            last_log: 32,
            committed: 32,
            applied: 32,
            missing_blobs: 0,
            whole_to: 32,
        };
        let peers: Vec<_> = peers.into_iter().map(Arc::new).collect();
        outvoted_at(NodeId(1), &status, &[AppliedHash { group: SHARD, index: 32, hash: OWN }], &peers).is_some()
    }

    #[test]
    fn the_minority_stops_even_if_it_leads() {
        for leader in [1, 2] {
            assert!(stops(3, leader, vec![peer(2, 32, 8), peer(3, 32, 8)]));
            assert!(!stops(3, leader, vec![peer(2, 32, 8), peer(3, 32, OWN)]));
            assert!(!stops(3, leader, vec![peer(2, 32, 8), peer(3, 33, 8)]), "node 3 may agree");
            assert!(!stops(3, leader, Vec::new()));
        }
    }

    #[test]
    fn a_voter_that_is_down_may_agree() {
        assert!(!stops(3, 2, vec![peer(2, 32, 8)]));
        assert!(!stops(5, 2, vec![peer(2, 32, 8), peer(3, 32, 8)]));
    }

    #[test]
    fn a_tie_of_two_voters_goes_to_a_leader_that_still_serves() {
        assert!(stops(2, 2, vec![peer(2, 32, 8)]));
        assert!(!stops(2, 1, vec![peer(2, 32, 8)]));
        assert!(!stops(2, 2, vec![Heartbeat { not_ready: Some(DIVERGED.to_owned()), ..peer(2, 32, 8) }]));
    }
}
