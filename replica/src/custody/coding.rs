//! What a node keeps in memory for erasure coding, and how applied entries update it.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_wire::erasure::{CodingWait, Seat, ShardStorage};
use holdfast_wire::heartbeat::Load;
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use holdfast_wire::planted::PlantedBug;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::Custody;
use super::backlog::CodingBacklog;
use super::unreduced::UnreducedCopies;
use crate::group::RaftGroup;
use crate::index::Effects;

/// While a disk is fuller than this many percent, coding takes no rests.
const CROWDED_PERCENT: u64 = 70;

/// The state of erasure coding on one node.
#[derive(Default)]
pub struct CodingState {
    pub unreduced: UnreducedCopies,
    switch: Mutex<Option<bool>>,
    /// For the shards that this node leads while the switch is on.
    backlogs: Mutex<BTreeMap<GroupId, CodingBacklog>>,
    waits: Mutex<BTreeMap<GroupId, CodingWait>>,
}

impl CodingState {
    /// The cluster's switch; `None` unless the root group has reported it lately.
    pub fn switch(&self) -> Option<bool> {
        *self.switch.lock()
    }

    pub fn set_switch(&self, enabled: Option<bool>) {
        *self.switch.lock() = enabled;
    }

    /// Starts collecting a shard's blobs for coding, unless that is under way.
    pub fn start_backlog(&self, group: GroupId, delay: Duration) {
        self.backlogs.lock().entry(group).or_insert_with(|| CodingBacklog::new(delay, Instant::now()));
    }

    /// Calls `work` with a shard's backlog, if it has one.
    pub fn with_backlog<T>(&self, group: GroupId, work: impl FnOnce(&mut CodingBacklog) -> T) -> Option<T> {
        self.backlogs.lock().get_mut(&group).map(work)
    }

    /// Records what keeps this node, as a shard's leader, from coding or decoding.
    pub fn set_wait(&self, group: GroupId, wait: Option<CodingWait>) {
        let mut waits = self.waits.lock();
        match wait {
            Some(wait) => waits.insert(group, wait),
            None => waits.remove(&group),
        };
    }

    pub fn stop_backlog(&self, group: GroupId) {
        self.backlogs.lock().remove(&group);
    }

    /// How this node stores a shard; `None` if the shard neither has seats nor waits for them.
    pub fn storage(&self, group: &RaftGroup) -> Option<ShardStorage> {
        let (id, coding) = (group.id(), group.index().coding());
        let waiting = self.waits.lock().get(&id).copied().filter(|_| group.leads());
        (waiting.is_some() || !coding.seats.is_empty()).then(|| ShardStorage {
            group: id,
            coding: (*coding).clone(),
            unreduced_bytes: self.unreduced.bytes(id),
            waiting,
            caught_up: group.leads() && self.with_backlog(id, |backlog| backlog.is_done()) == Some(true),
        })
    }
}

impl Custody {
    /// This node's seat according to the applied state.
    pub fn seat_in(&self, group: &RaftGroup) -> Option<Seat> {
        group.index().coding().seats.get(&self.member.id()).copied()
    }

    /// The load in the last heartbeat of a live node, which may be this one.
    pub fn load_of(&self, node: NodeId) -> Option<Load> {
        self.member.view().alive(node, Instant::now()).map(|heartbeat| heartbeat.load)
    }

    /// Whether a node's disk is so full that making room matters more than latency.
    pub fn is_crowded(&self, node: NodeId) -> bool {
        let used = |load: &Load| load.disk_total.saturating_sub(load.disk_free);
        self.load_of(node).is_some_and(|load| used(&load) > load.disk_total / 100 * CROWDED_PERCENT)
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
        if !effects.referenced.is_empty() {
            let queue = |backlog: &mut CodingBacklog| {
                let copied = effects.referenced.iter().filter(|blob| effects.arrived_coded != Some(**blob));
                copied.for_each(|blob| backlog.referenced(*blob, Instant::now()));
            };
            self.coding.with_backlog(id, queue);
        }
        if effects.seats {
            // The encoder prepares the blob store for coded writes.
            self.coding.unreduced.work.notify_one();
        }
        self.coding.unreduced.remove(id, &effects.released);
        self.coding.unreduced.remove(id, &effects.uncoded);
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
            self.coding.unreduced.add(group.id(), blob, len);
        }
    }
}
