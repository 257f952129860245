//! Takes moves through their stages. Every gateway looks for work; a move belongs to the one that saved its record last, and each save
//! replaces exactly the revision before. So whoever was taken for dead, or overruled by an operator, learns it at its next save.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::BoxFuture;
use holdfast_cluster::router::RouteError;
use holdfast_wire::configuration::Versioning;
use holdfast_wire::moving::{Migration, MigrationChange, MigrationStage};
use holdfast_wire::seam::Seams;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::settings::MigrationStartError;
use super::switch::LEASE;
use super::{MigratingBucket, MigrationError};
use crate::s3::S3Service;

/// Between looks for work, and between tries of a step.
const INTERVAL: Duration = Duration::from_secs(1);
/// A worker saves at least so often.
const HEARTBEAT: Duration = Duration::from_secs(2);
/// One that has not for so long is replaced.
const DEAD_AFTER: Duration = Duration::from_secs(10);
/// How long a move is announced: longer than any lease, by clocks that run a fifth apart.
const ANNOUNCE_DURATION: Duration = LEASE.saturating_add(Duration::from_secs(1));
/// How long new writes are held up for those under way.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Between looks at those.
const DRAIN_INTERVAL: Duration = Duration::from_millis(50);

impl S3Service {
    /// Works on the moves that nobody else works on, until it is dropped.
    pub fn move_buckets(self, seams: Seams) -> BoxFuture<'static, ()> {
        Box::pin(self.look_for_work(seams))
    }

    async fn look_for_work(self, seams: Seams) {
        let mut working = JoinSet::new();
        // Since when each revision of each move has been seen.
        let mut seen = BTreeMap::new();
        loop {
            sleep(INTERVAL).await;
            while working.try_join_next().is_some() {}
            let Ok(moves) = self.router.moves(None).await else {
                // Root is down, or of a release that knows no moves.
                sleep(DEAD_AFTER).await;
                continue;
            };
            // One that has just finished keeps its cursor: the cached record of its bucket may still call it moving.
            self.moves.cursors.lock().extend(moves.iter().map(|record| (record.origin.id, record.copied.clone())));
            let before = std::mem::take(&mut seen);
            for record in moves.into_iter().filter(|record| !record.rests()) {
                let revision = (record.bucket, record.revision);
                let since = before.get(&revision).copied().unwrap_or_else(Instant::now);
                seen.insert(revision, since);
                if record.worker.is_none() || since.elapsed() > DEAD_AFTER {
                    let (bucket, work) = (record.name.clone(), self.clone().work(record, seams.clone()));
                    working.spawn(seams.turns.light(async move {
                        if let Err(error) = work.await {
                            tracing::debug!(%bucket, %error, "a move is left to another worker");
                        }
                    }));
                }
            }
        }
    }

    async fn work(self, mut record: Migration, seams: Seams) -> Result<(), RouteError> {
        record.worker = Some(self.random.next_u64());
        // No step of a stage begins before every shard knows the stage.
        let mut told = None;
        loop {
            let stage = record.origin.stage;
            let change = if told == Some(stage) { MigrationChange::Progress } else { MigrationChange::Save };
            let bucket = self.router.change_move(change(next_revision(&mut record))).await?;
            if told.replace(stage) != Some(stage) {
                tracing::info!(bucket = %record.name, stage = stage.as_str(), "a move goes on");
            }
            if record.worker.is_none() {
                return Ok(());
            }
            let moving = MigratingBucket { s3: self.clone(), bucket, origin: record.origin.clone() };
            let mut step = Box::pin(moving.step(record.clone(), seams.clock.unix_millis()));
            let stepped = loop {
                match timeout(HEARTBEAT, &mut step).await {
                    Ok(stepped) => break stepped,
                    Err(_) => self.router.change_move(MigrationChange::Progress(next_revision(&mut record))).await?,
                };
            };
            match stepped {
                Ok(next) => record = Migration { revision: record.revision, waiting: None, ..next },
                Err(setback) => {
                    record.waiting = Some(setback.to_string());
                    sleep(INTERVAL).await;
                }
            }
        }
    }
}

fn next_revision(record: &mut Migration) -> Box<Migration> {
    record.revision += 1;
    Box::new(record.clone())
}

impl MigratingBucket {
    /// The record after one step, which may be repeated.
    async fn step(&self, mut record: Migration, now_ms: u64) -> Result<Migration, MigrationError> {
        match record.origin.stage {
            MigrationStage::Announced | MigrationStage::Draining => {
                if let Err(obstacle) = self.begin(&mut record).await {
                    (record.origin.stage, record.refusal) = (MigrationStage::Aborted, Some(obstacle.to_string()));
                }
            }
            MigrationStage::Opening => record.begin_pass(MigrationStage::Copying),
            // The way out when the other store is lost for good.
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
            record.notes = self.examine().await?;
            tokio::time::sleep_until(began + ANNOUNCE_DURATION).await;
            record.origin.stage = MigrationStage::Draining;
            return Ok(());
        }
        loop {
            let now = self.s3.router.moves(Some(record.bucket)).await.map_err(MigrationError::from)?;
            match now.first().ok_or(MigrationError::Stale)?.writes.len() {
                0 => break,
                writes if began.elapsed() > DRAIN_TIMEOUT => return Err(MigrationStartError::Writes(writes)),
                _ => sleep(DRAIN_INTERVAL).await,
            }
        }
        // Only now: one of those writes may have changed them.
        record.settings = self.settings().await?;
        record.origin.versioned = record.settings.versioning != Versioning::Off;
        record.origin.stage = MigrationStage::Opening;
        Ok(())
    }
}
