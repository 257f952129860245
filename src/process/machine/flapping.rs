//! Recognizes a disk whose node starts and then fails, again and again.
//!
//! Each start would end the alert and restart the cluster's `replace-after` timer, so its data would never be rebuilt.

use std::time::Duration;

use tokio::time::Instant;

const WINDOW: Duration = Duration::from_secs(3600);
/// From this many failures in the window, a start alone no longer clears the failure.
const SUSPECT_FAILURES: usize = 2;
/// From this many, the node is left stopped.
const HOLD_FAILURES: usize = 5;
/// How much longer than `replace-after` it is left stopped.
const HOLD_MARGIN: Duration = Duration::from_secs(300);

/// The recent failures of a running node on one mount.
#[derive(Debug, Default)]
pub struct FailureHistory(Vec<Instant>);

impl FailureHistory {
    pub fn record(&mut self, now: Instant) {
        self.0.retain(|failed| now < *failed + WINDOW);
        self.0.push(now);
    }

    pub fn is_suspect(&self, now: Instant) -> bool {
        self.0.iter().filter(|failed| now < **failed + WINDOW).count() >= SUSPECT_FAILURES
    }

    /// Whether the node should stay stopped, so that the cluster begins to rebuild its data.
    pub fn holds(&self, now: Instant, replace_after: Duration) -> bool {
        let is_recent = |last: &Instant| now.duration_since(*last) < replace_after.saturating_add(HOLD_MARGIN);
        !replace_after.is_zero() && self.0.len() >= HOLD_FAILURES && self.0.last().is_some_and(is_recent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn five_failures_in_an_hour_keep_a_node_stopped_for_longer_than_replace_after() {
        let (start, minute) = (Instant::now(), Duration::from_secs(60));
        let failing_every = |minutes: u32| {
            let mut history = FailureHistory::default();
            (0..5).for_each(|number| history.record(start + number * minutes * minute));
            (history, start + 4 * minutes * minute)
        };
        let (often, last) = failing_every(1);
        assert_eq!([0, 31, 36].map(|later| often.holds(last + later * minute, 30 * minute)), [true, true, false]);
        assert!(often.is_suspect(last) && !often.is_suspect(last + WINDOW) && !often.holds(last, Duration::ZERO));
        let (seldom, last) = failing_every(20);
        assert!(!seldom.holds(last, 30 * minute));
    }
}
