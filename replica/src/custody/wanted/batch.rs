//! The order in which queued blobs are fetched.

use std::collections::VecDeque;
use std::ops::Bound;

use holdfast_wire::id::BlobId;

use super::queue::WantedBlob;
use super::{Repair, RepairItem, RepairOutcome};

/// The maximum number of blobs per group in a batch.
pub(super) const BATCH: usize = 500;
/// While another coded shard is being refilled, a shard's old blobs get one turn in this many.
const WAITING_STRIDE: usize = 16;

impl Repair {
    /// The next blobs to try. Groups take turns, beginning with the one that has waited longest, so that the backlog of
    /// one does not hold up another.
    ///
    /// A coded shard has no spare fragment until it is whole. So its new and damaged blobs come first, and the first
    /// shard that can be refilled gets most of the turns for the others.
    pub fn batch(&self) -> VecDeque<RepairItem> {
        let groups = self.groups.lock();
        let (mut batch, mut stride) = (Vec::new(), 1);
        for (&group, queue) in groups.iter().filter(|(_, queue)| !queue.wanted.is_empty()) {
            let (wanted, (tried_at, cursor)) = (&queue.wanted, queue.last_tried.unzip());
            let cursor = cursor.unwrap_or_default();
            let rotated = || wanted.range((Bound::Excluded(cursor), Bound::Unbounded)).chain(wanted.range(..=cursor));
            let mut add = |turn: usize, (&blob, wanted): (&BlobId, &WantedBlob)| {
                let (corrupt, until, serial) = (wanted.lack.corrupt, wanted.until, wanted.serial);
                batch.push(((turn, tried_at), RepairItem { group, blob, corrupt, until, serial }));
            };
            if !queue.is_seated {
                rotated().take(BATCH).enumerate().for_each(|(turn, found)| add(turn, found));
                continue;
            }
            let urgent: Vec<_> = rotated().filter(|(_, wanted)| is_urgent(wanted)).take(BATCH / 2).collect();
            let rest: Vec<_> = rotated().filter(|(_, wanted)| !is_urgent(wanted)).take(BATCH / stride).collect();
            let first = urgent.len();
            let advances = rest.iter().any(|(_, wanted)| wanted.lack.last < RepairOutcome::Failed);
            urgent.into_iter().enumerate().for_each(|(turn, found)| add(turn, found));
            rest.into_iter().enumerate().for_each(|(turn, found)| add(first + turn * stride, found));
            if advances {
                stride = WAITING_STRIDE;
            }
        }
        drop(groups);
        batch.sort_by_key(|(turn, _)| *turn);
        batch.into_iter().map(|(_, item)| item).collect()
    }
}

fn is_urgent(WantedBlob { lack, .. }: &WantedBlob) -> bool {
    (lack.at > 0 || lack.corrupt) && lack.last < RepairOutcome::Failed
}
