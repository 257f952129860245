//! Sends the parts of a heartbeat that grow with the cluster as changes from the previous heartbeat of the stream.
//!
//! A stream starts from empty lists and loses no record, so its listener always has the whole heartbeat. Nothing is
//! remembered across a reconnect.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::heartbeat::{AppliedHash, DurableMark, GroupStatus, Heartbeat, Layout, NodeInfo};
use crate::id::{Epoch, GroupId, NodeId};
use crate::placement::{GroupPlacement, ShardMap};
use crate::shared_list::{ListChanges, SharedList};

/// What the listener of a stream has received so far. Both ends keep it.
#[derive(Default)]
pub(super) struct Baseline {
    groups: SharedList<GroupStatus>,
    hashes: SharedList<AppliedHash>,
    durable: SharedList<DurableMark>,
    quiescent: SharedList<GroupId>,
    layout: Arc<Layout>,
}

/// A field is `None` if nothing has changed.
#[derive(Serialize, Deserialize)]
pub(super) struct HeartbeatChanges {
    groups: Option<ListChanges<GroupStatus>>,
    hashes: Option<ListChanges<AppliedHash>>,
    durable: Option<ListChanges<DurableMark>>,
    quiescent: Option<ListChanges<GroupId>>,
    layout: Option<LayoutChanges>,
}

#[derive(Serialize, Deserialize)]
struct LayoutChanges {
    version: u64,
    nodes: ListChanges<NodeInfo>,
    draining: Vec<NodeId>,
    epoch: Epoch,
    groups: ListChanges<GroupPlacement>,
    copies: u8,
}

impl Baseline {
    /// Moves the lists and the layout out of `heartbeat`, and returns how they have changed.
    pub fn advance(&mut self, heartbeat: &mut Heartbeat) -> HeartbeatChanges {
        let earlier = std::mem::replace(&mut self.layout, std::mem::take(&mut heartbeat.layout));
        let is_same = Arc::ptr_eq(&earlier, &self.layout) || earlier == self.layout;
        HeartbeatChanges {
            groups: advance(&mut self.groups, &mut heartbeat.groups),
            hashes: advance(&mut self.hashes, &mut heartbeat.hashes),
            durable: advance(&mut self.durable, &mut heartbeat.durable),
            quiescent: advance(&mut self.quiescent, &mut heartbeat.quiescent),
            layout: (!is_same).then(|| LayoutChanges::between(&earlier, &self.layout)),
        }
    }

    /// The inverse of [`advance`](Self::advance). Returns `None` if the changes do not fit, which ends the stream.
    pub fn complete(&mut self, heartbeat: Heartbeat, changes: HeartbeatChanges) -> Option<Heartbeat> {
        if let Some(changes) = changes.layout {
            changes.apply(Arc::make_mut(&mut self.layout))?;
        }
        Some(Heartbeat {
            groups: complete(&mut self.groups, changes.groups)?,
            hashes: complete(&mut self.hashes, changes.hashes)?,
            durable: complete(&mut self.durable, changes.durable)?,
            quiescent: complete(&mut self.quiescent, changes.quiescent)?,
            layout: self.layout.clone(),
            ..heartbeat
        })
    }
}

fn advance<T: Clone + PartialEq>(sent: &mut SharedList<T>, list: &mut SharedList<T>) -> Option<ListChanges<T>> {
    let earlier = std::mem::replace(sent, std::mem::take(list));
    (earlier != *sent).then(|| ListChanges::between(&earlier[..], &sent[..]))
}

fn complete<T: Clone + PartialEq>(list: &mut SharedList<T>, changes: Option<ListChanges<T>>) -> Option<SharedList<T>> {
    if let Some(changes) = changes {
        changes.apply(list)?;
    }
    Some(list.clone())
}

impl LayoutChanges {
    fn between(old: &Layout, new: &Layout) -> Self {
        let Layout { version, nodes, draining, map: ShardMap { epoch, groups }, copies } = new;
        Self {
            version: *version,
            nodes: ListChanges::between(&old.nodes, nodes),
            draining: draining.clone(),
            epoch: *epoch,
            groups: ListChanges::between(&old.map.groups, groups),
            copies: *copies,
        }
    }

    fn apply(self, layout: &mut Layout) -> Option<()> {
        (layout.version, layout.draining, layout.copies) = (self.version, self.draining, self.copies);
        layout.map.epoch = self.epoch;
        self.nodes.apply(&mut layout.nodes)?;
        self.groups.apply(&mut layout.map.groups)
    }
}
