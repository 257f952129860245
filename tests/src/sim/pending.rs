//! Checks the invariant *nothing forgotten* on every running member: each referenced blob whose right file would not
//! survive a power cut is pending in the member's index, and a member that reports itself whole has every file.
//!
//! An index loses only a suffix of its batches, so every state that a restart can find is one that was current here.

use std::collections::BTreeMap;

use holdfast_replica::blob::BlobForm;
use holdfast_replica::index::BlobRow;
use holdfast_wire::erasure::FragmentKind;
use holdfast_wire::heartbeat::GroupStatus;
use holdfast_wire::id::{BlobId, GroupId};

use super::cluster::{Cluster, name};
use super::coding::file::SimBlobFile;
use super::custody::Custody;

/// The interval between two checks, in milliseconds.
const INTERVAL_MS: u64 = 97;

#[derive(Default)]
pub struct PendingChecker {
    due_ms: u64,
    /// For each machine, its current process and how far each group had got when that started. Files may follow entries
    /// up to there that the index has lost, so a member is checked only once it has applied them again.
    horizons: BTreeMap<usize, (u64, BTreeMap<GroupId, u64>)>,
}

impl PendingChecker {
    /// Call it after every tick. `spacing` multiplies the interval.
    pub fn check(&mut self, cluster: &Cluster, custody: &Custody, spacing: u64) -> Result<(), String> {
        for (at, machine) in cluster.machines.iter().enumerate() {
            if self.horizons.get(&at).is_none_or(|(life, _)| *life != machine.lives) {
                let applied = custody.groups.iter().map(|(group, shard)| (*group, shard.applied));
                // A new disk has no files that could be ahead.
                let has_files = machine.id.is_some() || !cluster.blob_files(at).is_empty();
                self.horizons.insert(at, (machine.lives, applied.filter(|_| has_files).collect()));
            }
        }
        if cluster.now_ms() < self.due_ms {
            return Ok(());
        }
        self.due_ms = cluster.now_ms() + INTERVAL_MS * spacing;
        for (at, status) in cluster.members() {
            let GroupStatus { group, applied, .. } = status;
            let horizon = self.horizons[&at].1.get(&group).copied().unwrap_or(0);
            check_member(cluster, at, &status, horizon)
                .map_err(|why| format!("nothing forgotten: in group {group} at entry {applied}, {} {why}", name(at)))?;
        }
        Ok(())
    }
}

fn check_member(cluster: &Cluster, at: usize, status: &GroupStatus, horizon: u64) -> Result<(), String> {
    let (machine, group) = (&cluster.machines[at], status.group);
    let (id, seat, settled, reported) = {
        let node = machine.node.lock();
        let Some((node, id)) = node.as_ref().zip(machine.id) else { return Ok(()) };
        let Some((applied, _)) = node.applied_hash(group).filter(|(applied, _)| *applied >= horizon) else {
            return Ok(());
        };
        let unreadable = |error| format!("cannot read its index: {error}");
        let reported =
            if status.whole_to >= applied { node.named_blobs(group).map_err(unreadable)? } else { Vec::new() };
        let seat = node.coding_of(group).and_then(|coding| coding.seats.get(&id).copied());
        (id, seat, node.settled_blobs(group).map_err(unreadable)?, reported)
    };
    let is_undamaged = |(blob, _): &(BlobId, BlobRow)| !cluster.decayed.contains(blob);
    for (blob, BlobRow { k, len, .. }) in settled.into_iter().filter(is_undamaged) {
        let found = SimBlobFile::on(cluster, id, group, blob).filter(|file| file.len == len).map(|file| file.form);
        let fragment = seat.map(|seat| BlobForm::Fragment(FragmentKind { k, seat }));
        if found.is_none() || found != Some(BlobForm::Copy) && found != fragment {
            return Err(format!("has {found:?} of blob {blob} with k = {} and {seat:?}, which is not pending", k.0));
        }
    }
    match reported.into_iter().filter(is_undamaged).find(|(blob, _)| !machine.has_file(group, *blob)) {
        Some((blob, _)) => Err(format!("reports that it is whole, but has no file of blob {blob}")),
        None => Ok(()),
    }
}
