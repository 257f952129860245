//! Checks the state that would survive a power cut on all machines. The check runs on copies of the disks, and only
//! periodically, because it costs as much as starting a node.
//!
//! - *durable quorum*: every entry known to be committed is on the disks of a majority of its group's voters;
//! - *log matching*: two logs that have an entry from the same leader at the same index are identical up to it;
//! - *what is durable stays*: a committed entry that was on a disk is still there at every later check.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use holdfast_replica::file::{Files, PowerCut, SimulatedFiles};
use holdfast_replica::position::Position;
use holdfast_replica::verify::{LogMarks, marks};
use holdfast_wire::id::{GroupId, NodeId};

use super::cluster::{Cluster, name};
use super::custody::{Custody, Shard};
use super::host::paused_runtime;

/// The state seen by earlier checks.
#[derive(Default)]
pub struct Durable {
    /// The highest committed index that was seen on each machine's disk.
    held: BTreeMap<(GroupId, usize), u64>,
    /// Where the logs on lost disks end.
    lost: BTreeMap<NodeId, BTreeMap<GroupId, u64>>,
}

impl Durable {
    /// Resets the state of a machine whose disk was replaced.
    pub fn forget(&mut self, at: usize) {
        self.held.retain(|(_, machine), _| *machine != at);
        self.lost.clear();
    }

    /// Records that a group has left a machine. It may return with an empty log before the next check.
    pub fn forget_member(&mut self, member: (GroupId, usize)) {
        self.held.remove(&member);
    }

    /// Checks `cluster`, given the positions known to be `committed`. `custody` provides the voters.
    pub fn look(
        &mut self,
        cluster: &Cluster,
        committed: &BTreeMap<GroupId, u64>,
        custody: &Custody,
    ) -> Result<(), String> {
        let mut lasts: BTreeMap<(GroupId, usize), u64> = BTreeMap::new();
        let mut logs: BTreeMap<GroupId, Vec<(usize, LogMarks)>> = BTreeMap::new();
        // The log of a node with the wrong disks counts as it was before, among the lost ones.
        for (at, machine) in cluster.machines.iter().enumerate().filter(|(at, _)| !cluster.unpaired.contains_key(at)) {
            let Some(found) = log_of(&machine.disk) else { continue };
            for log in found.map_err(|error| format!("failed to read the durable state of {}: {error}", name(at)))? {
                lasts.insert((log.group, at), log.last);
                logs.entry(log.group).or_default().push((at, log));
            }
        }
        for (group, logs) in &logs {
            for (number, (at, one)) in logs.iter().enumerate() {
                for (other, two) in &logs[number + 1..] {
                    matching(&one.entries, &two.entries).map_err(|place| {
                        let (at, other) = (name(*at), name(*other));
                        format!("log matching: group {group} on {at} and {other} differs at {place} but agrees later")
                    })?;
                }
            }
        }
        // A group that has left a machine has no log there.
        self.held.retain(|member, _| lasts.contains_key(member));
        for (group, logs) in &logs {
            self.stays(*group, logs, committed.get(group).copied().unwrap_or(0))?;
        }
        self.lost.retain(|id, _| cluster.lost.contains_key(id));
        for (id, disk) in &cluster.lost {
            self.lost.entry(*id).or_insert_with(|| {
                let found = log_of(disk).and_then(Result::ok).unwrap_or_default();
                found.into_iter().map(|marks| (marks.group, marks.last)).collect()
            });
        }
        for (group, Shard { applied, voters, born, .. }) in &custody.groups {
            let holds = |group: GroupId, voter: &NodeId| {
                let at = cluster.machine_of(*voter);
                let lost = self.lost.get(voter).and_then(|lasts| lasts.get(&group));
                at.and_then(|at| lasts.get(&(group, at))).or(lost).is_some_and(|last| last >= applied)
            };
            // A shard's initial state is stored wherever the entry that split it off is.
            let parent = born.filter(|(_, at)| at == applied).map(|(parent, _)| parent);
            // Once a joint membership is committed the leader may append the final one, which needs the new voters
            // alone.
            let Some(voters) = voters.last() else { continue };
            let holders = voters.iter().filter(|id| holds(*group, id) || parent.is_some_and(|of| holds(of, id)));
            let count = holders.count();
            if count <= voters.len() / 2 {
                return Err(format!(
                    "durable quorum: entry {applied} of group {group} is committed, and on {count} of {} disks: {lasts:?}",
                    voters.len()
                ));
            }
        }
        Ok(())
    }

