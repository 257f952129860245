//! Sends a leader's heartbeats, checks its lease and starts campaigns, by the rules in `liveness.rs` and
//! `quiescence.rs`. openraft's own timers are off, because it uses their intervals as the timeouts of its requests.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use holdfast_cluster::membership::MembershipView;
use holdfast_wire::awake;
use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::{Heartbeat, RaftRole};
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::planted::PlantedBug;
use openraft::alias::InstantOf;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::Fatal;
use openraft::raft::TransferLeaderRequest;
use openraft::{Instant as _, RaftMetrics, ServerState};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use super::liveness::Liveness;
use super::quiescence::{GroupObservation, Quiescence, REVIEW_INTERVAL};
use super::{RaftGroup, Timings, stopped};
use crate::log::{GroupLog, Log};
use crate::position::Ballot;
use crate::raft::machine::Raft;
use crate::raft::types::{StoredMembership, Types, ballot, vote};

/// The Raft timers of one replica.
pub struct RaftTimers {
    raft: Raft,
    node_log: Log,
    log: GroupLog,
    timings: Timings,
    /// Whether this member led the shard that this one was just split off. Its first campaign then begins at once.
    led_parent: bool,
    state: Mutex<TimerState>,
    /// The highest ballot with which a leader has reached this process. openraft reports it only after a sync.
    reached_by: watch::Sender<Option<Ballot>>,
    may_campaign: AtomicBool,
    /// Ends the pause of [`run`](Self::run).
    changed: Notify,
}

struct TimerState {
    quiescence: Quiescence,
    liveness: Liveness,
    election_timeout: Duration,
    has_campaigned: bool,
    /// The last acknowledgement that `liveness` has seen, on openraft's clock. A conversion is never quite the same twice.
    seen_ack: Option<InstantOf<Types>>,
}

impl RaftTimers {
    pub fn new(raft: Raft, node_log: Log, log: GroupLog, timings: Timings, led_parent: bool) -> Self {
        let now = Instant::now();
        let state = Mutex::new(TimerState {
            quiescence: Quiescence::new(timings, now),
            liveness: Liveness::new(timings, log.ballot().unwrap_or_default(), now),
            election_timeout: timings.draw_election_timeout(),
            has_campaigned: false,
            seen_ack: None,
        });
        Self {
            raft,
            node_log,
            log,
            timings,
            led_parent,
            state,
            reached_by: watch::Sender::new(None),
            may_campaign: AtomicBool::new(false),
            changed: Notify::new(),
        }
    }

    /// New timers for this member, as if it had led a parent shard.
    #[cfg(test)]
    pub fn as_after_leading_parent(&self) -> Self {
        Self::new(self.raft.clone(), self.node_log.clone(), self.log.clone(), self.timings, true)
    }

    /// Runs the timers. Returns if the group has stopped.
    pub async fn run(&self) {
        loop {
            while !self.are_running() {
                self.changed.notified().await;
            }

            let ticked = if self.leads() { self.tick_leader().await } else { self.tick_follower().await };
            let Ok(pause) = ticked else { return };

            self.update(|state, now| state.liveness.expect_call(pause, now));
            timeout(pause, self.changed.notified()).await.ok();
        }
    }

    /// Returns the pause before the next tick.
    async fn tick_leader(&self) -> Result<Duration, Fatal<Types>> {
        self.refresh_lease();
        if !self.is_silent() {
            self.raft.trigger().heartbeat().await?;
            return Ok(self.timings.heartbeat());
        }

        // A leader that was removed from its group never hears of a successor, so it steps down by itself.
        let metrics = self.raft.server_metrics().borrow_watched().clone();
        let members = &metrics.committed_membership_config;
        if members.log_id().is_some() && members.nodes().all(|(id, ())| *id != metrics.id) {
            self.raft.trigger().refresh_server_state(Some(metrics.vote), *members.log_id()).await?;
        }
        Ok(self.timings.heartbeat())
    }

    /// Returns the pause before the next tick.
    async fn tick_follower(&self) -> Result<Duration, Fatal<Types>> {
        self.refresh_ballots();
        // A voter with a faster disk campaigns first.
        let handicap = self.sync_time().min(self.timings.handicap_max());
        let needs_no_vote = {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            metrics.state == ServerState::Follower && is_sole_voter(&metrics.membership_config, metrics.id)
        };
        // A member that has split late may have granted a lease to the new shard's leader already.
        let inherits_shard = self.led_parent && self.reached_by.borrow().is_none();
        let time_left = self.update(|state, now| {
            state.liveness.excuse_quorum(now);
            if (needs_no_vote || inherits_shard) && !state.has_campaigned {
                return Duration::ZERO;
            }
            state.liveness.until_campaign(state.election_timeout + handicap, now)
        });
        if !time_left.is_zero() {
            return Ok(time_left.min(self.timings.heartbeat()));
        }

        if self.may_campaign.load(Ordering::Relaxed) {
            self.campaign().await?;
        }
        Ok(self.timings.heartbeat())
    }

