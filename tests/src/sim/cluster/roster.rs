//! The budget for damage, which faults and jobs share. It permits whatever leaves every acknowledged object recoverable,
//! by the true contents of the disks.

use std::collections::BTreeSet;

use holdfast_wire::erasure::CodeWidth;
use holdfast_wire::id::{BlobId, GroupId, NodeId};

use super::{Cluster, RunState};
use crate::sim::coding::BLOCK;
use crate::sim::coding::file::SimBlobFile;
use crate::sim::custody::Custody;

/// What faults and jobs have reserved.
#[derive(Default)]
pub struct Roster {
    /// Machines that a job or a fault has claimed. No job touches them.
    pub claimed: BTreeSet<usize>,
    /// Whether a node runs without its volume, and has not been replaced.
    pub swapping: bool,
    /// Whether no fault may begin: an empty node could not tell that a cluster exists if the members fell silent, or a
    /// job is aiming faults of its own.
    pub needs_calm: bool,
    /// Until this time, a fault lasts that tolerates no other.
    pub exclusive_until_ms: u64,
}

impl Roster {
    /// Keeps jobs and other losses away from a machine that lacks its volume, or lets them go on.
    pub fn reserve(&mut self, at: usize, is_reserved: bool) {
        self.swapping = is_reserved;
        self.claimed.retain(|other| *other != at);
        self.claimed.extend(is_reserved.then_some(at));
    }
}

/// The state that a fault or a job may read and change between two ticks.
pub struct ClusterAccess<'a> {
    pub cluster: &'a mut Cluster,
    pub custody: &'a Custody,
    /// Whether no fault is active.
    pub calm: bool,
}

impl ClusterAccess<'_> {
    /// Returns the nodes that have joined and are not claimed.
    pub fn staying(&self) -> Vec<(usize, NodeId)> {
        let free = self.cluster.enabled_machines().filter(|at| !self.cluster.roster.claimed.contains(at));
        free.filter_map(|at| Some((at, self.cluster.machines[at].id?))).collect()
    }

    /// Machines that are not retired.
    pub fn size(&self) -> usize {
        self.cluster.machines.iter().filter(|machine| machine.run_state != RunState::Retired).count()
    }

    pub fn needs_calm(&self) -> bool {
        self.cluster.roster.needs_calm || self.cluster.now_ms() < self.cluster.roster.exclusive_until_ms
    }

    /// Whether a disk is missing that groups may still count on.
    pub fn lacks_a_disk(&self) -> bool {
        let Cluster { roster, lost, machines, .. } = &*self.cluster;
        let awaits_identity = |at: usize| machines[at].id.is_none() && machines[at].lives > 1;
        roster.swapping
            || self.custody.voter_sets().flatten().any(|voter| lost.contains_key(voter))
            || self.cluster.enabled_machines().any(awaits_identity)
    }

    /// Whether every group and every blob survives the loss of the disk of machine `at`.
    pub fn is_expendable(&self, at: usize) -> bool {
        let staying = self.staying();
        staying.len() > 2
            && staying.iter().any(|(other, _)| *other == at)
            && self.custody.voter_sets().all(|voters| voters.len() > 2)
            && !self.lacks_a_disk()
            && !self.has_last_files(at)
    }

    /// Whether a damaged blob needs its file on machine `at`.
    pub fn has_last_files(&self, at: usize) -> bool {
        self.custody.blobs().filter(|(_, blob, _)| self.cluster.decayed.contains(blob)).any(|(group, blob, _)| {
            let others = self.intact_voters(group, blob).into_iter().filter(|other| *other != at);
            others.count() < self.files_needed(group, blob)
        })
    }

    /// The number of intact files that a blob needs, now or once it is coded.
    pub fn files_needed(&self, group: GroupId, blob: BlobId) -> usize {
        let shard = &self.custody.groups[&group];
        let row = shard.blobs[&blob];
        let codes = shard.voters.iter().filter_map(|voters| CodeWidth::for_voters(voters.len()));
        let next = codes.max().filter(|_| self.cluster.erasure && row.len > BLOCK as u64);
        usize::from(row.k.max(next.unwrap_or(row.k)).0.max(1))
    }

    /// The machines that are in every set of a shard's voters, and whose files of a blob are all intact and durable.
    pub fn intact_voters(&self, group: GroupId, blob: BlobId) -> Vec<usize> {
        let shard = &self.custody.groups[&group];
        let has_share = |node: NodeId| {
            let seat = shard.coding.seats.get(&node).copied();
            shard.voters.iter().all(|voters| voters.contains(&node))
                && !self.cluster.lost.contains_key(&node)
                && SimBlobFile::on(self.cluster, node, group, blob)
                    .is_some_and(|file| file.form.fits(shard.blobs[&blob].k, seat))
        };
        let is_intact = |at: &usize| {
            let machine = &self.cluster.machines[*at];
            let is_damaged = SimBlobFile::paths(group, blob).any(|path| machine.disk.is_damaged(&path));
            machine.id.is_some_and(has_share) && !is_damaged
        };
        (0..self.cluster.machines.len()).filter(is_intact).collect()
    }
}
