//! Fetches the blobs that an index references and this node lacks, or holds corrupt, from other nodes.
//!
//! [`Repair`](crate::custody::wanted::Repair) is the queue, which the worker in [`queue`] fills. [`item`] gets one blob,
//! and this worker schedules the fetches.

mod item;
pub mod queue;
pub mod rebuild;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use holdfast_cluster::worker::{Activity, Next, Throttle, Worker};
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::blob::WorkClass;
use crate::blob::refill_batch::{MOST_FILES, RefillBatch};
use crate::custody::Custody;
use crate::custody::wanted::{RepairItem, RepairOutcome};

/// There is one concurrent fetch for each node that can supply the blobs, within these limits.
const FETCHES_MIN: usize = 4;
const FETCHES_MAX: usize = 12;
/// The interval between checks whether an upload has arrived. It applies only while one is expected.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The delay before failed fetches are retried.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// A batch starts no more fetches after this time, so that newly queued blobs get their turn.
const BATCH_TIME: Duration = Duration::from_secs(1);

/// Works through the repair queue. Fetches go on from one batch to the next, so a slow one leaves no slot idle.
pub struct RepairWorker {
    custody: Arc<Custody>,
    running: FuturesUnordered<BoxFuture<'static, (RepairItem, RepairOutcome)>>,
    /// Counts those of `running` that are still fetching, and gathers the files of the others.
    refill: Arc<RefillBatch>,
    /// The blobs in `running`.
    busy: Vec<(GroupId, BlobId)>,
    /// The worst outcome in this round, which determines the pause before the next.
    worst: RepairOutcome,
}

impl Worker for RepairWorker {
    const NAME: &'static str = "repair";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        None
    }

    fn throttle(&self) -> Option<Throttle> {
        WorkClass::Rebalancing.throttle()
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let custody = self.custody.clone();
        for (group, blob) in custody.blobs.damaged() {
            custody.repair.corrupted(group, blob);
        }
        let mut batch = custody.repair.batch();
        if batch.is_empty() && self.running.is_empty() {
            return Next::Interval;
        }
        activity.progress(format!("{} queued", custody.repair.queued()));
        batch.retain(|item| !self.busy.contains(&(item.group, item.blob)));
        let groups: BTreeSet<GroupId> = batch.iter().map(|item| item.group).collect();
        let fetches = concurrent_fetches(&custody, &groups);
        let spare: BTreeSet<GroupId> = groups.into_iter().filter(|group| is_spare(&custody, *group)).collect();
        let mut repairs = batch.iter().filter(|item| !spare.contains(&item.group)).count();
        self.refill.set_backlog(repairs);

        let end = Instant::now() + BATCH_TIME;
        self.worst = RepairOutcome::Settled;
        while !batch.is_empty() {
            if Instant::now() >= end {
                return Next::Now;
            }
            let may_start = |item: &RepairItem| {
                !spare.contains(&item.group) || self.busy.iter().all(|(group, _)| *group != item.group)
            };
            let has_room = self.refill.fetching() < fetches && self.running.len() < MOST_FILES;
            let next = has_room.then(|| batch.iter().position(may_start)).flatten();
            match next.and_then(|at| batch.remove(at)) {
                Some(item) if spare.contains(&item.group) => self.start(item, WorkClass::Rebalancing),
                Some(item) => {
                    repairs -= 1;
                    self.refill.set_backlog(repairs);
                    self.start(item, WorkClass::Repair);
                }
                None => drop(timeout_at(end, self.make_room(activity)).await),
            }
        }
        let _ = timeout(POLL_INTERVAL, self.finish_all(activity)).await;
        match self.worst {
            RepairOutcome::Settled => {}
            RepairOutcome::Expected => self.pause(sleep(POLL_INTERVAL), activity).await,
            RepairOutcome::Failed | RepairOutcome::Unreachable | RepairOutcome::Lost => {
                self.pause(timeout(RETRY_DELAY, custody.repair.work.notified()), activity).await
            }
        }
        Next::Now
    }

    /// Work that arrives between a round and this wait is not missed, because `notify_one` stores a permit.
    async fn wait(&mut self) {
        tokio::select! {
            () = self.custody.repair.work.notified() => {}
            () = self.custody.blobs.damage_found() => {}
        }
    }
}