    /// Starts a Pre-Vote. That leaves an election in progress alone, unless a quorum has given up on it.
    async fn campaign(&self) -> Result<(), Fatal<Types>> {
        self.update(|state, now| {
            state.liveness.restart_election_timeout(Duration::ZERO, now);
            state.election_timeout = self.timings.draw_election_timeout();
            state.has_campaigned = true;
        });

        // openraft starts no Pre-Vote during its own lease. A transfer to no node ends that lease.
        if let Some(leader) = self.log.ballot().filter(|ballot| ballot.committed) {
            let release = TransferLeaderRequest::new(vote(leader), NodeId::default().0, None);
            self.raft.handle_transfer_leader(release).await?.ok();
        }
        self.raft.trigger().elect(true).await
    }

    pub fn allow_campaigns(&self, allowed: bool) {
        self.may_campaign.store(allowed, Ordering::Relaxed);
    }

    /// How long a quorum's acknowledgement lets the leader propose.
    pub fn lease(&self) -> Duration {
        self.timings.silence()
    }

    /// How long a sync of this node's log has taken recently.
    pub fn sync_time(&self) -> Duration {
        self.node_log.sync_time()
    }

    /// See [`Quiescence::is_listed`].
    pub fn is_listed(&self) -> bool {
        self.state.lock().quiescence.is_listed()
    }

    pub fn are_running(&self) -> bool {
        self.state.lock().quiescence.timers_run()
    }

    /// See [`Liveness::has_quorum`].
    pub fn has_quorum(&self) -> bool {
        self.update(|state, now| state.liveness.has_quorum(now))
    }

    /// See [`Liveness::is_silent`].
    pub fn is_silent(&self) -> bool {
        self.update(|state, now| state.liveness.is_silent(now))
    }

    /// Starts over after a change of term, leader or role.
    pub fn reset(&self) {
        self.update(|state, now| {
            state.quiescence.reset(now);
            state.seen_ack = None;
            state.liveness.see_quorum_ack(None, now);
            state.liveness.excuse_quorum(now);
        });
        self.changed.notify_one();
    }

    /// Notes that the leader has resigned, and gives its successor `head_start` before the election timeout begins.
    pub fn await_successor(&self, head_start: Duration) {
        self.update(|state, now| {
            state.quiescence.reset(now);
            state.liveness.restart_election_timeout(head_start, now);
        });
    }

    /// See [`Liveness::hear_leader`].
    pub fn hear_leader(&self, leader: Ballot) {
        self.reached_by.send_if_modified(|known| {
            let is_newer = known.is_none_or(|known| leader.rank() > known.rank());
            if is_newer {
                *known = Some(leader);
            }
            is_newer
        });
        self.update(|state, now| state.liveness.hear_leader(now));
    }

    /// Whether the newest leader that has reached this process has `term`.
    pub fn is_reached_in(&self, term: u64) -> bool {
        self.reached_by.borrow().is_some_and(|leader| leader.term == term)
    }

    /// The leader that has reached this process with a higher ballot than `former`.
    pub fn successor(&self, former: Ballot) -> Option<NodeId> {
        self.reached_by.borrow().filter(|leader| leader.rank() > former.rank()).map(|leader| leader.node)
    }

    /// Waits for a [`successor`](Self::successor).
    pub async fn until_successor(&self, former: Ballot) -> NodeId {
        let mut changes = self.reached_by.subscribe();
        loop {
            if let Some(successor) = self.successor(former) {
                return successor;
            }
            // This cannot fail, because `self` holds the sender.
            changes.changed().await.ok();
        }
    }

