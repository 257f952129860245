//! A layer between a node and its simulated disk that delays blob syncs and records which blob files come and go.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};

use holdfast_replica::file::{
    DirEntry, DiskSpace, DiskSpeed, File, FileStat, Files, Lane, LaneJob, OpenMode, SimulatedFiles,
};
use holdfast_wire::id::{BlobId, GroupId};
use parking_lot::Mutex;

use super::coding::file::SimBlobFile;
use super::plan::{Plan, Setting};

/// A blob file at the moment at which it got its name.
pub struct NamedFile {
    /// The shard whose directory has it.
    pub group: GroupId,
    pub blob: BlobId,
    pub bytes: Arc<Vec<u8>>,
    /// Whether its bytes were durable by then.
    pub synced: bool,
    /// Whether another file had that name.
    pub replaces: bool,
}

/// A machine's storage device. It passes the syncs of blobs to the disk one at a time, so that blobs can lag far behind
/// the log.
pub struct Device {
    /// The speed of the disk while a process runs.
    speed: DiskSpeed,
    /// The disk as the running process sees it.
    attached: Option<SimulatedFiles>,
    delays_blobs: bool,
    /// The delay of each blob, in milliseconds.
    pub blob_ms: u64,
    /// The size that it reports, if that is less than the disk's. The log is far larger than a simulated shard, so it
    /// does not count against this size.
    size: Option<u64>,
    /// The blobs of the running process that wait for their sync.
    queue: mpsc::Receiver<LaneJob>,
    /// The current sync, and its remaining time in milliseconds.
    syncing: Option<(LaneJob, u64)>,
    /// While this is set, one sync hangs and later ones overtake it, as they can with concurrent lanes.
    pub hangs: bool,
    hanging: Option<LaneJob>,
    /// When the whole disk last began to hang, in milliseconds.
    pub hung_ms: u64,
    deleted: Arc<Mutex<Vec<BlobId>>>,
    named: Arc<Mutex<Vec<NamedFile>>>,
}

impl Device {
    /// The device of machine `at`.
    pub fn new(plan: &Plan, at: usize, blob_ms: u64) -> Self {
        Self {
            speed: plan.disk_speed(at),
            attached: None,
            delays_blobs: plan[Setting::BlobMs] > 0,
            blob_ms,
            size: plan.disk_size(at),
            queue: mpsc::channel().1,
            syncing: None,
            hangs: false,
            hanging: None,
            hung_ms: 0,
            deleted: Arc::default(),
            named: Arc::default(),
        }
    }

    pub fn set_speed(&mut self, speed: DiskSpeed) {
        self.speed = speed;
        self.attached.iter().for_each(|disk| disk.set_speed(speed));
    }

    /// Lets checkers and offline tools use the disk without waiting, once its process has ended.
    pub fn detach(&mut self) {
        if let Some(disk) = self.attached.take() {
            disk.set_speed(DiskSpeed::INSTANT);
        }
    }

    /// Returns the file system for a new process. Pending syncs of the previous process are discarded.
    pub fn attach(&mut self, disk: SimulatedFiles) -> Arc<dyn Files> {
        disk.discard_hang();
        disk.set_speed(self.speed);
        self.attached = Some(disk.clone());

        let (syncs, queue) = mpsc::channel();
        (self.queue, self.syncing, self.hangs, self.hanging) = (queue, None, false, None);
        let syncs = self.delays_blobs.then_some(syncs);
        Arc::new(Attached { disk, size: self.size, syncs, deleted: self.deleted.clone(), named: self.named.clone() })
    }

    pub fn step(&mut self, mut ms: u64) {
        match self.hanging.take() {
            Some(job) if !self.hangs => self.release(job),
            None if self.hangs => self.hanging = self.queue.try_recv().ok(),
            hanging => self.hanging = hanging,
        }
        while let Some((job, left)) = self.syncing.take().or_else(|| Some((self.queue.try_recv().ok()?, self.blob_ms)))
        {
            if left > ms {
                self.syncing = Some((job, left - ms));
                return;
            }
            ms -= left;
            self.release(job);
        }
    }

    fn release(&self, job: LaneJob) {
        if let Some(disk) = &self.attached {
            disk.lane("blob-sync").submit(job);
        }
    }

    /// The blobs of which a file was deleted since the last call.
    pub fn take_deleted(&self) -> Vec<BlobId> {
        std::mem::take(&mut self.deleted.lock())
    }

    /// The blob files that have got their names since the last call.
    pub fn take_named(&self) -> Vec<NamedFile> {
        std::mem::take(&mut self.named.lock())
    }
}

struct Attached {
    disk: SimulatedFiles,
    size: Option<u64>,
    syncs: Option<mpsc::Sender<LaneJob>>,
    deleted: Arc<Mutex<Vec<BlobId>>>,
    named: Arc<Mutex<Vec<NamedFile>>>,
}

impl Attached {
    fn blob_file(&self, path: &Path, replaces: bool) -> Option<NamedFile> {
        let (group, blob) = SimBlobFile::named_by(path)?;
        Some(NamedFile { group, blob, bytes: self.disk.bytes_of(path)?, synced: self.disk.is_synced(path), replaces })
    }
}

impl Files for Attached {
    fn open(&self, path: &Path, how: OpenMode) -> io::Result<Arc<dyn File>> {
        self.disk.open(path, how)
    }

    fn try_open(&self, path: &Path, how: OpenMode) -> io::Result<Arc<dyn File>> {
        self.disk.try_open(path, how)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir_all(path)
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.disk.read_dir(path)
    }

    fn stat(&self, path: &Path) -> io::Result<FileStat> {
        self.disk.stat(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let replaces = self.disk.len_of(to).is_some();
        self.disk.rename(from, to)?;
        self.named.lock().extend(self.blob_file(to, replaces));
        Ok(())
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
        let space = self.disk.space(path)?;
        Ok(self.size.map_or(space, |total| DiskSpace { total, free: total.min(space.free) }))
    }

    fn mount_point(&self, path: &Path) -> io::Result<PathBuf> {
        self.disk.mount_point(path)
    }

    fn lane(&self, name: &str) -> Lane {
        match &self.syncs {
            Some(syncs) if name.starts_with("blob-sync") => Lane::queued(syncs.clone()),
            _ => self.disk.lane(name),
        }
    }
}
