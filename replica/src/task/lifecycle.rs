//! Applies lifecycle rules. Each shard's leader proposes commands that expire what is due by the cluster time
//! (`member/clock.rs`), in small batches. The progress is part of the state machine, so a new leader continues where
//! the last one stopped, and nothing is done twice.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Next, Throttle, Worker};
use holdfast_wire::bucket::AckMode;
use holdfast_wire::due::LifecycleReport;
use holdfast_wire::error::CallError;
use holdfast_wire::id::GroupId;
use tokio::time::Instant;

use crate::group::RaftGroup;
use crate::index::command::{Command, CommandOutcome, Expired};
use crate::member::Member;
use crate::worker::IdleGroups;

const INTERVAL: Duration = Duration::from_secs(1);
const THROTTLE: Throttle = Throttle::Fixed(Duration::from_millis(50));
/// The maximum number of expiry rows per command.
const EXPIRE_BATCH_SIZE: u32 = 100;
/// The number of rows that one command reindexes after the rules have changed.
const REINDEX_BATCH_SIZE: u32 = 500;
/// The maximum number of commands per round that clean up after migrations or a standby, so that expiry does not wait
/// for all of them.
const CLEANUP_COMMANDS_MAX: usize = 20;
const TIMEOUT: Duration = Duration::from_secs(5);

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
}

impl LifecycleWorker {
    pub fn new(member: Arc<Member>, stats: Arc<LifecycleStats>) -> Self {
        Self { member, stats, idle: IdleGroups::default() }
    }

    async fn apply_rules(&self, group: &RaftGroup, activity: &Activity) -> Result<(), CallError> {
        let report = |step: &str| activity.progress(format!("group {}: {step}", group.id()));
        for _ in 0..CLEANUP_COMMANDS_MAX {
            let Some(bucket) = group.index().reader().uncleared().map_err(CallError::unavailable)? else { break };
            report("cleaning up after a migration");
            propose(group, Command::ClearMigration { bucket }).await?;
            THROTTLE.pause().await;
        }
        for _ in 0..CLEANUP_COMMANDS_MAX {
            if !group.index().reader().has_expired_marks(self.member.now_ms()).map_err(CallError::unavailable)? {
                break;
            }
            report("removing a standby's expired marks");
            propose(group, Command::ClearMarks).await?;
            THROTTLE.pause().await;
        }
        while let Some(bucket) = group.index().reader().unindexed().map_err(CallError::unavailable)? {
            report("indexing changed rules");
            propose(group, Command::Reindex { bucket, limit: REINDEX_BATCH_SIZE }).await?;
            THROTTLE.pause().await;
        }
        loop {
            let now_ms = self.member.now_ms();
            let limit =
                group.index().reader().expiry_batch(now_ms, EXPIRE_BATCH_SIZE).map_err(CallError::unavailable)?;
            if limit == 0 {
                return Ok(());
            }
            report("expiring objects");
            if let CommandOutcome::Expired(expired) = propose(group, Command::Expire { limit }).await? {
                self.stats.note(&expired, now_ms);
            }
            THROTTLE.pause().await;
        }
    }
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
        for group in self.member.groups() {
            let (id, applied) = (group.id(), group.applied());
            if id == GroupId::ROOT || !group.leads() || self.idle.contains(id, applied, now_ms) {
                continue;
            }
            match self.apply_rules(&group, activity).await {
                Ok(()) => {
                    let nothing_due_by = |ms| {
                        let reader = group.index().reader();
                        matches!((reader.expiry_batch(ms, 1), reader.has_expired_marks(ms)), (Ok(0), Ok(false)))
                    };
                    self.idle.scanned(id, applied, now_ms, nothing_due_by);
                }
                Err(error) => {
                    tracing::debug!(group = %id, %error, "failed to apply lifecycle rules; will retry");
                    activity.failed_in(id, error);
                }
            }
        }
        Next::Interval
    }
}

async fn propose(group: &RaftGroup, command: Command) -> Result<CommandOutcome, CallError> {
    Ok(group.propose(None, command, AckMode::Majority, Instant::now() + TIMEOUT).await?.outcome)
}
