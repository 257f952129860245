//! Watches a blob disk that is separate from the log's, and stops the node if it fails, hangs or is unmounted. The log
//! would otherwise go on working, and the node would vote without its blobs.
//!
//! Its checkpoints also limit how far either disk can be rolled back unnoticed.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Next, Worker};
use tokio::time::{Instant, timeout};

use crate::blob::BlobStore;
use crate::log::Log;
use crate::member::NodeHealth;

const INTERVAL: Duration = Duration::from_millis(600);
/// The interval between the checkpoints of an idle node. Only a write shows that a disk works: reads come from the cache.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// A disk that has not responded for this many seconds is dead. The kernel retries a SCSI command after 30.
const HANG_SECONDS: u32 = 60;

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
        let Some(dir) = blobs.separate_dir() else { return Next::Stop };
        let (began, written) = (Instant::now(), (log.stats().syncs, blobs.stats().finished));
        let is_due = last.is_none_or(|(at, before)| before != written || at.elapsed() >= IDLE_INTERVAL);
        let check = async { if is_due { blobs.checkpoint().await } else { blobs.check_markers().await } };
        match unless_hung(check).await {
            Some(Ok(())) if is_due => *last = Some((began, written)),
            Some(Ok(())) => {}
            Some(Err(error)) => activity.failed(error),
            None => {
                health.fail(format!("blobs directory {}: no response for {HANG_SECONDS} seconds", dir.display()));
                return Next::Stop;
            }
        }
        let Some(reason) = blobs.failure() else { return Next::Interval };
        health.fail(reason);
        Next::Stop
    }
}

/// The seconds are counted one by one, so that a process that was paused does not blame its disk.
async fn unless_hung<T>(work: impl Future<Output = T>) -> Option<T> {
    let mut work = pin!(work);
    for _ in 0..HANG_SECONDS {
        if let Ok(done) = timeout(Duration::from_secs(1), &mut work).await {
            return Some(done);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_disk_is_waited_for_and_a_hung_one_is_not() {
        assert_eq!(unless_hung(sleep(Duration::from_secs(45))).await, Some(()));
        assert_eq!(unless_hung(std::future::pending::<()>()).await, None);
    }
}
