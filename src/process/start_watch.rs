//! Watches a node's disks during its start, before the node has a watchdog of its own.
//!
//! Such a node cannot report a hung disk to its cluster, because its identity is on that disk. It logs the disk instead.

use std::io;
use std::path::Path;
use std::sync::Arc;

use holdfast_replica::file::RealFiles;
use holdfast_replica::watchdog::{DiskWatchdog, HUNG_AFTER, WatchedDisk};

/// Makes test writes until the result is dropped. A start that takes less than five seconds sees none.
///
/// Their errors are ignored, because the directories may not exist yet, and the start reports its own.
pub fn watch(data: &Path, blobs: Option<&Path>) -> io::Result<Arc<DiskWatchdog>> {
    let probed = |kind: &str, dir: &Path| {
        WatchedDisk::probed(format!("{kind} directory {}", dir.display()), dir, Arc::new(RealFiles), "at-start")
    };
    let watchdog = DiskWatchdog::new(probed("data", data), blobs.map(|dir| probed("blobs", dir)), HUNG_AFTER);

    watchdog.run_on_thread(|_| {})?;
    Ok(watchdog)
}
