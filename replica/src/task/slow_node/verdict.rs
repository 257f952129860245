//! Turns the findings about one resource into a verdict that does not flap. Pure.
//!
//! Load leaves a slow node, so short waits do not show that it has recovered. Only tests end a verdict.

use std::time::Duration;

use tokio::time::Instant;

use super::compare::Finding;

/// A slower round adds two points and a normal one removes one, so this takes five rounds, which may have gaps.
const SUSPICION_MAX: u32 = 10;
/// The time without a slower round before a recovery is tested. It doubles with each relapse.
const HOLD_MIN: Duration = Duration::from_secs(10);
const RELAPSES_MAX: u32 = 5;
/// A verdict this soon after the end of the last one is a relapse.
const RELAPSE_WINDOW: Duration = Duration::from_secs(600);
/// The delay before an unconfirmed suspicion is tested again. It doubles each time, because a test adds load.
const RETEST_DELAY_MIN: Duration = Duration::from_secs(2);
const REJECTIONS_MAX: u32 = 4;
/// A verdict ends after this many successful tests in a row.
const RECOVERY_TESTS: u32 = 2;

#[derive(Default)]
pub struct Verdict {
    is_slow: bool,
    suspicion: u32,
    /// The wait of the last slower round.
    wait_ms: u32,
    next_test: Option<Instant>,
    rejections: u32,
    passed_tests: u32,
    relapses: u32,
    ended_at: Option<Instant>,
}

impl Verdict {
    /// While the resource is slow, the last wait that showed it.
    pub fn slow_wait_ms(&self) -> Option<u32> {
        self.is_slow.then_some(self.wait_ms)
    }

    pub fn observe(&mut self, finding: Finding, now: Instant) {
        match finding {
            Finding::Slower(wait_ms) => {
                self.suspicion = (self.suspicion + 2).min(SUSPICION_MAX);
                self.wait_ms = wait_ms;
                if self.is_slow {
                    self.hold(now);
                }
            }
            Finding::Normal => self.suspicion = self.suspicion.saturating_sub(1),
            Finding::Unknown => {}
        }
        if self.suspicion == 0 {
            self.rejections = 0;
        }
    }

    pub fn halve_suspicion(&mut self) {
        self.suspicion /= 2;
    }

    pub fn needs_confirmation(&self, now: Instant) -> bool {
        !self.is_slow && self.suspicion == SUSPICION_MAX && self.next_test <= Some(now)
    }

    pub fn confirm(&mut self, is_slow: bool, now: Instant) {
        if !is_slow {
            self.suspicion = self.suspicion.saturating_sub(1);
            self.next_test = Some(now + RETEST_DELAY_MIN * 2_u32.pow(self.rejections));
            self.rejections = (self.rejections + 1).min(REJECTIONS_MAX);
            return;
        }

        let is_relapse = self.ended_at.is_some_and(|ended| now - ended < RELAPSE_WINDOW);
        self.relapses = if is_relapse { (self.relapses + 1).min(RELAPSES_MAX) } else { 0 };
        self.is_slow = true;
        self.hold(now);
    }

    pub fn needs_recovery_test(&self, now: Instant) -> bool {
        self.is_slow && self.next_test <= Some(now)
    }

    pub fn record_recovery_test(&mut self, has_passed: bool, now: Instant) {
        if !has_passed {
            return self.hold(now);
        }
        self.passed_tests += 1;
        if self.passed_tests == RECOVERY_TESTS {
            *self = Self { relapses: self.relapses, ended_at: Some(now), ..Self::default() };
        }
    }

    fn hold(&mut self, now: Instant) {
        self.passed_tests = 0;
        self.next_test = Some(now + HOLD_MIN * 2_u32.pow(self.relapses));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which the verdict changes.
    fn changes(is_slower: impl Fn(u64) -> bool, has_recovered: impl Fn(u64) -> bool) -> Vec<u64> {
        let start = Instant::now();
        let mut verdict = Verdict::default();
        let changes_at = |second: &u64| {
            let now = start + Duration::from_secs(*second);
            let was_slow = verdict.is_slow;
            verdict.observe(if is_slower(*second) { Finding::Slower(300) } else { Finding::Normal }, now);
            if verdict.needs_confirmation(now) {
                verdict.confirm(true, now);
            } else if verdict.needs_recovery_test(now) {
                verdict.record_recovery_test(has_recovered(*second), now);
            }
            verdict.is_slow != was_slow
        };
        (1..300).filter(changes_at).collect()
    }

    #[test]
    fn occasional_stalls_lead_to_no_verdict() {
        assert!(changes(|second| second % 12 < 3, |_| true).is_empty());
    }

    #[test]
    fn a_verdict_outlasts_the_load_and_ends_with_the_recovery() {
        assert_eq!(changes(|second| second <= 5, |second| second >= 200), [5, 206]);
    }

    #[test]
    fn relapses_lengthen_the_verdict_until_it_stays() {
        assert_eq!(changes(|second| (1..=5).contains(&(second % 40)), |_| true), [5, 16, 45, 66, 85]);
    }
}