impl RepairWorker {
    pub fn new(custody: Arc<Custody>) -> Self {
        Self {
            custody,
            running: FuturesUnordered::new(),
            refill: Arc::default(),
            busy: Vec::new(),
            worst: RepairOutcome::Settled,
        }
    }

    fn start(&mut self, item: RepairItem, class: WorkClass) {
        let custody = self.custody.clone();
        // A rebalanced shard fetches one blob at a time, so it could not fill a batch.
        let slot = if class == WorkClass::Repair { self.refill.slot() } else { self.refill.unbatched_slot() };
        self.busy.push((item.group, item.blob));
        let fetch = async move { (item, item::get(&custody, item, class).await) };
        self.running.push(Box::pin(slot.scope(fetch)));
    }

    /// Waits until a fetch has ended, or has all its bytes.
    async fn make_room(&mut self, activity: &Activity) {
        let refill = self.refill.clone();
        tokio::select! {
            biased;
            () = self.finish_one(activity) => {}
            () = refill.slot_freed() => {}
        }
    }

    async fn finish_one(&mut self, activity: &Activity) {
        let Some((item, outcome)) = self.running.next().await else { return };
        let RepairItem { group, blob, .. } = item;
        self.busy.retain(|busy| *busy != (group, blob));
        self.custody.repair.tried(item, outcome);
        self.worst = self.worst.max(outcome);
        match outcome {
            RepairOutcome::Failed => activity.failed_in(group, format_args!("failed to fetch blob {blob}")),
            RepairOutcome::Unreachable => activity.failed_in(group, format_args!("no responding node has blob {blob}")),
            RepairOutcome::Lost => activity.failed_in(group, format_args!("no node has blob {blob}")),
            RepairOutcome::Settled | RepairOutcome::Expected => {}
        }
    }

    async fn finish_all(&mut self, activity: &Activity) {
        while !self.running.is_empty() {
            self.finish_one(activity).await;
        }
    }

    /// Waits for `pause` while the running fetches go on.
    async fn pause(&mut self, pause: impl Future, activity: &Activity) {
        let fetching = async {
            self.finish_all(activity).await;
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            () = fetching => {}
            _ = pause => {}
        }
    }
}

/// A disk reads about one file at a time, so only more sources make more fetches worthwhile.
fn concurrent_fetches(custody: &Custody, groups: &BTreeSet<GroupId>) -> usize {
    let mut sources: BTreeSet<NodeId> = groups.iter().flat_map(|group| custody.member.peers_in(*group)).collect();
    sources.retain(|node| custody.member.peer(*node).is_some());
    sources.len().clamp(FETCHES_MIN, FETCHES_MAX)
}

/// Whether this node is a learner that nothing waits for: the group has all its copies without it, and none of them is
/// on a node that is being drained. Client requests take priority then.
fn is_spare(custody: &Custody, group: GroupId) -> bool {
    let Ok(group) = custody.member.group(group) else { return false };
    let (voters, layout) = (group.status().voters, custody.member.layout());
    let is_open =
        |voter: &NodeId| layout.nodes.iter().any(|node| node.id == *voter) && !layout.draining.contains(voter);
    let stays = |voter: &&NodeId| custody.member.peer(**voter).is_some() && is_open(voter);
    // A shard that has not yet grown to the replication factor lacks no copy.
    let wanted = layout.map.group(group.id()).map_or(usize::from(layout.copies), |place| place.voters.len());
    !voters.contains(&custody.member.id()) && voters.iter().filter(stays).count() >= wanted
}
