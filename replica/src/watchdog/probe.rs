//! Syncs one block at intervals and reads it back, so that a dead or hung disk is noticed while its node is idle.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::sync::{Arc, OnceLock};

use futures::FutureExt;

use super::WatchedDisk;
use crate::file::{self, ALIGNED, File, Files, Lane, OpenMode};

const INTERVAL_TICKS: u32 = 5;

pub struct DiskProbe {
    files: Arc<dyn Files>,
    /// The file is deleted as soon as it is open.
    path: PathBuf,
    file: OnceLock<Arc<dyn File>>,
    lane: Lane,
    ticks: AtomicU32,
    is_running: AtomicBool,
    failure: OnceLock<io::Error>,
}

/// Call it once per tick. A hung disk is probed as often as possible, because its node makes no other calls.
pub fn start_if_due(disk: &Arc<WatchedDisk>) {
    let Some(probe) = &disk.probe else { return };
    let is_due = (probe.ticks.fetch_add(1, SeqCst) + 1).is_multiple_of(INTERVAL_TICKS) || disk.calls.is_hung();
    if !is_due || probe.is_running.swap(true, SeqCst) {
        return;
    }

    let ticket = disk.calls.begin();
    let disk = disk.clone();
    let job = move || {
        let _call = disk.calls.resume(ticket);
        run(&disk);
    };
    // Polling once submits the job.
    probe.lane.run(job).now_or_never();
}

/// Probes a disk on this thread.
pub fn run(disk: &WatchedDisk) {
    disk.probe.iter().for_each(|probe| probe.run(disk));
}

/// Creates a file and removes its name. It reuses one that a crash has left behind.
pub fn unnamed_file(files: &dyn Files, path: &Path) -> io::Result<Arc<dyn File>> {
    let file = match files.open(path, OpenMode::Create) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => files.open(path, OpenMode::Write)?,
        created => created?,
    };
    file::remove(files, path)?;
    Ok(file)
}

impl DiskProbe {
    pub fn new(files: Arc<dyn Files>, path: PathBuf) -> Self {
        Self {
            lane: files.lane("disk-probe"),
            files,
            path,
            file: OnceLock::new(),
            ticks: AtomicU32::new(0),
            is_running: AtomicBool::new(false),
            failure: OnceLock::new(),
        }
    }

    pub fn failure(&self) -> Option<&io::Error> {
        self.failure.get()
    }

    fn run(&self, disk: &WatchedDisk) {
        // A full disk works, and its node can still serve reads and deletes.
        if let Some(error) = self.write_and_read(disk).err().filter(|error| !file::is_shortage(error)) {
            self.failure.get_or_init(|| error);
        }
        self.is_running.store(false, SeqCst);
    }

    fn write_and_read(&self, disk: &WatchedDisk) -> io::Result<()> {
        let file = self.file()?;
        let mut memory = [0; 2 * ALIGNED];
        let start = memory.as_ptr().align_offset(ALIGNED);
        let block = &mut memory[start..][..ALIGNED];

        file.write_all_at(block, 0)?;
        disk.writes.time(1, ALIGNED, || file.sync_data())?;

        // A read that fails has returned, and a node survives bad blocks.
        if let Err(error) = disk.reads.time(1, ALIGNED, || file.read_direct_at(block, 0)) {
            tracing::warn!(path = %self.path.display(), %error, "a test read failed");
        }
        Ok(())
    }

    fn file(&self) -> io::Result<&Arc<dyn File>> {
        if let Some(file) = self.file.get() {
            return Ok(file);
        }
        let file = unnamed_file(&*self.files, &self.path)?;
        Ok(self.file.get_or_init(|| file))
    }
}
