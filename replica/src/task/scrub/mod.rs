//! The scrub verifies every blob that an index references, so that bit rot is found while other copies are still
//! intact. Corrupt and missing blobs go to [`repair`](super::repair), and so do fragments of the wrong code or seat. It
//! then verifies the log and the index files, which may otherwise not be read before the restart that needs them. Damage
//! there is only reported: the node has to be replaced by emptying its data directory.
//!
//! A scrub runs on a schedule or on request, at a limited [`pace`]. It resumes from its checkpoint after a restart.
//! [`handover`] makes the same checks of one group before another node gives up its data.

mod blobs;
mod checkpoint;
pub mod handover;
mod merge;
mod pace;
mod stored;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Next, Throttle, Worker};
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::scrub::{ScrubCommand, ScrubReport, ScrubState, SlowScrub};
use holdfast_wire::seam::Clock;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::yield_now;

use self::blobs::UnreadableIndex;
use self::checkpoint::{ScrubCheckpoint, ScrubCursor};
use crate::custody::Custody;
use crate::file::{self, Files, Lane};
use crate::format::Format;
use crate::group::RaftGroup;
use crate::index::engine::Engine;

/// The number of blobs that are read from the index at once.
const PAGE: usize = 200;
/// The interval between checks whether a scrub is due.
const POLL_INTERVAL: Duration = Duration::from_secs(60);

/// The state of a node's scrub.
pub struct Scrub {
    clock: Arc<dyn Clock>,
    checkpoint: Mutex<ScrubCheckpoint>,
    requested: Notify,
    overrun: Mutex<Option<SlowScrub>>,
}

impl Scrub {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, checkpoint: Mutex::default(), requested: Notify::new(), overrun: Mutex::default() }
    }

    /// Executes a command, and returns the resulting state.
    pub fn execute(&self, command: ScrubCommand) -> ScrubState {
        let mut checkpoint = self.checkpoint.lock();
        if command == ScrubCommand::Start && checkpoint.running.is_none() {
            checkpoint.running = Some(ScrubReport { started_ms: self.clock.unix_millis(), ..ScrubReport::default() });
            checkpoint.cursor = ScrubCursor::default();
            self.requested.notify_one();
        }
        ScrubState::new(checkpoint.running, checkpoint.last)
    }

    /// Whether the running or the last scrub has found damage to the log or the index.
    pub fn has_found_damage(&self) -> bool {
        let checkpoint = self.checkpoint.lock();
        checkpoint.running.iter().chain(&checkpoint.last).any(|report| report.log_damaged + report.index_damaged > 0)
    }

    /// Set if a scrub takes longer than its interval, at the rate that this process has measured last.
    pub fn overrun(&self) -> Option<SlowScrub> {
        *self.overrun.lock()
    }

    /// The end of the last scrub lies in the future if the clock was ahead at that time.
    fn is_due(&self, every: Duration) -> bool {
        let (now_ms, checkpoint) = (self.clock.unix_millis(), self.checkpoint.lock());
        checkpoint.running.is_none()
            && checkpoint.last.is_some_and(|last| now_ms.abs_diff(last.finished_ms) >= every.as_millis() as u64)
    }

    /// Updates the report of the running scrub.
    fn note(&self, change: impl FnOnce(&mut ScrubReport)) {
        if let Some(running) = &mut self.checkpoint.lock().running {
            change(running);
        }
    }

    /// Records that the blobs of a window have been verified.
    fn advance(&self, window: &[(GroupId, BlobId)], is_merged: bool) {
        let mut checkpoint = self.checkpoint.lock();
        for &(group, blob) in window {
            checkpoint.cursor.advance(group, blob, is_merged);
        }
    }
}

/// Runs scrubs when they are due or requested.
pub struct ScrubWorker {
    pub scrub: Arc<Scrub>,
    pub custody: Arc<Custody>,
    pub engine: Arc<dyn Engine>,
    /// Runs the blocking reads of the log and the index.
    pub lane: Lane,
    pub files: Arc<dyn Files>,
    pub format: Arc<Format>,
    /// The checkpoint file.
    pub path: PathBuf,
    /// The time from the end of one scrub to the start of the next.
    pub every: Duration,
    pub bytes_per_second: u64,
}

