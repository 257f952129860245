//! What a node keeps in memory for erasure coding.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_wire::erasure::{CodingWait, ShardStorage};
use holdfast_wire::id::GroupId;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::recode::backlog::CodingBacklog;
use crate::custody::unreduced::UnreducedCopies;
use crate::group::RaftGroup;

/// The state of erasure coding on one node.
#[derive(Default)]
pub struct CodingState {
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
    pub fn storage(&self, group: &RaftGroup, unreduced: &UnreducedCopies) -> Option<ShardStorage> {
        let (id, coding) = (group.id(), group.index().coding());
        let waiting = self.waits.lock().get(&id).copied().filter(|_| group.leads());
        (waiting.is_some() || !coding.seats.is_empty()).then(|| ShardStorage {
            group: id,
            coding: (*coding).clone(),
            unreduced_bytes: unreduced.bytes(id),
            waiting,
            caught_up: group.leads() && self.with_backlog(id, |backlog| backlog.is_done()) == Some(true),
        })
    }
}
