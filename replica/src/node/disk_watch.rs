//! Starts the watchdog of a node's disks.

use std::io;
use std::sync::Arc;

use tokio_util::task::AbortOnDropHandle;

use super::NodeConfig;
use crate::file::{Files, has_worker_threads};
use crate::member::NodeHealth;
use crate::watchdog::{DiskWatchdog, WatchedDisk};

/// Returns the watchdog, and its task if it has no thread. A test write that fails is reported to `health`.
pub(super) fn start(
    config: &NodeConfig,
    files: &Arc<dyn Files>,
    health: NodeHealth,
) -> io::Result<(Arc<DiskWatchdog>, Option<AbortOnDropHandle<()>>)> {
    if let Some(running) = &config.watchdog {
        return Ok((running.clone(), None));
    }

    let name = format!("data directory {}", config.data.display());
    let data = WatchedDisk::probed(name, &config.data, files.clone(), &config.name);
    // Checkpoints are the test writes of this disk. A probe's open file would keep it from being unmounted.
    let blobs = config.blobs.as_ref().map(|dir| WatchedDisk::new(format!("blobs directory {}", dir.display()), dir));
    let watchdog = DiskWatchdog::new(data, blobs, config.disk_hung_after);

    if has_worker_threads() {
        watchdog
            .run_on_thread(move |watchdog| watchdog.failure().into_iter().for_each(|reason| health.fail(reason)))?;
        return Ok((watchdog, None));
    }
    let ticking = watchdog.clone();
    let task = tokio::spawn(async move { health.fail(ticking.run().await) });
    Ok((watchdog, Some(AbortOnDropHandle::new(task))))
}