impl Worker for ScrubWorker {
    const NAME: &'static str = "scrub";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        Some(POLL_INTERVAL)
    }

    fn throttle(&self) -> Option<Throttle> {
        Some(self.bandwidth())
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        // A loaded checkpoint always has a last report.
        if self.scrub.checkpoint.lock().last.is_none() {
            self.load();
            self.save(activity);
        }
        if self.scrub.is_due(self.every) {
            self.scrub.execute(ScrubCommand::Start);
        }
        if self.scrub.checkpoint.lock().running.is_some() {
            self.scrub_all(activity).await;
        }
        Next::Interval
    }

    async fn wait(&mut self) {
        self.scrub.requested.notified().await;
    }
}

impl ScrubWorker {
    fn bandwidth(&self) -> Throttle {
        Throttle::Bandwidth(self.bytes_per_second)
    }

    fn save(&self, activity: &Activity) {
        let bytes = self.scrub.checkpoint.lock().encode();
        if let Err(error) = file::replace(&*self.files, &self.path, &bytes) {
            tracing::warn!(%error, "failed to save the scrub checkpoint; a restart would resume from an earlier one");
            activity.failed(format_args!("failed to save the checkpoint: {error}"));
        }
    }

    fn load(&self) {
        let found = file::read(&*self.files, &self.path).ok().flatten();
        let mut checkpoint = found.and_then(|bytes| ScrubCheckpoint::decode(&bytes)).unwrap_or_default();
        // The directory is new or the file is damaged. The first scrub is then due after a whole interval.
        checkpoint.last.get_or_insert(ScrubReport::schedule_start(self.scrub.clock.unix_millis()));
        let mut current = self.scrub.checkpoint.lock();
        // A scrub may have been requested already.
        *current = ScrubCheckpoint { running: checkpoint.running.or(current.running), ..checkpoint };
    }

    async fn scrub_all(&self, activity: &Activity) {
        let resumed = self.scrub.checkpoint.lock().cursor.has_moved();
        tracing::info!(resumed, "started a scrub");
        let groups = self.custody.member.groups();
        if !resumed {
            let mut total = 0;
            for group in &groups {
                total += referenced_bytes(group).await;
            }
            self.scrub.checkpoint.lock().repaired_before = self.repaired();
            self.scrub.note(|report| report.total_bytes = total);
            self.save(activity);
        }

        let mut unreadable = BTreeSet::new();
        while let Err(UnreadableIndex { group, error }) = self.scrub_blobs(&unreadable, activity).await {
            tracing::warn!(%group, %error, "failed to read a group's index during a scrub");
            activity.failed_in(group, error);
            // The scrub must not end as if all were well. Unless it has damage to report, it resumes here later.
            if unreadable.is_empty() && !self.scrub_index(activity).await {
                return self.scrub.note(|report| report.index_files = 0);
            }
            unreadable.insert(group);
        }
        self.scrub_log(&groups, activity).await;
        if unreadable.is_empty() {
            self.scrub_index(activity).await;
        }

        let report = {
            let mut checkpoint = self.scrub.checkpoint.lock();
            let (finished_ms, repaired) =
                (self.scrub.clock.unix_millis(), self.repaired() - checkpoint.repaired_before);
            // A report of no duration could be taken for the start of the schedule.
            let report = checkpoint.running.take().map(|report| ScrubReport {
                finished_ms: finished_ms + u64::from(finished_ms == report.started_ms),
                repaired,
                ..report
            });
            checkpoint.last = report;
            checkpoint.cursor = ScrubCursor::default();
            report
        };
        self.save(activity);
        tracing::info!(?report, "finished a scrub");
    }

    /// The number of blobs that were repaired or fetched since the node started.
    fn repaired(&self) -> u64 {
        self.custody.blobs.stats().repaired + self.custody.repair.fetched()
    }
}

/// The total size of the blobs that a group references; 0 if its index cannot be read.
async fn referenced_bytes(group: &RaftGroup) -> u64 {
    loop {
        match group.index().count_blobs() {
            Ok(Some(totals)) => return totals.bytes,
            Ok(None) => yield_now().await,
            Err(_) => return 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::seam::TokioClock;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_clock_that_was_ahead_does_not_postpone_the_next_scrub() {
        let clock = Arc::new(TokioClock::start());
        let now_ms = clock.unix_millis();
        let scrub = Scrub::new(clock);

        for (finished_ms, is_due) in [(now_ms - 9000, true), (now_ms + 500, false), (now_ms + 9000, true)] {
            scrub.checkpoint.lock().last = Some(ScrubReport { finished_ms, ..ScrubReport::default() });
            assert_eq!(scrub.is_due(Duration::from_secs(1)), is_due, "{finished_ms} at {now_ms}");
        }
    }
}