    /// Whether this member is the leader, as far as it knows.
    pub fn leads(&self) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.state == ServerState::Leader && self.successor(ballot(&metrics.vote)).is_none()
    }

    /// Whether a candidate is turned away because a leader is alive or, for a Pre-Vote, is being elected.
    pub fn refuses_candidate(&self, is_pre_vote: bool) -> bool {
        self.refresh_ballots();
        let leads = self.leads();
        self.update(|TimerState { quiescence, liveness, .. }, now| {
            let has_leader = if leads { liveness.has_quorum(now) } else { liveness.has_leader(now) };
            quiescence.refuses_candidate(now) || has_leader || is_pre_vote && liveness.awaits_election(now)
        })
    }

    /// Call this before every proposal. After quiescence, an election or a stall, it waits for one round of heartbeats.
    ///
    /// # Errors
    /// [`CallError::NotLeader`] if this leader has no lease. openraft itself refuses the proposals of other members.
    pub async fn wake(&self) -> Result<(), CallError> {
        let has_lease = self.update(|state, now| {
            state.quiescence.propose(now);
            state.liveness.has_lease(now)
        });
        if has_lease || PlantedBug::ProposesWithoutLease.is_planted() {
            return Ok(());
        }
        Box::pin(self.renew_lease()).await
    }

    async fn renew_lease(&self) -> Result<(), CallError> {
        let arrived = Instant::now();
        if let Some(successor) = self.successor(self.synced_ballot()) {
            return Err(CallError::NotLeader { leader: Some(successor) });
        }
        if !self.leads() {
            return Ok(());
        }

        self.refresh_lease();
        if !self.has_quorum() {
            return Err(CallError::NotLeader { leader: None });
        }

        self.raft.trigger().heartbeat().await.map_err(|_| stopped())?;
        let mut metrics = self.raft.metrics();
        let renewed = pin!(metrics.wait_until(|metrics| {
            metrics.state != ServerState::Leader
                || quorum_ack(metrics).is_some_and(|sent| arrived < sent + self.lease())
        }));
        let renewed = awake::timeout(self.lease(), renewed).await.map_err(|_| CallError::NotLeader { leader: None })?;
        renewed.map_err(|_| stopped())?;
        self.refresh_lease();
        Ok(())
    }

    fn synced_ballot(&self) -> Ballot {
        ballot(&self.raft.server_metrics().borrow_watched().vote)
    }

    fn refresh_ballots(&self) {
        let synced = self.synced_ballot();
        let newest = self.log.ballot().unwrap_or_default();
        self.update(|state, now| state.liveness.see_ballots(synced, newest, now));
    }

    fn refresh_lease(&self) {
        self.update(|state, now| {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let ack = metrics.last_quorum_acked.map(|ack| ack.into_inner());
            if ack != state.seen_ack || is_sole_voter(&metrics.membership_config, metrics.id) {
                state.seen_ack = ack;
                state.liveness.see_quorum_ack(quorum_ack(&metrics), now);
            }
        });
    }

    fn update<T>(&self, change: impl FnOnce(&mut TimerState, Instant) -> T) -> T {
        let mut state = self.state.lock();
        let now = Instant::now();
        let were_stopped = !state.quiescence.timers_run();
        if were_stopped {
            state.liveness.excuse_quorum(now);
        }

        let result = change(&mut state, now);
        if were_stopped && state.quiescence.timers_run() {
            self.changed.notify_one();
        }
        result
    }
}

impl RaftGroup {
    pub(crate) fn timers(&self) -> &RaftTimers {
        &self.timers
    }

    /// Quiesces or resumes the group according to the node heartbeats in `view`. Call it every [`REVIEW_INTERVAL`].
    pub(crate) fn review_timers(&self, view: &MembershipView) {
        self.timers.update(|TimerState { quiescence, liveness, .. }, now| {
            let observation = self.observe(view, liveness, now);
            if let GroupObservation::Other { listed: Some(listed) } = observation {
                let mut heard = self.heard.lock();
                *heard = listed.max(*heard);
                liveness.hear_listing(listed, now);
            }

            quiescence.observe(observation, now);
            if !quiescence.timers_run() {
                liveness.expect_call(REVIEW_INTERVAL, now);
            }
        });
    }

    fn observe(&self, view: &MembershipView, liveness: &Liveness, now: Instant) -> GroupObservation {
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
            let reached = self.timers.is_reached_in(term);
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
                && liveness.has_quorum(now)
                && membership.get_joint_config().len() == 1
                && membership.non_write_voter_ids().next().is_none()
                && followers().all(has_log),
            followers_quiescent: has_quorum && followers().all(|node| agreeing(node, RaftRole::Follower).is_some()),
            has_lease: liveness.has_lease(now),
        }
    }
}

/// When the last request was sent that a quorum has acknowledged. A sole voter is its own quorum at all times.
fn quorum_ack(metrics: &RaftMetrics<Types>) -> Option<Instant> {
    let now = Instant::now();
    if is_sole_voter(&metrics.membership_config, metrics.id) {
        return Some(now);
    }
    now.checked_sub(metrics.last_quorum_acked?.into_inner().elapsed())
}

fn is_sole_voter(members: &StoredMembership, own: u64) -> bool {
    let sets = members.get_joint_config();
    !sets.is_empty() && sets.iter().flatten().all(|voter| *voter == own)
}

fn lists(heartbeat: &Heartbeat, group: GroupId) -> bool {
    heartbeat.quiescent.binary_search(&group).is_ok()
}
