//! Finds the members that are behind in time. A few entries can be old, and their blobs do not count as missing until
//! they are applied.

use std::collections::{BTreeMap, BTreeSet};

use super::ClusterStatus;

/// A member with so many committed entries left to apply is behind, whatever their age.
const LAG_ENTRIES: u64 = 1000;
/// A member is behind if it has not applied an entry so long after its commit.
const OVERDUE_MS: u64 = 10_000;
/// The same for a node that is known to be slow, and therefore not just briefly busy.
const SLOW_OVERDUE_MS: u64 = 2000;

/// A committed index that a member has yet to apply.
#[derive(Clone, Copy, Debug)]
struct Target {
    index: u64,
    since_ms: u64,
    is_overdue: bool,
    /// Whether the previous target was overdue. The member stays behind until it reaches one in time.
    follows_overdue: bool,
}

/// The target of each lagging member, by group and node.
#[derive(Clone, Debug, Default)]
pub(super) struct LagHistory(BTreeMap<(u32, u64), Target>);

impl LagHistory {
    /// Sets `behind` for every live member.
    pub(super) fn update(&mut self, status: &mut ClusterStatus, now_ms: u64) {
        let earlier = std::mem::take(&mut self.0);
        let down: BTreeSet<u64> = status.nodes.iter().filter(|node| !node.alive).map(|node| node.id).collect();
        let slow: BTreeSet<u64> = status.nodes.iter().filter(|node| node.slow.is_some()).map(|node| node.id).collect();

        for group in &mut status.groups {
            let committed = group.members.iter().map(|member| member.committed).max().unwrap_or(0);
            for member in group.members.iter_mut().filter(|it| it.applied < committed && !down.contains(&it.node)) {
                let key = (group.id, member.node);
                let mut target = match earlier.get(&key) {
                    Some(pending) if member.applied < pending.index => *pending,
                    reached => Target {
                        index: committed,
                        since_ms: now_ms,
                        is_overdue: false,
                        follows_overdue: reached.is_some_and(|reached| reached.is_overdue),
                    },
                };
                let limit_ms = if slow.contains(&member.node) { SLOW_OVERDUE_MS } else { OVERDUE_MS };
                target.is_overdue |= now_ms.saturating_sub(target.since_ms) >= limit_ms;

                member.behind = target.is_overdue || target.follows_overdue || committed - member.applied > LAG_ENTRIES;
                self.0.insert(key, target);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::pressure::Resource;

    use crate::cluster::status::pressure::tests::{WatchedCluster, slow};
    use crate::cluster::status::{ClusterStatus, Health};

    /// The shard commits an entry in a second, after which the third node has `lag` entries left to apply.
    fn commit(cluster: &mut WatchedCluster, lag: u64) -> ClusterStatus {
        let index = cluster.view.heartbeats[0].0.groups[1].committed + 1;
        for ((heartbeat, _), index) in cluster.view.heartbeats.iter_mut().zip([index, index, index.saturating_sub(lag)])
        {
            heartbeat.groups[1].committed = index;
            heartbeat.groups[1].applied = index;
        }
        cluster.after(1)
    }

    #[test]
    fn a_member_is_behind_for_as_long_as_its_entries_are_old() {
        let mut cluster = WatchedCluster::healthy();
        for _ in 0..60 {
            assert_eq!(commit(&mut cluster, 4).health, Health::Ok);
        }

        for second in 0..60 {
            let status = commit(&mut cluster, 15);
            if second >= 10 {
                assert_eq!(status.problems, ["node n3 (id 3) is 15 entries behind in shard 1"]);
                assert_eq!(status.tolerance.unwrap().nodes, 0);
            }
        }

        commit(&mut cluster, 1);
        assert_eq!(commit(&mut cluster, 1).health, Health::Ok);
    }

    #[test]
    fn a_slow_node_that_lags_is_a_problem_within_seconds() {
        let mut cluster = WatchedCluster::healthy();
        cluster.report(&[3], slow(Resource::DiskWrites));
        assert_eq!(commit(&mut cluster, 4).health, Health::Ok);

        let status = commit(&mut cluster, 4);
        assert_eq!(status.problems, ["node n3 (id 3) is 4 entries behind in shard 1"]);
        assert!(!status.doing.iter().any(|line| line.contains("catching up")), "{:?}", status.doing);
    }
}
