//! When a leader counts as alive, and when a member campaigns. This file has the rules; `timers.rs` applies them.
//!
//! No rule limits how long a sync may take. A member that is syncing a vote neither campaigns nor supports another
//! campaign, so an election is finished however slow the disks are. Silence is measured without the stalls of this
//! process. Only the lease for proposals expires in real time, because `ack=leader` relies on it.

use std::time::Duration;

use holdfast_wire::awake::AwakeClock;
use holdfast_wire::planted::PlantedBug;
use tokio::time::Instant;

use super::Timings;
use super::quiescence::REVIEW_INTERVAL;
use crate::position::Ballot;

/// What one member knows about the liveness of its group. Its methods take real times.
#[derive(Debug)]
pub struct Liveness {
    timings: Timings,
    /// When the last request was sent that a quorum has acknowledged to this leader, in real time.
    quorum_ack: Option<Instant>,
    /// When the last node heartbeat arrived in which the leader listed the group, in real time.
    listed: Option<Instant>,
    synced_ballot: Ballot,
    /// The times below are readings of this clock.
    clock: AwakeClock,
    /// When this member last saw a sign of life from a leader.
    heard: Option<Instant>,
    /// When it was last seen to sync a vote.
    voted: Option<Instant>,
    /// The election timeout does not begin before this time.
    waits_from: Instant,
    /// When a quorum last answered this leader, or first had the chance to.
    answered: Instant,
}

impl Liveness {
    pub fn new(timings: Timings, synced_ballot: Ballot, now: Instant) -> Self {
        Self {
            timings,
            quorum_ack: None,
            listed: None,
            synced_ballot,
            clock: AwakeClock::new(now),
            heard: None,
            voted: None,
            waits_from: now,
            answered: now,
        }
    }

    /// Announces the next call. Any delay beyond `pause` is a stall of this process.
    pub fn expect_call(&mut self, pause: Duration, now: Instant) {
        self.clock.wind(now, now + pause);
    }

    /// Notes a request from a leader that no known ballot supersedes.
    pub fn hear_leader(&mut self, now: Instant) {
        self.heard = Some(self.clock.read(now));
        self.quorum_ack = None;
    }

    /// Notes the node heartbeat that arrived at `listed` in place of a Raft heartbeat.
    pub fn hear_listing(&mut self, listed: Instant, now: Instant) {
        if self.listed.replace(listed) != Some(listed) {
            let age = now.saturating_duration_since(listed).min(REVIEW_INTERVAL);
            self.heard = self.heard.max(Some(self.clock.read(now) - age));
        }
    }

    /// Notes the ballots on this member's disk and in its memory.
    pub fn see_ballots(&mut self, synced: Ballot, newest: Ballot, now: Instant) {
        let has_synced = synced.rank() > self.synced_ballot.rank();
        if has_synced {
            self.synced_ballot = synced;
        }

        let is_syncing = newest.rank() > self.synced_ballot.rank();
        if (is_syncing || has_synced) && !PlantedBug::CampaignInterrupted.is_planted() {
            self.waits_from = self.clock.read(now);
            self.voted = Some(self.waits_from);
        }
    }

    /// Forgets the leader, and lets the election timeout begin after `delay`.
    pub fn restart_election_timeout(&mut self, delay: Duration, now: Instant) {
        self.heard = None;
        self.waits_from = self.clock.read(now) + delay;
    }

    /// The time left until this member campaigns, if its election timeout is `timeout`.
    pub fn until_campaign(&self, timeout: Duration, now: Instant) -> Duration {
        let began = self.heard.map_or(self.waits_from, |heard| self.waits_from.max(heard + self.lease()));
        (began + timeout).saturating_duration_since(self.clock.read(now))
    }

    /// Whether a leader has been heard within the lease.
    pub fn has_leader(&self, now: Instant) -> bool {
        self.heard.is_some_and(|heard| self.clock.read(now) < heard + self.lease())
    }

    /// Whether the election in which this member has voted may still succeed.
    pub fn awaits_election(&self, now: Instant) -> bool {
        let timeout = Duration::from_millis(self.timings.election_min_ms);
        self.voted.is_some_and(|voted| self.clock.read(now) < voted + timeout)
    }

