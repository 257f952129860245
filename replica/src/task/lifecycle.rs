//! Applies lifecycle rules. Each shard's leader proposes commands that expire what is due by the cluster time
//! (`member/clock.rs`), in small batches. The progress is part of the state machine, so a new leader continues where
//! the last one stopped, and nothing is done twice.
//!
//! Nothing runs to its end while other work waits. The shards take turns, so do indexing and expiry in each shard, and so
//! do the buckets in both.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Next, Throttle, Worker};
use holdfast_wire::bucket::AckMode;
use holdfast_wire::due::LifecycleReport;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BucketId, GroupId};
use tokio::time::Instant;

use crate::group::RaftGroup;
use crate::index::ExpirySweep;
use crate::index::command::{Command, CommandOutcome, Expired};
use crate::member::Member;
use crate::worker::IdleGroups;

const INTERVAL: Duration = Duration::from_secs(1);
const THROTTLE: Throttle = Throttle::Fixed(Duration::from_millis(50));
/// The maximum number of expiry rows per command.
const EXPIRE_BATCH_SIZE: u32 = 100;
/// The number of rows that one command reindexes after the rules have changed.
const REINDEX_BATCH_SIZE: u32 = 500;
/// The maximum number of buckets that share those rows.
const REINDEX_BUCKETS_MAX: usize = 64;
const TIMEOUT: Duration = Duration::from_secs(5);
/// A shard whose turn has failed rests this many times as long as the turn took, so that it hardly delays the others.
const REST_FACTOR: u32 = 6;

/// What lifecycle rules have removed since the node started, and when they last did.
#[derive(Debug, Default)]
pub struct LifecycleStats {
    objects: AtomicU64,
    versions: AtomicU64,
    markers: AtomicU64,
    uploads: AtomicU64,
    last_ms: AtomicU64,
}

impl LifecycleStats {
    fn note(&self, expired: &Expired, now_ms: u64) {
        self.objects.fetch_add(expired.objects.into(), Ordering::Relaxed);
        self.versions.fetch_add(expired.versions.into(), Ordering::Relaxed);
        self.markers.fetch_add(expired.markers.into(), Ordering::Relaxed);
        self.uploads.fetch_add(expired.uploads.into(), Ordering::Relaxed);
        self.last_ms.store(now_ms, Ordering::Relaxed);
    }

    /// The current counters.
    pub fn report(&self) -> LifecycleReport {
        LifecycleReport {
            objects: self.objects.load(Ordering::Relaxed),
            versions: self.versions.load(Ordering::Relaxed),
            markers: self.markers.load(Ordering::Relaxed),
            uploads: self.uploads.load(Ordering::Relaxed),
            last_ms: self.last_ms.load(Ordering::Relaxed),
        }
    }
}

/// Applies lifecycle rules in the shards that this node leads.
pub struct LifecycleWorker {
    member: Arc<Member>,
    stats: Arc<LifecycleStats>,
    idle: IdleGroups,
    /// The shards that had work in the last round.
    turns: BTreeMap<GroupId, BucketTurns>,
    /// The shards whose last turn failed, and when they get the next one.
    retry_at: BTreeMap<GroupId, Instant>,
}

/// Whose turn it is in one shard.
#[derive(Default)]
struct BucketTurns {
    /// The bucket from which indexing continues.
    next_indexed: BucketId,
    sweep: ExpirySweep,
}

impl LifecycleWorker {
    pub fn new(member: Arc<Member>, stats: Arc<LifecycleStats>) -> Self {
        Self { member, stats, idle: IdleGroups::default(), turns: BTreeMap::new(), retry_at: BTreeMap::new() }
    }

