//! When a replica stops its Raft timers, so that an idle group costs no CPU. This file has the rules; `timers.rs`
//! applies them.
//!
//! ```text
//! leader:    Active ── idle, all committed everywhere ──► Offering ── every follower is quiescent ──► Quiescent
//! follower:  Active ── listed in the leader's node heartbeat ──► Following ── not listed for a timeout ──► Active
//! ```
//!
//! Node heartbeats list the groups that are not `Active`, and take the place of those groups' Raft heartbeats: a
//! follower starts an election as long after the last one as it would after the last Raft heartbeat. A release that
//! lists no groups keeps its leader in `Offering`, which still sends Raft heartbeats. Followers that are down do not
//! count while a quorum is alive. Timers only affect liveness: no read or commit relies on a lease.

use std::time::Duration;

use tokio::time::Instant;

use super::Timings;

/// How long a group must have had no proposal before its leader offers to quiesce.
pub const IDLE_AFTER: Duration = Duration::from_secs(2);
/// The interval between observations, which is that of node heartbeats.
pub const REVIEW_INTERVAL: Duration = Duration::from_millis(200);
/// The shortest lease that a node heartbeat gives. It covers the loss of one heartbeat.
const MIN_LEASE: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum QuiescencePhase {
    Active,
    Offering,
    Quiescent,
    /// `listed` is when the last node heartbeat arrived in which the leader listed the group.
    Following {
        listed: Instant,
    },
}

/// What a replica observes of its group.
#[derive(Clone, Copy, Debug)]
pub enum GroupObservation {
    /// The replica leads.
    Leader {
        /// A quorum answers, all members are voters, the live ones have the whole log, and all of it is committed.
        settled: bool,
        /// A quorum is alive, and every live follower lists the group.
        followers_quiescent: bool,
        /// A quorum has acknowledged a recent Raft request.
        has_lease: bool,
    },
    /// The replica does not lead.
    Other {
        /// When the leader's newest node heartbeat arrived, if it lists the group and agrees with this replica's log.
        listed: Option<Instant>,
    },
}

/// The quiescence state of one replica.
#[derive(Debug)]
pub struct Quiescence {
    timings: Timings,
    phase: QuiescencePhase,
    /// The last proposal or change of role.
    used: Instant,
    /// The last change of role.
    role_changed: Instant,
}

impl Quiescence {
    pub fn new(timings: Timings, now: Instant) -> Self {
        Self { timings, phase: QuiescencePhase::Active, used: now, role_changed: now }
    }

    /// Whether node heartbeats list the group.
    pub fn is_listed(&self) -> bool {
        self.phase != QuiescencePhase::Active
    }

    /// Whether the election and heartbeat timers run.
    pub fn timers_run(&self) -> bool {
        matches!(self.phase, QuiescencePhase::Active | QuiescencePhase::Offering)
    }

    /// Starts over after a change of term, leader or role.
    pub fn reset(&mut self, now: Instant) {
        *self = Self::new(self.timings, now);
    }

    /// Notes that the leader is about to propose.
    pub fn propose(&mut self, now: Instant) {
        self.used = now;
        if matches!(self.phase, QuiescencePhase::Offering | QuiescencePhase::Quiescent) {
            self.phase = QuiescencePhase::Active;
        }
    }

    /// Whether a candidate is turned away because node heartbeats show that the leader is alive. The leader resumes its
    /// Raft heartbeats, which the candidate has evidently missed.
    pub fn refuses_candidate(&mut self, now: Instant) -> bool {
        match self.phase {
            QuiescencePhase::Following { listed } => now < listed + self.lease(),
            QuiescencePhase::Quiescent => {
                self.phase = QuiescencePhase::Offering;
                true
            }
            QuiescencePhase::Active | QuiescencePhase::Offering => false,
        }
    }

    /// Advances the state. Call it at least as often as node heartbeats are sent.
    pub fn observe(&mut self, observation: GroupObservation, now: Instant) {
        match observation {
            GroupObservation::Leader { settled, followers_quiescent, has_lease } => {
                self.lead(settled && now >= self.used + IDLE_AFTER, followers_quiescent, has_lease);
            }
            GroupObservation::Other { listed } => {
                let earlier = match self.phase {
                    QuiescencePhase::Following { listed } => Some(listed),
                    _ => None,
                };
                let timeout = self.lease() + Duration::from_millis(self.timings.election_min_ms);
                let listed =
                    listed.max(earlier).filter(|listed| *listed >= self.role_changed && now < *listed + timeout);
                self.phase = listed.map_or(QuiescencePhase::Active, |listed| QuiescencePhase::Following { listed });
            }
        }
    }

