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
        /// All members are voters, the live ones have the whole log, and all of it is committed.
        settled: bool,
        /// A quorum is alive, and every live follower lists the group.
        followers_quiescent: bool,
        /// When the last request was sent that a quorum has acknowledged.
        quorum_ack: Option<Instant>,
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
    /// The last change of role or end of quiescence. A quorum has had no chance to answer before then.
    resumed: Instant,
    /// The leader's lease has run out during quiescence and is not renewed yet.
    lease_lapsed: bool,
    silent: bool,
}

impl Quiescence {
    pub fn new(timings: Timings, now: Instant) -> Self {
        Self { timings, phase: QuiescencePhase::Active, used: now, resumed: now, lease_lapsed: false, silent: false }
    }

    /// Whether node heartbeats list the group.
    pub fn is_listed(&self) -> bool {
        self.phase != QuiescencePhase::Active
    }

    /// Whether the election and heartbeat timers run.
    pub fn timers_run(&self) -> bool {
        matches!(self.phase, QuiescencePhase::Active | QuiescencePhase::Offering)
    }

    /// Whether a leader without a quorum is withholding its heartbeats. It does so in every other period, so that the
    /// followers that still hear it can vote for a candidate that has a quorum. openraft's `quorum_loss_probe_interval`
    /// does the same, but it would take quiescence for a loss of quorum and delay the next write by up to a period.
    pub fn is_silent(&self) -> bool {
        self.silent
    }

    /// Starts over after a change of term, leader or role.
    pub fn reset(&mut self, now: Instant) {
        *self = Self::new(self.timings, now);
    }

    /// Notes that the leader is about to propose. Returns since when a quorum must have answered before it can, if it
    /// has to wait.
    pub fn propose(&mut self, now: Instant) -> Option<Instant> {
        self.used = now;
        if matches!(self.phase, QuiescencePhase::Offering | QuiescencePhase::Quiescent) {
            self.resume(QuiescencePhase::Active, now);
        }
        self.lease_lapsed.then_some(self.resumed)
    }

    /// Notes that a quorum has acknowledged a request sent at `sent`.
    pub fn acknowledged(&mut self, sent: Instant) {
        self.lease_lapsed &= sent < self.resumed;
    }

    /// Whether a candidate is turned away because the leader is known to be alive. This stands in for openraft's own
    /// check, whose leases have run out in a quiescent group. The leader resumes its heartbeats, which the candidate
    /// has evidently missed.
    pub fn refuses_candidate(&mut self, now: Instant) -> bool {
        match self.phase {
            QuiescencePhase::Following { listed } => now < listed + self.lease(),
            QuiescencePhase::Quiescent => {
                self.resume(QuiescencePhase::Offering, now);
                true
            }
            QuiescencePhase::Active | QuiescencePhase::Offering => self.lease_lapsed,
        }
    }

    /// Advances the state. Call it at least as often as node heartbeats are sent.
    pub fn observe(&mut self, observation: GroupObservation, now: Instant) {
        match observation {
            GroupObservation::Leader { settled, followers_quiescent, quorum_ack } => {
                self.lead(settled && now >= self.used + IDLE_AFTER, followers_quiescent, quorum_ack, now);
            }
            GroupObservation::Other { listed } => {
                let earlier = match self.phase {
                    QuiescencePhase::Following { listed } => Some(listed),
                    _ => None,
                };
                let timeout = self.lease() + Duration::from_millis(self.timings.election_min_ms);
                let listed = listed.max(earlier).filter(|listed| *listed >= self.resumed && now < *listed + timeout);
                self.phase = listed.map_or(QuiescencePhase::Active, |listed| QuiescencePhase::Following { listed });
                (self.lease_lapsed, self.silent) = (false, false);
            }
        }
    }

