//! A layer between a node and its simulated disk that delays blob syncs and records blob file deletions.

use std::io;
use std::path::Path;
use std::sync::{Arc, mpsc};

use holdfast_replica::file::{DirEntry, DiskSpace, File, Files, Lane, LaneJob, OpenMode, SimulatedFiles};
use holdfast_wire::id::BlobId;
use parking_lot::Mutex;

/// A machine's storage device. It syncs one blob at a time.
pub struct Device {
    /// The time to sync one blob, in milliseconds.
    pub blob_ms: u64,
    /// The blobs of the running process that wait for their sync.
    queue: mpsc::Receiver<LaneJob>,
    /// The current sync, and its remaining time in milliseconds.
    syncing: Option<(LaneJob, u64)>,
    deleted: Arc<Mutex<Vec<BlobId>>>,
}

impl Device {
    /// A device that takes `blob_ms` milliseconds for a blob.
    pub fn new(blob_ms: u64) -> Self {
        Self { blob_ms, queue: mpsc::channel().1, syncing: None, deleted: Arc::default() }
    }

    /// Returns the file system for a new process. Pending syncs of the previous process are discarded.
    pub fn attach(&mut self, disk: SimulatedFiles) -> Arc<dyn Files> {
        let (syncs, queue) = mpsc::channel();
        (self.queue, self.syncing) = (queue, None);
        Arc::new(Attached { disk, syncs, deleted: self.deleted.clone() })
    }

    /// Advances by one millisecond.
    pub fn step(&mut self) {
        while let Some((job, left)) = self.syncing.take().or_else(|| Some((self.queue.try_recv().ok()?, self.blob_ms)))
        {
            if left > 0 {
                self.syncing = Some((job, left - 1));
                return;
            }
            job();
        }
    }

    /// The blobs of which a file was deleted since the last call.
    pub fn take_deleted(&self) -> Vec<BlobId> {
        std::mem::take(&mut self.deleted.lock())
    }
}

struct Attached {
    disk: SimulatedFiles,
    syncs: mpsc::Sender<LaneJob>,
    deleted: Arc<Mutex<Vec<BlobId>>>,
}

impl Files for Attached {
    fn open(&self, path: &Path, how: OpenMode) -> io::Result<Arc<dyn File>> {
        self.disk.open(path, how)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir_all(path)
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.disk.read_dir(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.link(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_file(path)?;
        self.deleted.lock().extend(path.file_name().and_then(|name| name.to_str()?.parse::<BlobId>().ok()));
        Ok(())
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_dir(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.disk.sync_dir(path)
    }

    fn sync_tree(&self, path: &Path) -> io::Result<()> {
        self.disk.sync_tree(path)
    }

    fn space(&self, path: &Path) -> io::Result<DiskSpace> {
        self.disk.space(path)
    }

    fn lane(&self, name: &str) -> Lane {
        if name.starts_with("blob-sync") { Lane::queued(self.syncs.clone()) } else { Lane::inline() }
    }
}