    /// Notes that a quorum has had no reason to answer so far.
    pub fn excuse_quorum(&mut self, now: Instant) {
        self.answered = self.clock.read(now);
    }

    /// Notes when the last request was sent that a quorum has acknowledged.
    pub fn see_quorum_ack(&mut self, sent: Option<Instant>, now: Instant) {
        if sent > self.quorum_ack {
            self.answered = self.clock.read(now);
        }
        self.quorum_ack = sent;
    }

    /// Whether a quorum had promised to refuse other candidates at the real time `at`.
    pub fn has_lease(&self, at: Instant) -> bool {
        self.quorum_ack.is_some_and(|sent| at < sent + self.lease())
    }

    /// Whether a quorum keeps answering this leader, however late.
    pub fn has_quorum(&self, now: Instant) -> bool {
        self.without_quorum(now).is_none()
    }

    /// Whether a leader without a quorum withholds its heartbeats. It does so in every other period, so that the
    /// followers that still hear it can vote for a candidate that has a quorum.
    pub fn is_silent(&self, now: Instant) -> bool {
        let period = 2 * self.lease() + self.timings.handicap_max();
        self.without_quorum(now).is_some_and(|time| (time.as_millis() / period.as_millis()).is_multiple_of(2))
    }

    fn without_quorum(&self, now: Instant) -> Option<Duration> {
        self.clock.read(now).checked_duration_since(self.answered + self.lease())
    }

    fn lease(&self) -> Duration {
        self.timings.silence()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(400);

    /// A member that stalls from `stalls_at_ms` on, and the time in milliseconds since its start.
    fn member(stalls_at_ms: u64) -> (Liveness, impl Fn(u64) -> Instant) {
        let start = Instant::now();
        let mut member = Liveness::new(Timings::default(), Ballot::default(), start);
        member.expect_call(Duration::from_millis(stalls_at_ms), start);
        (member, move |ms| start + Duration::from_millis(ms))
    }

    #[test]
    fn a_follower_campaigns_after_the_lease_and_its_timeout() {
        let (mut follower, at) = member(60_000);
        follower.hear_leader(at(1000));
        assert!(follower.has_leader(at(1499)) && !follower.has_leader(at(1500)));
        assert_eq!(follower.until_campaign(TIMEOUT, at(1500)), TIMEOUT);

        follower.hear_listing(at(2000), at(2100));
        follower.hear_listing(at(2000), at(2500));
        assert_eq!(follower.until_campaign(TIMEOUT, at(2500)), TIMEOUT);
    }

    #[test]
    fn the_election_timeout_begins_when_the_vote_is_synced() {
        let (mut voter, at) = member(60_000);
        let vote = Ballot { term: 1, ..Ballot::default() };
        for (ms, synced) in [(100, Ballot::default()), (5000, Ballot::default()), (9000, vote)] {
            voter.see_ballots(synced, vote, at(ms));
            assert!(voter.awaits_election(at(ms)));
            assert_eq!(voter.until_campaign(TIMEOUT, at(ms)), TIMEOUT);
        }

        voter.see_ballots(vote, vote, at(9400));
        assert!(!voter.awaits_election(at(9400)) && voter.until_campaign(TIMEOUT, at(9400)).is_zero());
    }

    #[test]
    fn a_leader_without_a_quorum_is_silent_in_every_other_period() {
        let (mut leader, at) = member(60_000);
        for (ms, silent) in [(0, false), (499, false), (500, true), (1600, true), (1800, false), (3000, true)] {
            leader.see_quorum_ack(Some(at(0)), at(ms));
            assert_eq!((leader.has_quorum(at(ms)), leader.is_silent(at(ms))), (ms < 500, silent), "at {ms} ms");
        }
    }

    #[test]
    fn a_stall_is_not_silence_but_ends_the_lease() {
        let (mut follower, at) = member(100);
        follower.hear_leader(at(0));
        assert!(follower.has_leader(at(5000)));
        follower.expect_call(Duration::from_secs(1), at(5000));
        assert!(follower.has_leader(at(5300)) && !follower.has_leader(at(5400)));

        let (mut leader, at) = member(100);
        leader.see_quorum_ack(Some(at(0)), at(0));
        assert!(leader.has_quorum(at(5000)) && !leader.has_lease(at(5000)));
    }
}
