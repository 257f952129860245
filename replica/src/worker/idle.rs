//! Remembers the groups in which nothing is due, so that a worker does not scan their indexes in every round.

use std::collections::BTreeMap;

use holdfast_wire::id::GroupId;

/// How far ahead a worker looks for due rows, in milliseconds. An idle group is scanned once in this time.
const HORIZON_MS: u64 = 5 * 60 * 1000;

/// For each group, the applied index at its last scan, and the cluster time until which nothing is due at that index.
#[derive(Default)]
pub struct IdleGroups(BTreeMap<GroupId, (u64, u64)>);

impl IdleGroups {
    /// Whether the group has applied nothing since a scan that found nothing due until after `now_ms`. A clock that is
    /// set back before that scan ends this too.
    pub fn contains(&self, group: GroupId, applied: u64, now_ms: u64) -> bool {
        let covers = |until_ms: u64| (until_ms.saturating_sub(HORIZON_MS)..until_ms).contains(&now_ms);
        self.0.get(&group).is_some_and(|(scanned, until_ms)| *scanned == applied && covers(*until_ms))
    }

    /// Records a scan. `applied` must have been read before it. `nothing_due_by` is only called for a group that has
    /// applied nothing since the previous scan, so a busy group does not pay for looking ahead.
    pub fn scanned(&mut self, group: GroupId, applied: u64, now_ms: u64, nothing_due_by: impl FnOnce(u64) -> bool) {
        let unchanged = self.0.get(&group).is_some_and(|(scanned, _)| *scanned == applied);
        let horizon_ms = now_ms + HORIZON_MS;
        self.0.insert(group, (applied, if unchanged && nothing_due_by(horizon_ms) { horizon_ms } else { 0 }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_idle_until_it_applies_an_entry_or_the_horizon_is_reached() {
        let (mut idle, group) = (IdleGroups::default(), GroupId(1));
        idle.scanned(group, 5, 1000, |_| panic!("a group that has changed is not examined"));
        idle.scanned(group, 5, 1000, |_| false);
        assert!(!idle.contains(group, 5, 1000), "something is due soon");
        let mut horizon_ms = 0;
        idle.scanned(group, 5, 1000, |ms| {
            horizon_ms = ms;
            true
        });
        assert!(idle.contains(group, 5, horizon_ms - 1));
        assert!(!idle.contains(group, 5, 999), "the clock was set back");
        assert!(!idle.contains(group, 5, horizon_ms) && !idle.contains(group, 6, 1000));
    }
}
