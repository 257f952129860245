//! Starts the node's watchdog before anything is opened, and passes its findings to the supervisor.

use std::path::Path;
use std::sync::Arc;

use holdfast_replica::file::RealFiles;
use holdfast_replica::watchdog::{DiskWatchdog, HUNG_AFTER, WatchedDisk};

use super::link::Reporter;
use crate::command::{AnyError, FAILED, write_error};
use crate::process::machine::message::{Assignment, Report};

/// Probes the working directory and `disks-metadata` once. A later test write that fails ends the process.
pub fn start(reporter: Reporter, assignment: &Assignment) -> Result<Arc<DiskWatchdog>, AnyError> {
    let probed = |name, dir| WatchedDisk::probed(name, dir, Arc::new(RealFiles), &assignment.node);
    let disk = probed(format!("disk {}", assignment.disk.display()), Path::new("."));
    let watchdog = match assignment.metadata.as_deref().and_then(Path::parent) {
        Some(dir) => {
            DiskWatchdog::new(probed(format!("disks-metadata {}", dir.display()), dir), Some(disk), HUNG_AFTER)
        }
        None => DiskWatchdog::new(disk, None, HUNG_AFTER),
    };

    watchdog.probe_now()?;
    reporter.send(&Report::Responsive);

    watchdog.run_on_thread(move |watchdog| {
        if let Some(reason) = watchdog.failure() {
            write_error(&reason);
            std::process::exit(FAILED.into());
        }
        reporter.send(&watchdog.hang().map_or(Report::Responsive, Report::Hung));
    })?;
    Ok(watchdog)
}
