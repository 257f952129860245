//! The background job that takes a migration through its [stages](MigrationStage).

mod census;
pub mod notifications;
mod pass;
mod review;
pub mod settings;
pub mod source;

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use holdfast_cluster::router::RouteError;
use holdfast_cluster::worker::Worker;
use holdfast_gateway_store::migration::{MigratingBucket, MigrationError};
use holdfast_gateway_store::{LEASE, Stores};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Versioning;
use holdfast_wire::migration::{Migration, MigrationChange, MigrationStage};
use holdfast_wire::seam::{Clock, Seams};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use self::settings::MigrationStartError;
use crate::jobs::{Job, JobRunner, Lease};

/// How long a migration is announced: longer than any lease, even if clock rates differ by a fifth.
const ANNOUNCE_DURATION: Duration = LEASE.saturating_add(Duration::from_secs(1));

/// How long new writes are held back for those in flight.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A gateway's share in the cluster's migrations. Cheap to clone.
#[derive(Clone)]
pub struct MigrationJob {
    stores: Stores,
    clock: Arc<dyn Clock>,
    /// The length of a day in lifecycle rules.
    day_ms: u64,
    latest: Arc<Mutex<Vec<Migration>>>,
}

impl MigrationJob {
    pub fn new(stores: Stores, clock: Arc<dyn Clock>, day_ms: u64) -> Self {
        Self { stores, clock, day_ms, latest: Arc::default() }
    }

    /// The worker for the migrations that no other gateway holds.
    pub fn worker(self, seams: Seams) -> impl Worker {
        JobRunner::new(self, seams)
    }

    /// The migrations that had not ended at the last poll.
    pub fn active(&self) -> Vec<Migration> {
        self.latest.lock().clone()
    }
}

impl Job for MigrationJob {
    const KIND: &'static str = "migration";

    type Record = Migration;
    type Context = Arc<Bucket>;
    type Error = MigrationError;

    fn name(record: &Migration) -> String {
        record.name.to_string()
    }

    fn lease(record: &mut Migration) -> Lease<'_> {
        Lease { revision: &mut record.revision, worker: &mut record.worker, waiting: &mut record.waiting }
    }

    fn pending(&self) -> BoxFuture<'_, Result<Vec<Migration>, RouteError>> {
        Box::pin(async move {
            let all = self.stores.local.router.migrations(None).await?;
            // A finished migration keeps its cursor, because a cached record of its bucket may still show it as running.
            self.stores
                .migrations
                .cursors
                .lock()
                .extend(all.iter().map(|record| (record.origin.id, record.copied.clone())));
            *self.latest.lock() = all.iter().filter(|record| !record.origin.stage.has_ended()).cloned().collect();
            Ok(all.into_iter().filter(|record| !record.rests()).collect())
        })
    }

    fn save<'a>(
        &'a self,
        record: &'a Migration,
        saved: Option<&'a Migration>,
    ) -> BoxFuture<'a, Result<Arc<Bucket>, RouteError>> {
        Box::pin(async move {
            let (router, stage, next) = (&self.stores.local.router, record.origin.stage, Box::new(record.clone()));
            if saved.is_some_and(|saved| saved.origin.stage == stage) {
                return router.change_migration(MigrationChange::Progress(next)).await;
            }
            // No step of a stage begins before every shard knows the stage.
            let bucket = router.change_migration(MigrationChange::Save(next)).await?;
            tracing::info!(bucket = %record.name, stage = stage.as_str(), "a migration has entered or resumed a stage");
            Ok(bucket)
        })
    }

    fn step(&self, mut record: Migration, bucket: Arc<Bucket>) -> BoxFuture<'_, Result<Migration, MigrationError>> {
        Box::pin(async move {
            let migrating = Migrator(self.stores.migrating(bucket, record.origin.clone()));
            if migrating.is_finished() && settings::has_settings(&record) {
                migrating.copy_last_settings(&mut record, self.day_ms).await?;
            }
            migrating.step(record, self.clock.bounds().earliest_ms).await
        })
    }
}

/// The job's work on one bucket. The object layer has what requests to the bucket need too.
struct Migrator(MigratingBucket);

impl Deref for Migrator {
    type Target = MigratingBucket;

    fn deref(&self) -> &MigratingBucket {
        &self.0
    }
}

impl Migrator {
    /// Does one step, which may be repeated, and returns the updated record.
    async fn step(&self, mut record: Migration, now_ms: u64) -> Result<Migration, MigrationError> {
        match record.origin.stage {
            MigrationStage::Announced | MigrationStage::Draining => {
                if let Err(error) = self.begin(&mut record).await {
                    (record.origin.stage, record.refusal) = (MigrationStage::Aborted, Some(error.to_string()));
                }
            }
            MigrationStage::Opening => record.begin_pass(MigrationStage::Copying),
            // This is the way out if the source is permanently lost.
            MigrationStage::Finishing if record.accepted == ["*"] => record.origin.stage = MigrationStage::Finished,
            stage @ (MigrationStage::Copying | MigrationStage::Comparing | MigrationStage::Finishing) => {
                match (self.pass(&mut record).await?, stage, record.differences.count) {
                    (false, ..) => {}
                    (true, MigrationStage::Copying, _) => record.begin_pass(MigrationStage::Comparing),
                    (true, MigrationStage::Finishing, 0) => record.origin.stage = MigrationStage::Finished,
                    (true, ..) => record.origin.stage = MigrationStage::Compared,
                }
            }
            stage @ (MigrationStage::Reviewing | MigrationStage::Frozen) => {
                record.refusal = self.review(&mut record, now_ms).await?;
                record.origin.stage = match (&record.refusal, stage) {
                    (Some(_), _) => record.resume,
                    (None, MigrationStage::Reviewing) => MigrationStage::Frozen,
                    (None, _) => MigrationStage::Closing,
                };
            }
            MigrationStage::Closing => record.origin.stage = MigrationStage::Aborted,
            MigrationStage::Compared | MigrationStage::Finished | MigrationStage::Aborted => record.worker = None,
        }
        Ok(record)
    }

    async fn begin(&self, record: &mut Migration) -> Result<(), MigrationStartError> {
        let began = Instant::now();
        if record.origin.stage == MigrationStage::Announced {
            self.examine(record).await?;
            tokio::time::sleep_until(began + ANNOUNCE_DURATION).await;
            record.origin.stage = MigrationStage::Draining;
            return Ok(());
        }
        loop {
            let now = self.local.router.migrations(Some(record.bucket)).await.map_err(MigrationError::from)?;
            match now.first().ok_or(MigrationError::Stale)?.writes.len() {
                0 => break,
                writes if began.elapsed() > DRAIN_TIMEOUT => return Err(MigrationStartError::Writes(writes)),
                _ => sleep(DRAIN_POLL_INTERVAL).await,
            }
        }
        // Read the settings only now, because one of those writes may have changed them.
        record.settings = self.settings(record).await?;
        if record.settings.encryption.as_ref().is_some_and(|document| document.contains(">aws:kms<")) {
            pass::note_once(record, pass::KMS_PERMISSIONS, "for the bucket's default key");
        }
        record.notes.extend(self.copy_notifications().await?);
        record.origin.versioned = record.settings.versioning != Versioning::Off;
        record.origin.stage = MigrationStage::Opening;
        Ok(())
    }
}
