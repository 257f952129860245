//! Finds and deletes files for which a shard's index has no row: those of uploads that were never committed, and the
//! parent's links to blobs that a split has moved to another shard.
//!
//! Each shard is [searched](search) once a day and after a split. The search reads only directories, gives way to
//! clients, and resumes after a restart from the file `orphans` in the data directory.

mod search;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Next, Throttle, Worker};
use holdfast_wire::id::GroupId;
use holdfast_wire::seam::Clock;
use tokio::task::yield_now;
use tokio::time::Instant;

use self::search::{OrphanSearch, SearchProgress};
use super::gc::GcStats;
use super::hold::BackupHolds;
use crate::blob::WorkClass;
use crate::custody::Custody;
use crate::file::{self, Files, Lane};
use crate::group::RaftGroup;
use crate::member::NodeHealth;

/// While a node has this many suspects, only the shards that have none are searched further.
const SUSPECTS_MAX: usize = 50_000;
/// The interval while the disk is nearly full, so that a split is noticed before its new shard has moved away.
const INTERVAL_WHEN_FULL: Duration = Duration::from_secs(2);
/// The least time between two checkpoints.
const SAVE_GAP: Duration = Duration::from_secs(60);
/// The first byte of the checkpoint file. A postcard record follows.
const VERSION: u8 = 1;

type Checkpoint = BTreeMap<GroupId, SearchProgress>;

/// The settings of the search. [`NodeConfig`](crate::node::NodeConfig) describes them.
pub struct OrphanSettings {
    /// The node's own wall clock, with which files are timestamped.
    pub clock: Arc<dyn Clock>,
    /// The time between two checks whether anything is due.
    pub interval: Duration,
    pub search_every: Duration,
    pub grace: Duration,
    pub upload_max: Duration,
}

/// The worker that searches for orphans.
pub struct OrphanCollector {
    pub custody: Arc<Custody>,
    pub health: Arc<NodeHealth>,
    pub holds: Arc<BackupHolds>,
    pub stats: Arc<GcStats>,
    pub files: Arc<dyn Files>,
    /// Reads and writes the checkpoint file.
    pub lane: Lane,
    /// The checkpoint file.
    pub path: PathBuf,
    pub settings: OrphanSettings,
    pub state: OrphanState,
}

/// What the worker remembers between rounds.
#[derive(Default)]
pub struct OrphanState {
    searches: BTreeMap<GroupId, OrphanSearch>,
    /// The contents of the checkpoint file, once it has been read.
    saved: Option<Checkpoint>,
    saved_at: Option<Instant>,
}

impl Worker for OrphanCollector {
    const NAME: &'static str = "orphans";

    fn interval(&self) -> Option<Duration> {
        Some(self.settings.interval)
    }

    fn throttle(&self) -> Option<Throttle> {
        WorkClass::Maintenance.throttle()
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let member = self.custody.member.clone();
        if self.holds.is_active() && !self.custody.blobs.is_full() || !member.knows_the_time() {
            return Next::Interval;
        }
        if self.state.saved.is_none() {
            self.state.saved = Some(self.load().await.unwrap_or_default());
        }
        self.state.searches.retain(|group, _| member.group(*group).is_ok());
        let mut suspects: usize = self.state.searches.values().map(OrphanSearch::suspects).sum();
        let is_urgent = self.health.is_disk_full() && INTERVAL_WHEN_FULL < self.settings.interval;
        let mut next = if is_urgent { Next::After(INTERVAL_WHEN_FULL) } else { Next::Interval };
        let class = if self.health.is_disk_full() { WorkClass::Repair } else { WorkClass::Maintenance };
        for group in member.groups() {
            match class.scope(self.step(&group, &mut suspects)).await {
                Ok(true) => {
                    activity.progress(format!("group {}: searching; {suspects} suspects in all", group.id()));
                    yield_now().await;
                    next = Next::Now;
                }
                Ok(false) => {}
                Err(error) => {
                    tracing::warn!(group = %group.id(), error, "failed to remove orphaned blobs; will retry");
                    activity.failed_in(group.id(), error);
                    self.state.searches.entry(group.id()).and_modify(|search| search.rest(self.settings.interval));
                }
            }
        }
        self.save(activity).await;
        next
    }
}

impl OrphanCollector {
    /// Takes a step in one shard, and updates the node's number of `suspects`. Returns whether there was anything to do.
    async fn step(&mut self, group: &RaftGroup, suspects: &mut usize) -> Result<bool, String> {
        let (custody, settings, OrphanState { searches, saved, .. }) =
            (&*self.custody, &self.settings, &mut self.state);
        let saved = saved.as_ref().and_then(|saved| saved.get(&group.id())).copied();
        let search = searches.entry(group.id()).or_insert_with(|| OrphanSearch::new(saved, settings));
        search.schedule(group, settings);
        if search.is_resting() {
            return Ok(false);
        }
        let before = search.suspects();
        let listed = (*suspects < SUSPECTS_MAX || before == 0) && search.list(custody, group, settings).await?;
        let deleted = search.delete(custody, group, self.health.is_disk_full()).await?;
        self.stats.count_orphans(deleted.unwrap_or(0));
        *suspects = *suspects + search.suspects() - before;
        Ok(listed || deleted.is_some())
    }

    /// `None` if the file is missing or damaged, which only postpones or repeats a search.
    async fn load(&self) -> Option<Checkpoint> {
        let (files, path) = (self.files.clone(), self.path.clone());
        let bytes = self.lane.run(move || file::read(&*files, &path)).await.ok()??;
        postcard::from_bytes(bytes.strip_prefix(&[VERSION])?).ok()
    }

    async fn save(&mut self, activity: &Activity) {
        if self.state.saved_at.is_some_and(|at| at.elapsed() < SAVE_GAP) {
            return;
        }
        let checkpoint: Checkpoint =
            self.state.searches.iter().map(|(id, search)| (*id, search.checkpoint())).collect();
        if self.state.saved.as_ref() == Some(&checkpoint) {
            return;
        }
        self.state.saved_at = Some(Instant::now());
        let bytes = postcard::serialize_with_flavor(&checkpoint, vec![VERSION]).expect("a vector takes any record");
        let (files, path) = (self.files.clone(), self.path.clone());
        match self.lane.run(move || file::replace(&*files, &path, &bytes)).await {
            Ok(()) => self.state.saved = Some(checkpoint),
            Err(error) => {
                tracing::warn!(%error, "failed to save the checkpoint of the search for orphans; will retry");
                activity.failed(format_args!("failed to save the checkpoint: {error}"));
            }
        }
    }
}
