//! The table of the groups that run on this node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::error::CallError;
use holdfast_wire::id::GroupId;
use parking_lot::RwLock;
use tokio::time::{Instant, sleep};

use crate::group::RaftGroup;

/// How long a message waits for a shard that a split is about to create.
const CHILD_START_TIMEOUT: Duration = Duration::from_millis(200);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The running groups. Clones share the table.
#[derive(Clone, Default)]
pub struct Groups(Arc<RwLock<BTreeMap<GroupId, Arc<RaftGroup>>>>);

impl Groups {
    /// Returns a group, or [`CallError::NotHosted`].
    pub fn get(&self, group: GroupId) -> Result<Arc<RaftGroup>, CallError> {
        self.0.read().get(&group).cloned().ok_or(CallError::NotHosted)
    }

    /// Like [`get`](Self::get), but waits briefly for a shard that a split on this node is about to create.
    pub async fn get_soon(&self, group: GroupId) -> Result<Arc<RaftGroup>, CallError> {
        if let Ok(found) = self.get(group) {
            return Ok(found);
        }
        let until = Instant::now() + CHILD_START_TIMEOUT;
        let expected = |parent: &Arc<RaftGroup>| {
            let index = parent.index();
            index.planned().is_some_and(|split| split.child == group) || index.lineage().child == Some(group)
        };
        loop {
            let found = self.get(group);
            if found.is_ok() || Instant::now() >= until || !self.all().iter().any(expected) {
                return found;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// All groups in ascending order.
    pub fn all(&self) -> Vec<Arc<RaftGroup>> {
        self.0.read().values().cloned().collect()
    }

    pub fn count(&self) -> usize {
        self.0.read().len()
    }

    /// Adds a group, and calls `before_visible` before any reader can see it.
    pub fn insert(&self, group: Arc<RaftGroup>, before_visible: impl FnOnce()) {
        let mut groups = self.0.write();
        groups.insert(group.id(), group);
        before_visible();
    }

    /// Removes a group without stopping it.
    pub fn remove(&self, group: GroupId) {
        self.0.write().remove(&group);
    }

    /// Removes and returns all groups without stopping them.
    pub fn take_all(&self) -> Vec<Arc<RaftGroup>> {
        std::mem::take(&mut *self.0.write()).into_values().collect()
    }
}
