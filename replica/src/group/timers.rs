//! Starts and stops a replica's Raft timers as the rules in `quiescence.rs` say.

use std::time::Duration;

use holdfast_cluster::membership::MembershipView;
use holdfast_wire::heartbeat::{Heartbeat, RaftRole};
use holdfast_wire::id::{GroupId, NodeId};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant as _, RaftMetrics, ServerState};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use super::quiescence::{GroupObservation, Quiescence};
use super::{RaftGroup, Timings};
use crate::raft::machine::Raft;
use crate::raft::types::Types;

/// The Raft timers of one replica.
pub struct RaftTimers {
    raft: Raft,
    timings: Timings,
    state: Mutex<Quiescence>,
}

impl RaftTimers {
    pub fn new(raft: Raft, timings: Timings) -> Self {
        Self { raft, timings, state: Mutex::new(Quiescence::new(timings, Instant::now())) }
    }

    /// How long a quorum's acknowledgement lets the leader propose.
    pub fn lease(&self) -> Duration {
        self.timings.silence()
    }

    /// See [`Quiescence::is_listed`].
    pub fn is_listed(&self) -> bool {
        self.state.lock().is_listed()
    }

    #[cfg(test)]
    pub fn are_running(&self) -> bool {
        self.state.lock().timers_run()
    }

    /// See [`Quiescence::is_silent`].
    pub fn is_silent(&self) -> bool {
        self.state.lock().is_silent()
    }

    /// See [`Quiescence::reset`].
    pub fn reset(&self) {
        self.update(Quiescence::reset);
    }

    /// See [`Quiescence::refuses_candidate`].
    pub fn refuses_candidate(&self) -> bool {
        self.update(Quiescence::refuses_candidate)
    }

    /// Call this before every proposal. openraft refuses proposals without a lease, so the first one after quiescence
    /// waits for one round of heartbeats. If no quorum answers, openraft's refusal is the right answer.
    pub async fn wake(&self) {
        let Some(resumed) = self.update(Quiescence::propose) else { return };
        let mut metrics = self.raft.metrics();
        if self.raft.trigger().heartbeat().await.is_err() {
            return;
        }
        let renewed =
            metrics.wait_until(|metrics| metrics.state != ServerState::Leader || quorum_ack(metrics) >= Some(resumed));
        if let Ok(Ok(_)) = timeout_at(resumed + self.lease(), renewed).await {
            self.state.lock().acknowledged(resumed);
        }
    }

    /// openraft is told under the lock, so that two updates cannot overtake each other.
    fn update<T>(&self, change: impl FnOnce(&mut Quiescence, Instant) -> T) -> T {
        let mut state = self.state.lock();
        let before = (state.timers_run(), state.is_silent());
        let result = change(&mut state, Instant::now());
        if before != (state.timers_run(), state.is_silent()) {
            self.raft.runtime_config().heartbeat(!state.is_silent());
            self.raft.runtime_config().tick(state.timers_run());
        }
        result
    }
}

impl RaftGroup {
    pub(crate) fn timers(&self) -> &RaftTimers {
        &self.timers
    }

    /// Quiesces or resumes the group according to the node heartbeats in `view`.
    pub(crate) fn review_timers(&self, view: &MembershipView) {
        self.timers.update(|state, now| {
            let observation = self.observe(view, now);
            if let GroupObservation::Other { listed: Some(listed) } = observation {
                let mut heard = self.heard.lock();
                *heard = listed.max(*heard);
            }
            state.observe(observation, now);
        });
    }

    fn observe(&self, view: &MembershipView, now: Instant) -> GroupObservation {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let (term, leader) = (metrics.current_term, metrics.current_leader.map(NodeId));
        let last = metrics.last_log_index.unwrap_or(0);
        let committed = metrics.local_committed.is_some_and(|id| id.index == last);
        // The newest heartbeat of `node`, if that lists the group and has the same leader and log as this replica.
        let agreeing = |node: NodeId, role: RaftRole| {
            let node = view.node(node)?;
            let (heard, status) = (node.heard.as_ref()?, node.status(self.id)?);
            let same = (status.role, status.term, status.leader, status.last_log) == (role, term, leader, last);
            (same && status.voters.contains(&self.own) && lists(&heard.heartbeat, self.id)).then_some(heard)
        };
        let Some(replication) = &metrics.replication else {
            // After a restart, the group stays awake until the leader has shown that it reaches the new process.
            let reached = *self.reached_in.lock() == Some(term);
            let listed = leader.filter(|_| committed && reached).and_then(|leader| agreeing(leader, RaftRole::Leader));
            return GroupObservation::Other { listed: listed.map(|heard| heard.at) };
        };
        let membership = metrics.membership_config.membership();
        // A voter that is down has no use for Raft heartbeats. Its first node heartbeat resumes them.
        let is_live_follower = |voter: &NodeId| *voter != self.own && view.alive(*voter, now).is_some();
        let followers = || membership.voter_ids().map(NodeId).filter(is_live_follower);
        let has_quorum = 2 * (followers().count() + 1) > membership.voter_ids().count();
        let has_log = |node: NodeId| replication.get(&node.0).is_some_and(|at| at.is_some_and(|id| id.index == last));
        GroupObservation::Leader {
            settled: committed
                && membership.get_joint_config().len() == 1
                && membership.learner_ids().next().is_none()
                && followers().all(has_log),
            followers_quiescent: has_quorum && followers().all(|node| agreeing(node, RaftRole::Follower).is_some()),
            quorum_ack: quorum_ack(&metrics),
        }
    }
}

/// When the last request was sent that a quorum has acknowledged. A sole voter is its own quorum at all times.
fn quorum_ack(metrics: &RaftMetrics<Types>) -> Option<Instant> {
    let age = match metrics.membership_config.voter_ids().eq([metrics.id]) {
        true => Duration::ZERO,
        false => metrics.last_quorum_acked?.into_inner().elapsed(),
    };
    Instant::now().checked_sub(age)
}

fn lists(heartbeat: &Heartbeat, group: GroupId) -> bool {
    heartbeat.quiescent.binary_search(&group).is_ok()
}
