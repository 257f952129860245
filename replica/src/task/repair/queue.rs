//! Loads, fills and saves the repair queue, beside the worker that empties it. A long fetch therefore delays none of that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::id::{Epoch, GroupId, NodeId};
use tokio::task::yield_now;
use tokio::time::Instant;

use crate::blob::BlobStore;
use crate::custody::Custody;
use crate::custody::pending::{self, PendingError, spot_check};
use crate::group::RaftGroup;

const INTERVAL: Duration = Duration::from_secs(1);
/// The least time between two saves.
const SAVE_GAP: Duration = Duration::from_millis(500);
/// How often a long comparison syncs the index, which an idle node otherwise does only when it stops.
const PERSIST_INTERVAL: Duration = Duration::from_secs(600);
/// The time between two samples of a running node's files.
const PATROL_INTERVAL: Duration = Duration::from_secs(10);

/// Keeps the repair queues of all groups in step with their indexes.
pub struct RepairQueueKeeper {
    custody: Arc<Custody>,
    /// The sample sizes of the groups that ran at the start and have not had their spot check; `None` before that.
    samples: Option<BTreeMap<GroupId, u64>>,
    /// The group that took the last step of a comparison.
    turn: GroupId,
    /// The live peers, also removed ones, and each group's version in the shard map, in the last round.
    live: Vec<NodeId>,
    epochs: BTreeMap<GroupId, Epoch>,
    saved: Instant,
    persisted: Instant,
    /// The number of blobs that were compared since `persisted`.
    compared: u64,
    patrolled: Instant,
    patrol: spot_check::Patrol,
}

impl Worker for RepairQueueKeeper {
    const NAME: &'static str = "repair-queue";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        Some(INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let mut groups = self.custody.member.groups();
        let limit = self.custody.repair.limits.spot_check;
        self.samples.get_or_insert_with(|| spot_check::sample_sizes(&groups, limit));
        if self.saved.elapsed() >= SAVE_GAP {
            self.save(&groups, activity).await;
        }
        self.expire_verdicts(&groups);
        if self.patrolled.elapsed() >= PATROL_INTERVAL {
            if let Err(error) = spot_check::patrol(&self.custody, &mut self.patrol).await {
                activity.failed(error);
            }
            self.patrolled = Instant::now();
        }
        for group in &groups {
            if let Err(error) = self.fill(group).await {
                report(activity, group.id(), &error);
            }
        }
        let served = groups.partition_point(|group| group.id() <= self.turn);
        groups.rotate_left(served);
        for group in &groups {
            match pending::compare(&self.custody, group).await {
                Ok(Some(compared)) => {
                    let (id, left) = (group.id(), self.custody.repair.missing(group.id()));
                    activity.progress(format!("group {id}: comparing the index with the disk, {left} blobs left"));
                    (self.turn, self.compared) = (id, self.compared + compared);
                    yield_now().await;
                    return Next::Now;
                }
                Ok(None) => {}
                Err(error) => report(activity, group.id(), &error),
            }
        }
        Next::Interval
    }

    async fn wait(&mut self) {
        self.custody.repair.room.notified().await;
    }
}

impl RepairQueueKeeper {
    pub fn new(custody: Arc<Custody>) -> Self {
        let now = Instant::now();
        Self {
            custody,
            samples: None,
            turn: GroupId::ROOT,
            live: Vec::new(),
            epochs: BTreeMap::new(),
            saved: now,
            persisted: now,
            compared: 0,
            patrolled: now,
            patrol: spot_check::Patrol::default(),
        }
    }

    /// A parked blob is not tried again for a long time, so its verdict has to end with the facts that it rests on.
    fn expire_verdicts(&mut self, groups: &[Arc<RaftGroup>]) {
        let (member, layout) = (&self.custody.member, self.custody.member.layout());
        let live = member.peers().known().into_iter().filter(|node| member.peer(*node).is_some()).collect();
        let is_same = std::mem::replace(&mut self.live, live) == self.live;
        let before = std::mem::take(&mut self.epochs);
        for id in groups.iter().map(|group| group.id()) {
            self.epochs.extend(layout.map.group(id).map(|place| (id, place.epoch)));
            if !is_same || before.get(&id) != self.epochs.get(&id) {
                self.custody.repair.expire_verdicts(id);
            }
        }
    }

    async fn fill(&mut self, group: &Arc<RaftGroup>) -> Result<(), PendingError> {
        let (custody, samples) = (&*self.custody, self.samples.get_or_insert_default());
        if custody.repair.is_loading(group.id()) {
            pending::load(custody, group, samples.get(&group.id()).copied().unwrap_or(0)).await?;
            samples.remove(&group.id());
        }
        spot_check::review_suspects(custody, group).await?;
        spot_check::judge(custody, group).await?;
        pending::reload(custody, group)
    }

    async fn save(&mut self, groups: &[Arc<RaftGroup>], activity: &Activity) {
        for (group, error) in pending::save(&self.custody).await {
            report(activity, group, &error);
        }
        self.saved = Instant::now();
        // A comparison that fits in the window is cheaper to repeat than to sync.
        if self.compared > self.custody.repair.limits.window as u64
            && (self.persisted.elapsed() >= PERSIST_INTERVAL
                || groups.iter().all(|it| it.index().comparison().is_none()))
            && let Some(group) = groups.first()
        {
            if let Err(error) = group.persist_index().await {
                report(activity, group.id(), &error.into());
            }
            (self.persisted, self.compared) = (Instant::now(), 0);
        }
    }
}

fn report(activity: &Activity, group: GroupId, error: &PendingError) {
    if !matches!(error, PendingError::Left) {
        tracing::warn!(%group, %error, "failed to update the repair queue; will retry");
        activity.failed_in(group, error);
    }
}

/// Makes the file names that earlier processes have left durable, once. No blob stops being pending before that, and the
/// first upload of fragments would have to wait for it.
pub struct NameSync(pub BlobStore);

impl Worker for NameSync {
    const NAME: &'static str = "name-sync";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        None
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let Err(error) = self.0.sync_earlier_names().await else { return Next::Stop };
        activity.failed(error);
        Next::After(INTERVAL)
    }
}
