//! The state that starting and leaving groups share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_wire::id::GroupId;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::custody::Custody;
use crate::erasure::Erasure;
use crate::group::RaftGroup;
use crate::index::engine::Engine;
use crate::index::{BucketPool, Effects, Index};
use crate::log::Log;
use crate::member::{Member, NodeHealth};
use crate::node::stamp::IdentityStamp;

/// The storage and the tasks of the groups on this node.
pub struct HostedGroups {
    pub member: Arc<Member>,
    pub custody: Arc<Custody>,
    pub health: Arc<NodeHealth>,
    pub log: Log,
    pub engine: Arc<dyn Engine>,
    pub stamp: Arc<IdentityStamp>,
    pub bucket_pool: BucketPool,
    /// Held while a group is started or left.
    pub changing: tokio::sync::Mutex<LeavingGroups>,
    /// The shards that were split off on this node and are about to start.
    pub split_off: Mutex<BTreeMap<GroupId, Index>>,
    /// Notified when a shard is added to `split_off`.
    pub split_applied: Notify,
    /// Notified when the root group has applied a new layout.
    pub layout_applied: Arc<Notify>,
    /// Cancels the tasks of each running group.
    pub group_tasks: Mutex<BTreeMap<GroupId, CancellationToken>>,
    pub stop: CancellationToken,
    erasure: Arc<Erasure>,
    tasks: TaskTracker,
}

/// The groups that this node is leaving.
#[derive(Default)]
pub struct LeavingGroups {
    /// The groups whose remaining rows and blobs are being deleted. They cannot start again until that has finished.
    pub swept: BTreeSet<GroupId>,
}

impl HostedGroups {
    pub fn new(
        erasure: Arc<Erasure>,
        health: Arc<NodeHealth>,
        log: Log,
        engine: Arc<dyn Engine>,
        stamp: Arc<IdentityStamp>,
        tasks: TaskTracker,
        stop: CancellationToken,
    ) -> Self {
        Self {
            member: erasure.custody.member.clone(),
            custody: erasure.custody.clone(),
            health,
            log,
            engine,
            stamp,
            bucket_pool: BucketPool::default(),
            changing: tokio::sync::Mutex::default(),
            split_off: Mutex::default(),
            split_applied: Notify::new(),
            layout_applied: Arc::default(),
            group_tasks: Mutex::default(),
            stop,
            erasure,
            tasks,
        }
    }

    /// Runs a one-time task until it ends or `token` is cancelled.
    pub fn spawn(&self, token: &CancellationToken, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(token.clone().run_until_cancelled_owned(task));
    }

    /// Whether this replica still runs, and no other has replaced it. That cannot change while `changing` is held.
    pub fn is_running(&self, replica: &Arc<RaftGroup>) -> bool {
        self.member.group(replica.id()).is_ok_and(|running| Arc::ptr_eq(&running, replica))
    }

    /// Stops a group and its tasks, and keeps its stored state.
    pub async fn stop_group(&self, group: &RaftGroup) {
        if let Some(token) = self.group_tasks.lock().remove(&group.id()) {
            token.cancel();
        }
        self.member.running().remove(group.id());
        group.stop().await;
        self.custody.forget(group.id());
        // The group may have started from the engine just before its parent queued it.
        self.split_off.lock().remove(&group.id());
    }

    /// Opens the indexes of the log's groups, which uses the time in which a restarted node must stay silent. An index
    /// that fails to open is left to the start of its group. So is an empty one, because its parent may still fill it
    /// by replaying a split.
    pub fn open_indexes(&self) -> BTreeMap<GroupId, Index> {
        let opened = self.log.groups().into_iter().filter_map(|group| Index::open(self.engine.clone(), group).ok());
        let opened = opened.inspect(|index| index.share_buckets(&self.bucket_pool));
        opened.filter(|index| index.applied().position.is_some()).map(|index| (index.group(), index)).collect()
    }

    /// Handles what the entry at `index` has changed outside the group's index.
    pub fn on_effects(&self, group: GroupId, index: u64, effects: Effects) {
        if effects.layout {
            if let Ok(root) = self.member.group(GroupId::ROOT) {
                self.member.adopt_layout(&root.index().layout());
            }
            self.layout_applied.notify_one();
        }
        if effects.born.is_some()
            && let Ok(parent) = self.member.group(group)
        {
            self.queue_child(&parent);
        }
        for blob in effects.referenced.iter().chain(&effects.released) {
            self.custody.blobs.unpin(group, *blob);
        }
        self.erasure.applied(group, &effects);
        self.custody.applied(group, index, &effects);
    }
}
