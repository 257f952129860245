//! Work that is done for each group concurrently, so that a slow group does not delay the others.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use holdfast_cluster::worker::{Activity, Next, Throttle, Worker};
use holdfast_wire::id::GroupId;

use crate::group::RaftGroup;
use crate::member::Groups;

/// Background work on one group at a time. [`PerGroup`] turns it into a [`Worker`].
pub trait GroupWorker: Send + Sync + 'static {
    /// See [`Worker::NAME`].
    const NAME: &'static str;
    /// The time between two checks of a group.
    const INTERVAL: Duration;
    /// See [`Worker::throttle`].
    const THROTTLE: Option<Throttle> = None;

    /// Whether the group may need work. This is called for every group in every round, so it must only read memory.
    fn is_due(&self, group: &RaftGroup) -> bool;

    /// Works on a group. The next call for the same group starts only after this one has ended.
    fn work(&self, group: &Arc<RaftGroup>, activity: &Activity) -> impl Future<Output = ()> + Send;
}

/// Runs a [`GroupWorker`] on every group that is due.
pub struct PerGroup<W> {
    worker: Arc<W>,
    groups: Groups,
    busy: BTreeSet<GroupId>,
    running: FuturesUnordered<BoxFuture<'static, GroupId>>,
}

impl<W> PerGroup<W> {
    pub fn new(groups: Groups, worker: W) -> Self {
        Self { worker: Arc::new(worker), groups, busy: BTreeSet::new(), running: FuturesUnordered::new() }
    }
}

impl<W: GroupWorker> Worker for PerGroup<W> {
    const NAME: &'static str = W::NAME;
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        Some(W::INTERVAL)
    }

    fn throttle(&self) -> Option<Throttle> {
        W::THROTTLE
    }

    /// Only queues the work, which then runs during [`wait`](Self::wait).
    async fn work(&mut self, activity: &Activity) -> Next {
        for group in self.groups.all() {
            if self.busy.contains(&group.id()) || !self.worker.is_due(&group) {
                continue;
            }
            self.busy.insert(group.id());
            let (worker, activity) = (self.worker.clone(), activity.clone());
            self.running.push(Box::pin(async move {
                let _busy = activity.begin();
                worker.work(&group, &activity).await;
                group.id()
            }));
        }
        Next::Interval
    }

    async fn wait(&mut self) {
        while let Some(done) = self.running.next().await {
            self.busy.remove(&done);
        }
        std::future::pending().await
    }
}
