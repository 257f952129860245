//! Keeps the queues of repair and of unreduced copies in step with a group's applied state.

use holdfast_wire::erasure::Seat;
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use holdfast_wire::planted::PlantedBug;

use super::{Custody, pending};
use crate::group::RaftGroup;
use crate::index::Effects;

impl Custody {
    /// This node's seat according to the applied state.
    pub fn seat_in(&self, group: &RaftGroup) -> Option<Seat> {
        group.index().coding().seats.get(&self.member.id()).copied()
    }

    /// Takes over a group that begins to run. It is not reported as whole before its stored queue has been loaded.
    pub fn adopt(&self, group: &RaftGroup) {
        self.repair.open(group.id());
        self.follow(group);
    }

    /// Drops the queues of a group that this node has left.
    pub fn forget(&self, group: GroupId) {
        self.repair.forget(group);
        self.unreduced.forget(group);
        self.verifications.forget(group);
    }

    /// Updates the queues while the entry at `index` is being applied.
    pub fn applied(&self, id: GroupId, index: u64, effects: &Effects) {
        self.unreduced.remove(id, &effects.released);
        self.unreduced.remove(id, &effects.uncoded);
        // A group that does not run yet finds these changes in its journal when it does.
        if (effects.everything || effects.seats || !effects.coded.is_empty())
            && let Ok(group) = self.member.group(id)
        {
            self.follow(&group);
            self.queue_coded(&group, &effects.coded);
            if effects.everything {
                pending::snapshot::installed(self, &group, index);
            } else if self.is_among(&effects.reseated) {
                self.repair.rescan(id);
            }
        }
        self.repair.applied(id, index, effects);
    }

    /// Whether this node is one of those that an entry has [reseated](Effects::reseated).
    pub(super) fn is_among(&self, reseated: &[NodeId]) -> bool {
        reseated.contains(&self.member.id()) && !PlantedBug::OldWord.is_planted()
    }

    /// Takes the shard's parent, this node's seat and the number of blobs from the applied state.
    fn follow(&self, group: &RaftGroup) {
        if let Some((parent, _)) = group.index().lineage().parent {
            self.blobs.note_parent(group.id(), parent);
        }
        self.repair.seated(group.id(), self.seat_in(group));
        let total = group.index().blob_totals().map_or(0, |totals| totals.blobs);
        self.repair.with(group.id(), |queue| queue.total = total);
    }

    fn queue_coded(&self, group: &RaftGroup, blobs: &[BlobId]) {
        let reader = group.index().reader();
        for &blob in blobs {
            // The length only orders the queue and sizes the report. The encoder reads the row again.
            let len = reader.blob_row(blob).ok().flatten().map_or(0, |row| row.len);
            self.unreduced.add(group.id(), blob, len);
        }
    }
}
