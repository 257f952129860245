//! Keeps the queues of repair and of unreduced copies in step with a group's applied state.

use holdfast_wire::erasure::Seat;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::planted::PlantedBug;

use super::Custody;
use crate::group::RaftGroup;
use crate::index::Effects;

impl Custody {
    /// This node's seat according to the applied state.
    pub fn seat_in(&self, group: &RaftGroup) -> Option<Seat> {
        group.index().coding().seats.get(&self.member.id()).copied()
    }

    /// Takes over a state that did not come entry by entry, at a start or from a snapshot, and has it compared with the
    /// disk.
    pub fn adopt(&self, group: &RaftGroup) {
        if let Some((parent, _)) = group.index().lineage().parent {
            self.blobs.note_parent(group.id(), parent);
        }
        self.repair.seated(group.id(), self.seat_in(group));
        self.repair.rescan(group.id());
    }

    /// Updates the queues while the entry at `index` is being applied.
    pub fn applied(&self, id: GroupId, index: u64, effects: Effects) {
        if effects.seats {
            // The encoder prepares the blob store for coded writes.
            self.unreduced.work.notify_one();
        }
        self.unreduced.remove(id, &effects.released);
        self.unreduced.remove(id, &effects.uncoded);
        // A group that does not run yet is adopted when it does.
        if (effects.everything || effects.seats || !effects.coded.is_empty())
            && let Ok(group) = self.member.group(id)
        {
            if effects.everything {
                return self.adopt(&group);
            }
            self.queue_coded(&group, &effects.coded);
            if self.repair.seated(id, self.seat_in(&group))
                && !group.index().coding().coded.is_empty()
                && !PlantedBug::OldWord.is_planted()
            {
                self.repair.rescan(id);
            }
        }
        self.repair.applied(id, index, effects);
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