    /// Does one batch of each kind of work. Returns whether there was any.
    async fn take_turn(
        &self,
        group: &RaftGroup,
        turns: &mut BucketTurns,
        activity: &Activity,
    ) -> Result<bool, CallError> {
        let report = |step: &str| activity.progress(format!("group {}: {step}", group.id()));
        let mut has_worked = false;

        let uncleared = group.index().reader().uncleared().map_err(CallError::unavailable)?;
        if let Some(bucket) = uncleared {
            report("cleaning up after a migration");
            self.run(group, Command::ClearMigration { bucket }).await?;
            has_worked = true;
        }
        if group.index().reader().has_expired_marks(self.member.now_ms()).map_err(CallError::unavailable)? {
            report("removing a standby's expired marks");
            self.run(group, Command::ClearMarks).await?;
            has_worked = true;
        }
        if let Some(command) = next_reindex(group, turns)? {
            report("indexing changed rules");
            self.run(group, command).await?;
            has_worked = true;
        }
        if group.index().is_expiry_paused() {
            return Ok(has_worked);
        }

        let now_ms = self.member.now_ms();
        let limit = group.index().reader().expiry_batch(now_ms, EXPIRE_BATCH_SIZE).map_err(CallError::unavailable)?;
        if limit == 0 {
            return Ok(has_worked);
        }
        report("expiring objects");
        self.run(group, Command::Expire { limit }).await?;

        // The oldest rows may all belong to one bucket.
        let runs = turns.sweep.step(&group.index().reader(), now_ms, EXPIRE_BATCH_SIZE);
        let runs = runs.map_err(CallError::unavailable)?;
        if !runs.is_empty() {
            self.run(group, Command::ExpireRuns(runs)).await?;
        }
        Ok(true)
    }

    async fn run(&self, group: &RaftGroup, command: Command) -> Result<(), CallError> {
        let applied = group.propose(None, command, AckMode::Majority, Instant::now() + TIMEOUT).await?;
        if let CommandOutcome::Expired(expired) = applied.outcome {
            self.stats.note(&expired, self.member.now_ms());
        }
        THROTTLE.pause().await;
        Ok(())
    }
}

/// The command that indexes the next buckets whose rules have changed.
fn next_reindex(group: &RaftGroup, turns: &mut BucketTurns) -> Result<Option<Command>, CallError> {
    let reader = group.index().reader();
    let mut buckets = reader.unindexed(turns.next_indexed, REINDEX_BUCKETS_MAX).map_err(CallError::unavailable)?;
    if buckets.is_empty() && turns.next_indexed != BucketId::default() {
        buckets = reader.unindexed(BucketId::default(), REINDEX_BUCKETS_MAX).map_err(CallError::unavailable)?;
    }

    let Some(last) = buckets.last().copied() else { return Ok(None) };
    turns.next_indexed = BucketId(last.0 + 1);
    let limit = REINDEX_BATCH_SIZE / buckets.len() as u32;
    Ok(Some(Command::ReindexSeveral { buckets, limit }))
}

impl Worker for LifecycleWorker {
    const NAME: &'static str = "lifecycle";

    fn interval(&self) -> Option<Duration> {
        Some(INTERVAL)
    }

    fn throttle(&self) -> Option<Throttle> {
        Some(THROTTLE)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        if !self.member.knows_the_time() {
            return Next::Interval;
        }

        let now_ms = self.member.now_ms();
        let mut earlier = std::mem::take(&mut self.turns);
        // A failed shard rests only while others have work.
        self.retry_at.retain(|_, at| !earlier.is_empty() && *at > Instant::now());
        for group in self.member.groups() {
            let (id, applied) = (group.id(), group.applied());
            if id == GroupId::ROOT || !group.leads() || self.idle.contains(id, applied, now_ms) {
                continue;
            }
            if self.retry_at.contains_key(&id) {
                continue;
            }

            let mut turns = earlier.remove(&id).unwrap_or_default();
            let started = Instant::now();
            match self.take_turn(&group, &mut turns, activity).await {
                Ok(true) => drop(self.turns.insert(id, turns)),
                Ok(false) => {
                    let nothing_due_by = |ms| {
                        let reader = group.index().reader();
                        let expires_nothing =
                            group.index().is_expiry_paused() || matches!(reader.expiry_batch(ms, 1), Ok(0));
                        expires_nothing && matches!(reader.has_expired_marks(ms), Ok(false))
                    };
                    self.idle.scanned(id, applied, now_ms, nothing_due_by);
                }
                Err(error) => {
                    tracing::debug!(group = %id, %error, "failed to apply lifecycle rules; will retry");
                    activity.failed_in(id, error);
                    self.retry_at.insert(id, Instant::now() + started.elapsed() * REST_FACTOR);
                }
            }
        }
        if self.turns.is_empty() { Next::Interval } else { Next::Now }
    }
}
