//! The blobs that this node's indexes reference and that are not known to be on its disk.
//!
//! Memory holds a window of each group's [`queue`]. The rest is [`parked`] in the index, or lies ahead of a comparison's
//! cursor. [`window`] decides what moves between the two, and [`pending`](super::pending) moves it. A report adds up the
//! [`shortfall`] of all three, so it costs the same however many blobs are missing.

mod batch;
mod parked;
mod queue;
mod shortfall;
#[cfg(test)]
mod tests;
mod window;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_wire::erasure::Seat;
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::Instant;

pub use self::queue::GroupQueue;
pub use self::shortfall::Lack;
pub use self::window::SavePlan;
use crate::index::Effects;
use crate::protocol::{BlobQuery, CustodyReport};

/// The bounds on the work and the memory of repair. Only tests change them.
#[derive(Clone, Copy, Debug)]
pub struct RepairLimits {
    /// The number of a group's older missing blobs that are in memory at once. At least 4.
    pub window: usize,
    /// The number of blobs, over all groups, whose names a start looks up. With 0, a running node takes no samples either.
    pub spot_check: u64,
}

impl Default for RepairLimits {
    fn default() -> Self {
        Self { window: 512, spot_check: 1000 }
    }
}

/// The queue of blobs to fetch.
#[derive(Default)]
pub struct Repair {
    groups: Mutex<BTreeMap<GroupId, GroupQueue>>,
    pub limits: RepairLimits,
    /// Notified when there are blobs to fetch.
    pub work: Notify,
    /// Notified when a group's window can be filled.
    pub room: Notify,
    pub fetched: AtomicU64,
}

/// One item of a batch.
#[derive(Clone, Copy)]
pub struct RepairItem {
    pub group: GroupId,
    pub blob: BlobId,
    pub corrupt: bool,
    /// It is not fetched before this.
    pub until: Instant,
    serial: u64,
}

/// The outcome of an attempt to get a blob. It is stored in the backlog, so the order is fixed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RepairOutcome {
    /// This node has its intact share, or nothing references the blob any more.
    Settled,
    /// It was not fetched, because its upload may still arrive, its file is being written, or a seat is still to come.
    Expected,
    /// It could not be fetched.
    Failed,
    /// The responding nodes have neither an intact copy nor enough fragments, but a node that is down may have.
    Unreachable,
    /// Every node of the cluster has responded, and there is neither an intact copy nor enough fragments.
    Lost,
}

impl Repair {
    pub fn new(limits: RepairLimits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// Calls `work` with a group's queue, under the lock of all queues.
    pub(super) fn with<T>(&self, group: GroupId, work: impl FnOnce(&mut GroupQueue) -> T) -> T {
        work(self.groups.lock().entry(group).or_insert_with(|| GroupQueue::new(self.limits.window)))
    }

    /// The number of a group's blobs that are not known to be on the disk. It is at least 1 while that is being checked.
    pub fn missing(&self, group: GroupId) -> u64 {
        self.with(group, |queue| queue.missing())
    }

    /// Reports which blobs this node has of a group that has applied its log up to `applied`.
    pub fn report(&self, group: GroupId, applied: u64) -> CustodyReport {
        self.with(group, |queue| queue.report(group, applied))
    }

    /// Whether a group's stored queue has yet to be read.
    pub fn is_loading(&self, group: GroupId) -> bool {
        self.with(group, |queue| queue.is_loading())
    }

    /// The groups that are being compared because files have vanished, each with the number of its unchecked blobs.
    pub fn doubted(&self) -> Vec<(GroupId, u64)> {
        let groups = self.groups.lock();
        groups
            .iter()
            .filter(|(_, queue)| queue.is_doubted())
            .map(|(group, queue)| (*group, queue.unchecked()))
            .collect()
    }

    /// Up to `limit` of the blobs in a group's window whose last attempt had this outcome.
    pub fn with_outcome(&self, group: GroupId, outcome: RepairOutcome, limit: usize) -> BTreeSet<BlobId> {
        self.with(group, |queue| {
            let found = queue.wanted.iter().filter(|(_, wanted)| wanted.lack.last == outcome);
            found.map(|(blob, _)| *blob).take(limit).collect()
        })
    }

    /// The nodes that the last survey of a blob has found dispensable.
    pub fn dispensable(&self, BlobQuery { group, blob }: BlobQuery) -> BTreeSet<NodeId> {
        self.with(group, |queue| queue.wanted.get(&blob).map(|it| it.lack.dispensable.clone()).unwrap_or_default())
    }

    pub fn surveyed(&self, BlobQuery { group, blob }: BlobQuery, dispensable: BTreeSet<NodeId>, read_time: Duration) {
        self.with(group, |queue| {
            if let Some(wanted) = queue.wanted.get_mut(&blob) {
                (wanted.lack.dispensable, wanted.read_time) = (dispensable, read_time);
            }
        });
    }

    /// The sum of [`missing`](Self::missing) over all groups.
    pub fn queued(&self) -> u64 {
        self.groups.lock().values().map(GroupQueue::missing).sum()
    }

    /// The number of blobs fetched since the node started.
    pub fn fetched(&self) -> u64 {
        self.fetched.load(Ordering::Relaxed)
    }

    /// Starts over with a group that begins to run. It is not whole until its stored queue has been loaded.
    pub fn open(&self, group: GroupId) {
        self.with(group, GroupQueue::open);
        self.room.notify_one();
    }

    /// Empties the queue of a group that this node has left.
    pub fn forget(&self, group: GroupId) {
        self.with(group, GroupQueue::clear);
    }

    /// Updates the queue while the entry at `index` is being applied.
    pub fn applied(&self, group: GroupId, index: u64, effects: &Effects) {
        self.with(group, |queue| queue.applied(index, effects));
        if !effects.referenced.is_empty() || !effects.uncoded.is_empty() {
            self.work.notify_one();
        }
    }

    /// Starts a comparison of the whole group with the disk, from the beginning.
    pub fn rescan(&self, group: GroupId) {
        self.with(group, GroupQueue::restart_comparison);
        self.room.notify_one();
    }

    /// Treats a group's parked blobs as if nothing were known about them, if any was found unreadable.
    pub fn expire_verdicts(&self, group: GroupId) {
        self.with(group, |queue| queue.parked.expire_verdicts());
    }

    /// Records this node's seat in a group.
    pub fn seated(&self, group: GroupId, seat: Option<Seat>) {
        self.with(group, |queue| queue.is_seated = seat.is_some());
    }

    /// Queues a blob that was found missing.
    pub fn want(&self, group: GroupId, blob: BlobId) {
        self.with(group, |queue| _ = queue.want(blob));
        self.work.notify_one();
    }

    /// Queues a blob that failed verification.
    pub fn corrupted(&self, group: GroupId, blob: BlobId) {
        self.with(group, |queue| {
            // An attempt that is under way looks only at the footer, and must not settle the blob.
            if !queue.want(blob).lack.corrupt {
                queue.renew(blob, Lack::UNKNOWN).lack.corrupt = true;
            }
        });
    }

    /// Records an attempt.
    pub fn tried(&self, item: RepairItem, outcome: RepairOutcome) {
        let has_room = self.with(item.group, |queue| {
            queue.tried(item, outcome);
            queue.is_running_dry()
        });
        if has_room && outcome == RepairOutcome::Settled {
            self.room.notify_one();
        }
    }
}