    fn lead(&mut self, idle: bool, followers_quiescent: bool, quorum_ack: Option<Instant>, now: Instant) {
        if self.phase == QuiescencePhase::Quiescent {
            if !(idle && followers_quiescent) {
                self.resume(if idle { QuiescencePhase::Offering } else { QuiescencePhase::Active }, now);
            }
            return;
        }
        let lease = self.timings.silence();
        let answered = quorum_ack.map_or(self.resumed, |ack| ack.max(self.resumed));
        let without_quorum = now.saturating_duration_since(answered).checked_sub(lease);
        if let Some(sent) = quorum_ack {
            self.acknowledged(sent);
        }
        self.lease_lapsed &= without_quorum.is_none();
        self.silent = without_quorum.is_some_and(|time| (time.as_millis() / (2 * lease).as_millis()).is_multiple_of(2));
        self.phase = match idle && without_quorum.is_none() {
            true if followers_quiescent && self.phase == QuiescencePhase::Offering && !self.lease_lapsed => {
                QuiescencePhase::Quiescent
            }
            true => QuiescencePhase::Offering,
            false => QuiescencePhase::Active,
        };
    }

    fn resume(&mut self, phase: QuiescencePhase, now: Instant) {
        if self.phase == QuiescencePhase::Quiescent {
            (self.resumed, self.lease_lapsed) = (now, true);
        }
        self.phase = phase;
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

    fn leading(followers_quiescent: bool, quorum_ack: Instant) -> GroupObservation {
        GroupObservation::Leader { settled: true, followers_quiescent, quorum_ack: Some(quorum_ack) }
    }

    fn quiescent_leader() -> (Quiescence, impl Fn(u64) -> Instant) {
        let (mut leader, at) = replica();
        leader.observe(leading(false, at(2000)), at(2000));
        leader.observe(leading(true, at(2200)), at(2200));
        assert!(!leader.timers_run());
        (leader, at)
    }

    #[test]
    fn a_leader_keeps_its_timers_until_every_follower_is_quiescent() {
        let (mut leader, at) = replica();
        leader.observe(leading(false, at(1800)), at(1800));
        assert!(!leader.is_listed(), "the group has not been idle for long enough");
        leader.observe(
            GroupObservation::Leader { settled: false, followers_quiescent: true, quorum_ack: Some(at(2000)) },
            at(2000),
        );
        assert!(!leader.is_listed(), "a follower lags behind");
        for ms in [2200, 60_000] {
            leader.observe(leading(false, at(ms)), at(ms));
            assert!(leader.is_listed() && leader.timers_run());
        }
        assert_eq!(leader.propose(at(60_001)), None, "its lease is still valid");
    }

    #[test]
    fn proposals_after_quiescence_wait_for_one_quorum_and_heartbeats_are_not_withheld() {
        let (mut leader, at) = quiescent_leader();
        leader.observe(leading(true, at(2200)), at(3000));
        assert_eq!(leader.propose(at(3100)), Some(at(3100)));
        leader.observe(leading(true, at(2200)), at(3101));
        assert!(leader.timers_run() && !leader.is_listed() && !leader.is_silent());
        assert_eq!(leader.propose(at(3102)), Some(at(3100)));
        leader.acknowledged(at(3100));
        assert_eq!(leader.propose(at(3103)), None);
    }

    #[test]
    fn a_leader_without_a_quorum_withdraws_its_offer_and_is_silent_in_every_other_period() {
        let (mut leader, at) = quiescent_leader();
        leader.observe(leading(false, at(2200)), at(10_000));
        assert!(leader.timers_run() && leader.is_listed());
        for (ms, silent) in [(10_500, true), (11_400, true), (11_600, false), (12_600, true)] {
            leader.observe(leading(true, at(2200)), at(ms));
            assert_eq!((leader.is_listed(), leader.is_silent()), (false, silent), "at {ms} ms");
        }
        assert_eq!(leader.propose(at(12_700)), None, "it is refused at once, like any leader without a quorum");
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
        leader.observe(leading(false, at(2200)), at(9600));
        assert!(!leader.refuses_candidate(at(9600)), "no quorum has answered");
    }
}
