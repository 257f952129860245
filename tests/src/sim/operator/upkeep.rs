//! Jobs that split shards, make backups and switch erasure coding. Any may fail under faults, as long as it says so.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast::{backup_simulation, plan};
use holdfast_replica::file::SimulatedFiles;
use holdfast_replica::node::RestoreConfig;
use holdfast_wire::id::GroupId;
use holdfast_wire::split::SplitRequest;
use tokio::time::sleep;

use super::JobContext;
use crate::rng::Rng;
use crate::sim::cluster::ClusterAccess;
use crate::sim::handle::text;
use crate::sim::plan::{Kind, Setting};

/// How many splits [`Kind::Surge`] requests at once.
const SURGE_SPLITS: usize = 3;
/// Each backup costs the CPU time of a restore.
const BACKUPS_MAX: u64 = 2;

/// A backup that has reported success.
pub struct Backup {
    pub restore: RestoreConfig,
    /// The true times between which it was taken, in Unix milliseconds.
    pub span_ms: Range<u64>,
    /// The number of objects that the archive had at its start.
    pub archived: usize,
}

#[derive(Default)]
pub struct Backups {
    /// Their location, in which they share their blobs.
    files: Option<Arc<SimulatedFiles>>,
    /// The number of backups that are under way or have succeeded.
    begun: u64,
    pub succeeded: Vec<Backup>,
}

impl JobContext {
    /// Requests one split after the other, or several at once.
    pub(super) async fn keep_splitting(&self, mut rng: Rng) {
        sleep(Duration::from_millis(rng.below(self.handle.plan[Setting::SplitMs].min(4000)))).await;
        while !self.is_ending() {
            let position = rng.next_u64() as usize;
            let shards = self.with_cluster(move |site| shards_to_split(site, position)).await;
            join_all(shards.iter().map(|shard| self.split(*shard))).await;

            if let count @ 2.. = self.with_cluster(|site| site.cluster.splits_under_way()).await {
                self.note(format!("{count} splits are under way at once"));
            }
            self.rest(self.handle.plan[Setting::SplitMs] + rng.below(200)).await;
        }
    }

    /// `holdfast cluster split`.
    pub(super) async fn split(&self, shard: GroupId) {
        match plan::split(&self.admin, SplitRequest { shard, dry_run: false }).await {
            Ok(split) => self.note(format!("split shard {shard}: shard {} is to begin", split.new)),
            Err(error) => self.handle.journal.note(format!("operator: split shard {shard}: {error}")),
        }
    }

    /// A backup that faults may interrupt.
    pub(super) async fn try_backup(&self) {
        if self.backups.lock().begun >= BACKUPS_MAX {
            return;
        }

        self.backups.lock().begun += 1;
        if self.back_up().await.is_err() {
            self.backups.lock().begun -= 1;
        }
    }

    /// `holdfast backup create`.
    pub(super) async fn back_up(&self) -> Result<(), String> {
        let new_location = || Arc::new(SimulatedFiles::new(self.handle.plan.seed));
        let files = self.backups.lock().files.get_or_insert_with(new_location).clone();
        self.note("backup: begins".to_owned());
        let seams = &self.handle.admin.seams;
        let began_ms = self.handle.now_ms();
        let archived = self.archive.acknowledged();

        let arguments = (self.admin.clone(), files.clone(), seams.clone());
        let create = move || backup_simulation::create(arguments.0, arguments.1, arguments.2);
        let task = self.with_cluster(move |site| site.cluster.clients.spawn_local(create())).await;
        self.handle.journal.wait("backup", "it has not ended");
        let outcome = task.await.expect("the clients' host is never killed");
        self.conclude("backup", &format!("{outcome:?}"));

        let created = outcome.map_err(text)?;
        if created.missing_objects > 0 {
            return Err(format!("it lacks {} objects", created.missing_objects));
        }

        let restore = backup_simulation::restore_config(&created.name, files, seams);
        self.backups.lock().succeeded.push(Backup { restore, span_ms: began_ms..self.handle.now_ms(), archived });
        Ok(())
    }

    /// `holdfast cluster erasure off`, and later `on`, which is refused if the cluster has shrunk in between.
    pub(super) async fn toggle_erasure(&self, mut rng: Rng) -> Result<(), String> {
        if self.handle.plan.has(Kind::Erasure) {
            self.switch(false).await?;
            self.rest(rng.below(4000)).await;
            let _ = self.switch(true).await;
        }
        Ok(())
    }
}

/// None while a split is under way. `position` selects among equals.
fn shards_to_split(site: &ClusterAccess<'_>, position: usize) -> Vec<GroupId> {
    let plan = &site.cluster.plan;
    let sizes = site.cluster.shards();
    let mut shards: Vec<GroupId> = sizes.keys().rev().copied().collect();
    if site.cluster.split_step().is_some() || shards.is_empty() || shards.len() as u64 >= plan[Setting::ShardsMax] {
        return Vec::new();
    }

    if plan.has(Kind::Directory) {
        shards.sort_by_key(|shard| std::cmp::Reverse(sizes[shard].1));
    } else if !plan.has(Kind::Cascade) {
        shards.rotate_left(position % sizes.len());
    }
    shards.truncate(if plan.has(Kind::Surge) { SURGE_SPLITS } else { 1 });
    shards
}
