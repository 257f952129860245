//! Tells a target that is down from events that it will not take. Pure.
//!
//! | state | entered after | sent without waiting for a probe |
//! |---|---|---|
//! | up | any success | everything |
//! | down | three failures in a row | first attempts, because the failures may all concern one bad event |
//! | closed | 32 new keys in a row are rejected, or 8 get no response | nothing |
//!
//! Events that are known to be bad say nothing about the target, and are retried as long as it responds.

use std::time::Duration;

use holdfast_wire::backoff::Backoff;

use super::outcome::{SendError, SendFault};

const DOWN_AFTER: u32 = 3;
const CLOSED_AFTER: u32 = 32;
/// A first attempt without a response counts as this many rejections.
const UNANSWERED_WEIGHT: u32 = 4;
/// The delay starts to grow after this many probes.
const QUICK_PROBES: u32 = 2;
/// The delays between probes. Jitter makes each up to twice as long.
const PROBE_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(15));
/// How long a gateway that gets no response keeps a reader before it lets another gateway try.
const HAND_BACK_UNANSWERED: Duration = Duration::from_secs(60);
/// The same if the target responds, which makes it unlikely that the gateway is at fault.
const HAND_BACK_REJECTED: Duration = Duration::from_secs(600);

/// What was known about the events of a failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attempt {
    /// They had not failed on their own.
    First,
    /// They had failed, but so had everything else.
    Repeat,
    /// They fail while others succeed.
    Suspect,
}

/// The state of a target, as one sender sees it.
#[derive(Debug, Default)]
pub struct Health {
    successes: u64,
    /// The failures since the last success that the events do not explain.
    failures: u32,
    /// The weighted number of first attempts among them.
    first_failures: u32,
    /// Whether the target responded to the last failed attempt.
    responds: bool,
    /// Whether the last failure was independent of the events.
    unreachable: bool,
    error: Option<String>,
    /// When the target last went down or came back.
    changed_at: Duration,
    probes: u32,
    probe_at: Duration,
    /// Whether the last probe found no untried key, so that the next such key need not wait.
    wants_untried: bool,
}

impl Health {
    pub fn is_down(&self) -> bool {
        self.failures >= DOWN_AFTER
    }

    fn is_closed(&self) -> bool {
        self.first_failures >= CLOSED_AFTER
    }

    /// Whether so many different events have failed to reach the target that no other event would.
    pub fn is_cut_off(&self) -> bool {
        self.is_closed() && self.unreachable
    }

    /// Whether an attempt may be made other than as a probe.
    pub fn admits(&self, attempt: Attempt) -> bool {
        match attempt {
            Attempt::First => !self.is_closed(),
            Attempt::Repeat => !self.is_down(),
            Attempt::Suspect => !(self.is_closed() && !self.responds || self.is_down() && self.unreachable),
        }
    }

    pub fn successes(&self) -> u64 {
        self.successes
    }

    /// The last error, unless something has succeeded since.
    pub fn error(&self) -> Option<&str> {
        self.error.as_deref()
    }

    pub fn changed_at(&self) -> Duration {
        self.changed_at
    }

    pub fn probe_at(&self) -> Duration {
        self.probe_at
    }

    /// Whether a probe is due. `untried` says whether it could use a key that has not failed yet.
    pub fn may_probe(&self, untried: bool, now: Duration) -> bool {
        self.is_down() && (now >= self.probe_at || untried && self.wants_untried)
    }

    /// Starts a probe, and returns its turn: the number of earlier probes, or 0 if it was waiting for an untried key.
    pub fn begin_probe(&mut self, untried: bool) -> u32 {
        let turn = if self.wants_untried && untried { 0 } else { self.probes };
        (self.probe_at, self.wants_untried) = (Duration::MAX, !untried);
        self.probes += 1;
        turn
    }

    /// Makes the next probe due by `at`, even if the last one has not ended by then.
    pub fn probe_by(&mut self, at: Duration) {
        self.probe_at = self.probe_at.min(at);
    }

    /// Whether another gateway should get the chance to do better.
    pub fn should_hand_back(&self, now: Duration) -> bool {
        let limit = if self.responds { HAND_BACK_REJECTED } else { HAND_BACK_UNANSWERED };
        self.is_down() && now >= self.changed_at + limit
    }

    pub fn succeeded(&mut self, now: Duration) {
        let changed_at = if self.is_down() { now } else { self.changed_at };
        *self = Self { successes: self.successes + 1, changed_at, ..Self::default() };
    }

    pub fn failed(&mut self, error: &SendError, attempt: Attempt, probe: bool, now: Duration, random: u64) {
        let was_down = self.is_down();
        (self.unreachable, self.error) = (error.fault.is_outage(), Some(error.to_string()));
        self.failures = self.failures.saturating_add(u32::from(attempt != Attempt::Suspect || self.unreachable));
        self.responds = error.fault == SendFault::Rejected;
        if attempt == Attempt::First {
            self.first_failures = self.first_failures.saturating_add(if self.responds { 1 } else { UNANSWERED_WEIGHT });
        }
        if self.is_down() && !was_down {
            (self.changed_at, self.wants_untried) = (now, true);
        }
        if self.is_down() && (probe || !was_down) {
            self.probe_at = now + probe_delay(self.probes.saturating_sub(QUICK_PROBES), random);
        }
    }
}

/// The delay after `probes` failed probes: from 1 to 30 s, with jitter. `random` must be uniform.
pub fn probe_delay(probes: u32, random: u64) -> Duration {
    let shortest = PROBE_BACKOFF.after(probes).delay();
    shortest + shortest * (random % 1024) as u32 / 1024
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::feed::targets::TargetError;

    #[test]
    fn probes_are_1_to_30_seconds_apart() {
        for (probes, shortest) in [(0, 1), (1, 2), (3, 8), (4, 15), (u32::MAX, 15)] {
            let shortest = Duration::from_secs(shortest);
            assert_eq!(probe_delay(probes, 0), shortest);
            assert!((shortest * 19 / 10..=shortest * 2).contains(&probe_delay(probes, u64::MAX)));
        }
    }

    #[test]
    fn failures_close_only_what_they_say_something_about() {
        use Attempt::{First, Repeat, Suspect};
        let (rejected, unreachable) = (TargetError::Rejected("400".into()), TargetError::Unreachable("reset".into()));
        for (error, attempt, times, admitted) in [
            (&unreachable, First, 2, [true, true, true]),
            (&unreachable, First, 8, [false, false, false]),
            (&unreachable, Repeat, 100, [true, false, false]),
            (&unreachable, Suspect, 100, [true, false, false]),
            (&rejected, First, 31, [true, false, true]),
            (&rejected, First, 32, [false, false, true]),
            (&rejected, Suspect, 100, [true, true, true]),
            (&TargetError::TimedOut, First, 8, [false, false, false]),
            (&TargetError::TimedOut, Repeat, 100, [true, false, true]),
        ] {
            let mut health = Health::default();
            (0..times).for_each(|_| health.failed(&error.clone().into(), attempt, false, Duration::ZERO, 0));
            assert_eq!([First, Repeat, Suspect].map(|it| health.admits(it)), admitted, "{error} {attempt:?} {times}");
            health.succeeded(Duration::ZERO);
            assert_eq!([First, Repeat, Suspect].map(|it| health.admits(it)), [true; 3]);
        }
    }
}
