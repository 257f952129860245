//! Watches a blob disk that is separate from the log's, and stops the node if it fails or is unmounted. The log
//! would otherwise go on working, and the node would vote without its blobs.
//!
//! Its checkpoints also limit how far either disk can be rolled back unnoticed, and show the watchdog an idle disk
//! that hangs.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Next, Worker};
use tokio::time::Instant;

use crate::blob::BlobStore;
use crate::log::Log;
use crate::member::NodeHealth;

const INTERVAL: Duration = Duration::from_millis(600);
/// The interval between the checkpoints of an idle node. Only a write shows that a disk works: reads come from the cache.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);

/// Takes checkpoints of a separate blobs directory.
pub struct BlobDiskMonitor {
    health: Arc<NodeHealth>,
    log: Log,
    blobs: BlobStore,
    /// When the last checkpoint began, and the number of log syncs and blobs written before it.
    last: Option<(Instant, (u64, u64))>,
}

impl BlobDiskMonitor {
    pub fn new(health: Arc<NodeHealth>, log: Log, blobs: BlobStore) -> Self {
        Self { health, log, blobs, last: None }
    }
}

impl Worker for BlobDiskMonitor {
    const NAME: &'static str = "blob-disk";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        Some(INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let Self { health, log, blobs, last } = self;
        let (began, written) = (Instant::now(), (log.stats().syncs, blobs.stats().finished));
        let is_due = last.is_none_or(|(at, before)| before != written || at.elapsed() >= IDLE_INTERVAL);
        let checked = if is_due { blobs.checkpoint().await } else { blobs.check_markers().await };
        match checked {
            Ok(()) if is_due => *last = Some((began, written)),
            Ok(()) => {}
            Err(error) => activity.failed(error),
        }
        let Some(reason) = blobs.failure() else { return Next::Interval };
        health.fail(reason);
        Next::Stop
    }
}
