//! The invariants that are checked after every tick, named as in `docs/internals/invariants.md`. They are observed
//! externally, across all replicas and over time.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::heartbeat::{GroupStatus, RaftRole};
use holdfast_wire::id::{ClusterId, GroupId, NodeId};

use super::cluster::{Cluster, name};

#[derive(Clone, Copy, Debug, Default)]
struct Seen {
    term: u64,
    committed: u64,
    applied: u64,
    life: u64,
}

/// The history that the invariants are checked against.
#[derive(Default)]
pub struct InvariantChecker {
    /// The leaders of each term.
    leaders: BTreeSet<(GroupId, u64, NodeId)>,
    /// Leaders that started after a higher node had started in the same term, and their commit position at that time.
    late: BTreeMap<(GroupId, u64, NodeId), u64>,
    members: BTreeMap<(GroupId, usize), Seen>,
    /// The state hash at each observed position, and the node that reached it first.
    applied: BTreeMap<(GroupId, u64), (u64, usize)>,
    /// The id of the cluster that was bootstrapped first.
    cluster: Option<ClusterId>,
    /// The highest index of each group that is known to be committed.
    pub committed: BTreeMap<GroupId, u64>,
    /// The highest index of each group that was applied, and the machine that applied it first.
    pub furthest: BTreeMap<GroupId, (u64, usize)>,
    /// Groups that have left a running machine, and have not returned. Their logs may still be on its disk.
    pub left: BTreeSet<(GroupId, usize)>,
}

impl InvariantChecker {
    /// Resets the state of a wiped replica, whose data loss is not a violation.
    pub fn forget(&mut self, at: usize) {
        self.members.retain(|(_, member), _| *member != at);
    }

    /// Checks the current state of the cluster, and returns the first violation.
    pub fn check(&mut self, cluster: &Cluster) -> Result<(), String> {
        for (at, machine) in cluster.machines.iter().enumerate() {
            let node = machine.node.lock();
            let Some(node) = node.as_ref() else { continue };
            if let Some(id) = node.cluster_id()
                && *self.cluster.get_or_insert(id) != id
            {
                return Err(format!("one cluster: {} has bootstrapped or joined a second cluster", name(at)));
            }
            let statuses = node.statuses();
            if !statuses.is_empty() && node.id().is_some_and(|id| cluster.unpaired.get(&at) == Some(&id)) {
                return Err(format!("paired disks: {} runs its groups on disks that are damaged or wrong", name(at)));
            }
            // A group that has left a running node may return with an empty state.
            self.members.retain(|(group, member), seen| {
                let left =
                    *member == at && seen.life == machine.lives && statuses.iter().all(|status| status.group != *group);
                self.left.extend(left.then_some((*group, at)));
                !left
            });
            for status in statuses {
                let GroupStatus { group, term, committed, applied, last_log, .. } = status;
                let who = format!("group {group} on {}", name(at));
                self.election(&status, &who)?;
                self.left.remove(&(group, at));

                let now = Seen { term, committed, applied, life: machine.lives };
                let before = self.members.insert((group, at), now).unwrap_or_default();
                // Raft publishes no marks while it saves a vote, so an applied entry must show only in the next ones.
                let has_published = before.life == now.life && (term, committed) != (before.term, before.committed);
                if has_published && before.applied > committed || committed > last_log {
                    return Err(format!("order of marks: {who}: {before:?} → {now:?}, last {last_log}"));
                }
                if term < before.term {
                    return Err(format!("term goes back: {who}: {} → {term}", before.term));
                }
                // The commit and applied indexes only grow while a process runs. They may be lower after a restart.
                if before.life == now.life && (committed < before.committed || applied < before.applied) {
                    return Err(format!("marks go back: {who}: {before:?} → {now:?}"));
                }

                // State-machine safety, for the positions that are observed between ticks.
                if let Some((place, hash)) = node.applied_hash(group) {
                    let (known, by) = *self.applied.entry((group, place)).or_insert((hash, at));
                    if known != hash {
                        return Err(format!(
                            "state-machine safety: the state at index {place} of group {group} differs on {} and {}",
                            name(by),
                            name(at)
                        ));
                    }
                }
                let highest = self.committed.entry(group).or_default();
                *highest = committed.max(*highest);
                let furthest = self.furthest.entry(group).or_default();
                if applied > furthest.0 {
                    *furthest = (applied, at);
                }
            }
        }
        Ok(())
    }

    /// Election safety. Votes are ordered by term, then node ID, so a later leader in the same term has a higher ID,
    /// and its predecessor may act as leader for a while. A node that receives delayed votes may still become leader,
    /// but cannot commit anything, because a majority has since voted for the higher node.
    fn election(&mut self, status: &GroupStatus, who: &str) -> Result<(), String> {
        let (RaftRole::Leader, Some(own)) = (status.role, status.leader) else { return Ok(()) };
        let led = (status.group, status.term, own);
        if self.leaders.insert(led)
            && self.leaders.range(led..=(status.group, status.term, NodeId(u64::MAX))).nth(1).is_some()
        {
            self.late.insert(led, status.committed);
        }
        match self.late.get(&led) {
            Some(began) if status.committed > *began => Err(format!(
                "election safety: {who} commits up to {} in term {} although it began at {began}, after a higher node",
                status.committed, status.term
            )),
            _ => Ok(()),
        }
    }

    /// Leader completeness, checked while all nodes are healthy: each leader has every entry that was ever committed.
    pub fn complete(&self, cluster: &Cluster) -> Result<(), String> {
        for (at, GroupStatus { group, role, last_log, .. }) in cluster.members() {
            let highest = self.committed.get(&group).copied().unwrap_or(0);
            if role == RaftRole::Leader && last_log < highest {
                let leader = name(at);
                return Err(format!(
                    "leader completeness: {leader} leads group {group} with {last_log} entries of {highest} committed"
                ));
            }
        }
        Ok(())
    }
}
