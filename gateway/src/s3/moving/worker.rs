//! Takes moves through their stages. Every gateway looks for work; a move belongs to the one that saved its record last, and each save
//! replaces exactly the revision before. So whoever was taken for dead, or overruled by an operator, learns it at its next save.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::BoxFuture;
use holdfast_cluster::router::RouteError;
use holdfast_wire::configuration::Versioning;
use holdfast_wire::moving::{Move, MoveChange, Stage};
use holdfast_wire::seam::Seams;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::settings::Obstacle;
use super::switch::LEASE;
use super::{Moving, Setback};
use crate::s3::S3Service;

/// Between looks for work, and between tries of a step.
const EVERY: Duration = Duration::from_secs(1);
/// A worker saves at least so often.
const HEARTBEAT: Duration = Duration::from_secs(2);
/// One that has not for so long is replaced.
const DEAD_AFTER: Duration = Duration::from_secs(10);
/// How long a move is announced: longer than any lease, by clocks that run a fifth apart.
const ANNOUNCED_FOR: Duration = LEASE.saturating_add(Duration::from_secs(1));
/// How long new writes are held up for those under way.
const DRAIN_WITHIN: Duration = Duration::from_secs(10);
/// Between looks at those.
const DRAIN_EVERY: Duration = Duration::from_millis(50);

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
            sleep(EVERY).await;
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

    async fn work(self, mut record: Move, seams: Seams) -> Result<(), RouteError> {
        record.worker = Some(self.random.next_u64());
        // No step of a stage begins before every shard knows the stage.
        let mut told = None;
        loop {
            let stage = record.origin.stage;
            let change = if told == Some(stage) { MoveChange::Progress } else { MoveChange::Save };
            let bucket = self.router.change_move(change(next_revision(&mut record))).await?;
            if told.replace(stage) != Some(stage) {
                tracing::info!(bucket = %record.name, stage = stage.as_str(), "a move goes on");
            }
            if record.worker.is_none() {
                return Ok(());
            }
            let moving = Moving { s3: self.clone(), bucket, origin: record.origin.clone() };
            let mut step = Box::pin(moving.step(record.clone(), seams.clock.unix_millis()));
            let stepped = loop {
                match timeout(HEARTBEAT, &mut step).await {
                    Ok(stepped) => break stepped,
                    Err(_) => self.router.change_move(MoveChange::Progress(next_revision(&mut record))).await?,
                };
            };
            match stepped {
                Ok(next) => record = Move { revision: record.revision, waiting: None, ..next },
                Err(setback) => {
                    record.waiting = Some(setback.to_string());
                    sleep(EVERY).await;
                }
            }
        }
    }
}

fn next_revision(record: &mut Move) -> Box<Move> {
    record.revision += 1;
    Box::new(record.clone())
}

impl Moving {
    /// The record after one step, which may be repeated.
    async fn step(&self, mut record: Move, now_ms: u64) -> Result<Move, Setback> {
        match record.origin.stage {
            Stage::Announced | Stage::Draining => {
                if let Err(obstacle) = self.begin(&mut record).await {
                    (record.origin.stage, record.refusal) = (Stage::Aborted, Some(obstacle.to_string()));
                }
            }
            Stage::Opening => record.begin_pass(Stage::Copying),
            // The way out when the other store is lost for good.
            Stage::Finishing if record.accepted == ["*"] => record.origin.stage = Stage::Finished,
            stage @ (Stage::Copying | Stage::Comparing | Stage::Finishing) => {
                match (self.pass(&mut record).await?, stage, record.differences.count) {
                    (false, ..) => {}
                    (true, Stage::Copying, _) => record.begin_pass(Stage::Comparing),
                    (true, Stage::Finishing, 0) => record.origin.stage = Stage::Finished,
                    (true, ..) => record.origin.stage = Stage::Compared,
                }
            }
            stage @ (Stage::Reviewing | Stage::Frozen) => {
                record.refusal = self.review(&mut record, now_ms).await?;
                record.origin.stage = match (&record.refusal, stage) {
                    (Some(_), _) => record.resume,
                    (None, Stage::Reviewing) => Stage::Frozen,
                    (None, _) => Stage::Closing,
                };
            }
            Stage::Closing => record.origin.stage = Stage::Aborted,
            Stage::Compared | Stage::Finished | Stage::Aborted => record.worker = None,
        }
        Ok(record)
    }

    async fn begin(&self, record: &mut Move) -> Result<(), Obstacle> {
        let began = Instant::now();
        if record.origin.stage == Stage::Announced {
            record.notes = self.examine().await?;
            tokio::time::sleep_until(began + ANNOUNCED_FOR).await;
            record.origin.stage = Stage::Draining;
            return Ok(());
        }
        loop {
            let now = self.s3.router.moves(Some(record.bucket)).await.map_err(Setback::from)?;
            match now.first().ok_or(Setback::Stale)?.writes.len() {
                0 => break,
                writes if began.elapsed() > DRAIN_WITHIN => return Err(Obstacle::Writes(writes)),
                _ => sleep(DRAIN_EVERY).await,
            }
        }
        // Only now: one of those writes may have changed them.
        record.settings = self.settings().await?;
        record.origin.versioned = record.settings.versioning != Versioning::Off;
        record.origin.stage = Stage::Opening;
        Ok(())
    }
}
