//! Decides whether files are committed in groups. Pure.
//!
//! A file that joins a group first waits for the previous one. That pays on a disk that serves one request at a time or
//! limits their rate, but would halve the speed of one that serves them in parallel. So groups begin when concurrent
//! commits take much longer than a lone one, and go on only while they are quicker than those were.

use std::time::Duration;

/// Quicker commits are never grouped. Their times mostly reflect the CPU.
pub(super) const SLOW: Duration = Duration::from_millis(20);
/// The number of concurrent commits that are judged together. One stall of all sync lanes delays only half of them.
const SINGLE_SAMPLES: usize = 16;
/// The number of groups that are judged together.
const GROUP_SAMPLES: usize = 4;
/// After this many groups, single commits are measured again.
const MOST_GROUPS: usize = 256;

#[derive(Default)]
pub(super) struct GroupingRule {
    /// The duration of a commit that has the disk to itself.
    latency: Duration,
    /// The latest durations of groups, or of concurrent single commits.
    samples: Vec<Duration>,
    grouping: Option<GroupingPeriod>,
}

struct GroupingPeriod {
    /// The duration of concurrent single commits when the period began.
    single_time: Duration,
    groups_left: usize,
}

impl GroupingRule {
    /// A rule that groups whatever the times are.
    #[cfg(test)]
    pub fn grouping() -> Self {
        let period = GroupingPeriod { single_time: Duration::MAX, groups_left: usize::MAX };
        Self { grouping: Some(period), ..Self::default() }
    }

    pub fn is_grouping(&self) -> bool {
        self.grouping.is_some()
    }

    /// Returns to single commits.
    pub fn reset(&mut self) {
        self.grouping = None;
        self.samples.clear();
    }

    pub fn observe_single(&mut self, took: Duration, was_alone: bool) {
        if self.is_grouping() {
            return;
        }
        if was_alone {
            self.latency = took;
            return;
        }

        let Some(single_time) = self.median_after(took, SINGLE_SAMPLES) else { return };
        self.latency = self.latency.min(single_time);
        if single_time >= SLOW && single_time > 2 * self.latency {
            self.grouping = Some(GroupingPeriod { single_time, groups_left: MOST_GROUPS });
        }
    }

    pub fn observe_group(&mut self, took: Duration) {
        let Some(period) = &mut self.grouping else { return };
        period.groups_left = period.groups_left.saturating_sub(1);
        let single_time = period.single_time;
        let is_over = period.groups_left == 0;

        let Some(group_time) = self.median_after(took, GROUP_SAMPLES) else { return };
        self.latency = group_time;
        // On average, a file waits for half of the previous group.
        if is_over || group_time * 3 / 2 > single_time {
            self.reset();
        }
    }

    /// Adds a sample. Once there are `count`, takes them and returns their lower median.
    fn median_after(&mut self, took: Duration, count: usize) -> Option<Duration> {
        self.samples.push(took);
        if self.samples.len() < count {
            return None;
        }

        self.samples.sort_unstable();
        let median = self.samples[(count - 1) / 2];
        self.samples.clear();
        Some(median)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule_after(alone_ms: u64, concurrent_ms: &[u64]) -> GroupingRule {
        let mut rule = GroupingRule::default();
        rule.observe_single(Duration::from_millis(alone_ms), true);
        for millis in concurrent_ms.iter().cycle().take(SINGLE_SAMPLES) {
            rule.observe_single(Duration::from_millis(*millis), false);
        }
        rule
    }

    #[test]
    fn groups_begin_only_if_slow_commits_wait_for_each_other() {
        assert!(rule_after(30, &[110]).is_grouping(), "a hard disk");
        assert!(rule_after(2, &[40]).is_grouping(), "a volume at its limit of operations");
        assert!(!rule_after(30, &[45]).is_grouping(), "a distant volume");
        assert!(!rule_after(1, &[8]).is_grouping(), "a fast disk on a busy machine");
        assert!(!rule_after(2, &[2, 900]).is_grouping(), "a stall");
    }

    #[test]
    fn groups_end_soon_if_they_are_no_quicker_and_otherwise_for_a_new_measurement() {
        for (group_ms, expected) in [(100, GROUP_SAMPLES), (40, MOST_GROUPS)] {
            let mut rule = rule_after(30, &[110]);
            let mut groups = 0;
            while rule.is_grouping() {
                rule.observe_group(Duration::from_millis(group_ms));
                groups += 1;
            }
            assert_eq!(groups, expected);

            (0..SINGLE_SAMPLES).for_each(|_| rule.observe_single(Duration::from_millis(110), false));
            assert_eq!(rule.is_grouping(), expected == MOST_GROUPS);
        }
    }
}