    fn stays(&mut self, group: GroupId, logs: &[(usize, LogMarks)], committed: u64) -> Result<(), String> {
        let newest = logs.iter().map(|(_, log)| log.leader).max();
        for (at, LogMarks { last, leader, .. }) in logs {
            if let Some(held) = self.held.remove(&(group, *at)).filter(|held| last < held) {
                return Err(format!(
                    "what is durable stays: group {group} on {} had committed entries up to {held}, and ends at {last}",
                    name(*at)
                ));
            }
            // A partitioned leader has uncommitted entries at indexes where others have committed different ones. Only
            // logs that end with the newest leader's entries are sure to hold the committed entries.
            if Some(*leader) == newest {
                self.held.insert((group, *at), committed.min(*last));
            }
        }
        Ok(())
    }
}

/// Checks that two logs are identical up to their last common entry from the same leader. Otherwise returns the index
/// at which they differ. Each entry is its position and a hash of its content.
fn matching(one: &[(Position, u64)], two: &[(Position, u64)]) -> Result<(), u64> {
    let (Some((first, _)), Some((other, _))) = (one.first(), two.first()) else { return Ok(()) };
    let begin = first.index.max(other.index);
    let one = one.get((begin - first.index) as usize..).unwrap_or_default();
    let two = two.get((begin - other.index) as usize..).unwrap_or_default();
    let pairs = one.iter().zip(two);
    let common = pairs.clone().rposition(|(one, two)| one.0 == two.0).map_or(0, |last| last + 1);
    match pairs.take(common).find(|(one, two)| one != two) {
        Some((differing, _)) => Err(differing.0.index),
        None => Ok(()),
    }
}

/// The log that a power cut would leave on a disk. `None` while there is none.
pub(super) fn log_of(disk: &SimulatedFiles) -> Option<Result<Vec<LogMarks>, String>> {
    let (data, disk) = (Path::new("/data"), disk.fork());
    disk.set_capacity(1 << 40);
    disk.power_cut(PowerCut::Clean);
    disk.read_dir(&data.join("log")).ok()?;
    Some(paused_runtime().block_on(marks(Arc::new(disk), data)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(first: u64, entries: &[(u64, u64)]) -> Vec<(Position, u64)> {
        let at = |(number, (term, hash)): (usize, &(u64, u64))| {
            (Position { term: *term, node: NodeId(1), index: first + number as u64 }, *hash)
        };
        entries.iter().enumerate().map(at).collect()
    }

    #[test]
    fn logs_that_agree_at_a_place_are_the_same_up_to_there() {
        let one = log(5, &[(1, 10), (1, 11), (2, 12), (2, 13)]);
        assert_eq!(matching(&one, &one), Ok(()));
        assert_eq!(matching(&one, &log(5, &[(1, 10), (1, 11), (1, 99)])), Ok(()), "a tail that is another leader's");
        assert_eq!(matching(&one, &log(7, &[(2, 12)])), Ok(()), "one is purged further");
        assert_eq!(matching(&one, &log(9, &[(3, 1)])), Ok(()), "nothing in common");
        assert_eq!(matching(&one, &log(5, &[(1, 10), (1, 99), (2, 12)])), Err(6), "another content");
        assert_eq!(matching(&log(4, &[(1, 9), (1, 10), (2, 11), (2, 12)]), &one), Err(6), "another leader before it");
        assert_eq!(matching(&[], &one), Ok(()));
    }
}