    fn lead(&mut self, idle: bool, followers_quiescent: bool, has_lease: bool) {
        self.phase = match self.phase {
            _ if !idle => QuiescencePhase::Active,
            QuiescencePhase::Quiescent if followers_quiescent => QuiescencePhase::Quiescent,
            QuiescencePhase::Offering if followers_quiescent && has_lease => QuiescencePhase::Quiescent,
            _ => QuiescencePhase::Offering,
        };
    }

    fn lease(&self) -> Duration {
        self.timings.silence().max(MIN_LEASE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A replica, and the time in milliseconds since its start.
    fn replica() -> (Quiescence, impl Fn(u64) -> Instant) {
        let start = Instant::now();
        (Quiescence::new(Timings::default(), start), move |ms| start + Duration::from_millis(ms))
    }

    fn leading(followers_quiescent: bool) -> GroupObservation {
        GroupObservation::Leader { settled: true, followers_quiescent, has_lease: true }
    }

    fn quiescent_leader() -> (Quiescence, impl Fn(u64) -> Instant) {
        let (mut leader, at) = replica();
        leader.observe(leading(false), at(2000));
        leader.observe(leading(true), at(2200));
        assert!(!leader.timers_run());
        (leader, at)
    }

    #[test]
    fn a_leader_keeps_its_timers_until_every_follower_is_quiescent() {
        let (mut leader, at) = replica();
        leader.observe(leading(false), at(1800));
        assert!(!leader.is_listed(), "the group has not been idle for long enough");
        leader
            .observe(GroupObservation::Leader { settled: false, followers_quiescent: true, has_lease: true }, at(2000));
        assert!(!leader.is_listed(), "a follower lags behind");
        for ms in [2200, 60_000] {
            leader.observe(leading(false), at(ms));
            assert!(leader.is_listed() && leader.timers_run());
        }
    }

    #[test]
    fn a_proposal_ends_quiescence() {
        let (mut leader, at) = quiescent_leader();
        leader.propose(at(3100));
        leader.observe(leading(true), at(3101));
        assert!(leader.timers_run() && !leader.is_listed());
    }

    #[test]
    fn a_leader_without_a_quorum_stays_awake_and_withdraws_its_offer() {
        let (mut leader, at) = quiescent_leader();
        leader.observe(leading(false), at(10_000));
        for (ms, settled) in [(10_200, true), (10_600, false)] {
            leader.observe(GroupObservation::Leader { settled, followers_quiescent: true, has_lease: false }, at(ms));
            assert_eq!((leader.timers_run(), leader.is_listed()), (true, settled), "at {ms} ms");
        }
    }

    #[test]
    fn a_follower_resumes_its_election_timer_when_the_leader_stops_listing_the_group() {
        let (mut follower, at) = replica();
        follower.observe(GroupObservation::Other { listed: Some(at(3000)) }, at(3100));
        assert!(follower.is_listed() && follower.refuses_candidate(at(3499)) && !follower.refuses_candidate(at(3500)));
        follower.observe(GroupObservation::Other { listed: None }, at(3700));
        assert!(!follower.timers_run(), "Raft heartbeats have until the timeout to arrive");
        follower.observe(GroupObservation::Other { listed: Some(at(3000)) }, at(3800));
        assert!(follower.timers_run() && !follower.is_listed());
    }

    #[test]
    fn a_heartbeat_from_before_a_leadership_transfer_does_not_count() {
        let (mut follower, at) = replica();
        follower.reset(at(3050));
        follower.observe(GroupObservation::Other { listed: Some(at(3000)) }, at(3100));
        assert!(follower.timers_run() && !follower.refuses_candidate(at(3100)));
    }

    #[test]
    fn a_candidate_wakes_a_quiescent_leader_and_is_refused() {
        let (mut leader, at) = quiescent_leader();
        assert!(leader.refuses_candidate(at(9000)) && leader.timers_run());
        leader.observe(leading(false), at(9600));
        assert!(!leader.refuses_candidate(at(9600)), "node heartbeats no longer prove a quorum");
    }
}
