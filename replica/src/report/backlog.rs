//! Adds up what a client's write waits for on this node: the blob disk, the log, and the entries that are not applied.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use holdfast_wire::heartbeat::{GroupStatus, RaftRole};
use holdfast_wire::id::GroupId;
use holdfast_wire::pressure::DiskBacklog;
use tokio::time::Instant;

/// The most marks of one group. With more unapplied ones, the delay is long already.
const MARKS_MAX: usize = 64;

/// Measures for how long committed entries have waited to be applied. Writes wait only for the leader to apply them.
#[derive(Default)]
pub struct ApplyLag {
    /// Commit indexes that are not applied yet, and when each was first seen.
    marks: BTreeMap<GroupId, VecDeque<(u64, Instant)>>,
    /// As of the last observation.
    delay: Duration,
}

impl ApplyLag {
    pub fn observe(&mut self, statuses: &[GroupStatus], now: Instant) {
        let mut earlier = std::mem::take(&mut self.marks);
        for status in statuses.iter().filter(|it| it.role == RaftRole::Leader && it.applied < it.committed) {
            let mut marks = earlier.remove(&status.group).unwrap_or_default();
            marks.retain(|(index, _)| *index > status.applied);
            if marks.len() < MARKS_MAX {
                marks.push_back((status.committed, now));
            }
            self.marks.insert(status.group, marks);
        }

        let waits = self.marks.values().filter_map(VecDeque::front).map(|(_, seen)| now - *seen);
        self.delay = waits.max().unwrap_or_default();
    }

    pub fn delay(&self) -> Duration {
        self.delay
    }
}

/// A write passes the three in turn. The rate is that of the longer queue.
pub fn combined(blobs: DiskBacklog, log: DiskBacklog, apply: Duration) -> DiskBacklog {
    let apply_ms = u32::try_from(apply.as_millis()).unwrap_or(u32::MAX);
    let slowest = [log, blobs].into_iter().filter(|part| part.cost_per_second > 0).max_by_key(|part| part.delay_ms);
    DiskBacklog {
        delay_ms: blobs.delay_ms.saturating_add(log.delay_ms).saturating_add(apply_ms),
        cost_per_second: slowest.map_or(0, |part| part.cost_per_second),
        stalled_ms: blobs.stalled_ms.max(log.stalled_ms),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_entry_that_a_leader_has_not_applied_sets_the_delay() {
        let mut lag = ApplyLag::default();
        let mut now = Instant::now();
        let mut a_second_later = |role, applied, committed| {
            let status = GroupStatus {
                group: GroupId(1),
                role,
                leader: None,
                term: 1,
                voters: Default::default(),
                last_log: committed,
                committed,
                applied,
                missing_blobs: 0,
                whole_to: 0,
            };
            now += Duration::from_secs(1);
            lag.observe(&[status], now);
            combined(DiskBacklog::default(), DiskBacklog::default(), lag.delay()).delay_ms
        };

        let steps = [(0, 10), (10, 20), (11, 30), (12, 40), (35, 50)];
        let delays = steps.map(|(applied, committed)| a_second_later(RaftRole::Leader, applied, committed));
        assert_eq!(delays, [0, 0, 1000, 2000, 1000]);
        assert_eq!(a_second_later(RaftRole::Follower, 35, 50), 0);
    }
}
