//! An in-memory file system that loses unsynced data like a disk in a power failure.
//!
//! Bytes become durable with [`File::sync_data`], names with [`Files::sync_dir`]; [`SimulatedFiles::power_cut`] drops
//! the rest or keeps a random part of it. Every run from the same seed and with the same calls is the same.

mod dirs;
mod disk;
mod handle;
mod hang;
mod inodes;
mod mounts;
mod speed;
mod timed;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use holdfast_wire::seam::Clock;
use parking_lot::{Mutex, MutexGuard};

use self::dirs::{Dir, Dirs, split};
use self::disk::{Disk, crashed, not_found};
use self::handle::SimulatedFile;
pub use self::hang::DiskHang;
use self::hang::HeldLanes;
use self::inodes::{Inode, Inodes};
use self::speed::DeviceQueue;
pub use self::speed::DiskSpeed;
use self::timed::{JobStep, record};
pub use self::timed::{SimulatedLane, after_io};
use super::{DirEntry, DiskSpace, File, FileStat, Files, Lane, OpenMode};

/// Torn writes are torn at multiples of this many bytes.
pub const SECTOR: usize = 512;

/// How much unsynced data survives a power cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PowerCut {
    /// No unsynced data survives.
    Clean,
    /// A random set of sectors of each write survives, and a random prefix of each directory's changes.
    Torn,
}

/// Which calls fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IoFault {
    /// Writes and growth, with `EIO`.
    Write,
    /// `sync_data` and `sync_dir`, with `EIO`. What was to be synced stays unsynced.
    Sync,
    /// Reads, with `EIO`.
    Read,
    /// Measurements of the free space, with `EIO`.
    Space,
    /// [`Files::try_open`], with `EMFILE` and without any effect. A node never sees another call fail in this way: it
    /// repeats them on its reserve of descriptors, and a simulation could not block in that loop.
    Descriptors,
}

/// An in-memory file system. Clones share their state.
#[derive(Clone)]
pub struct SimulatedFiles {
    disk: Arc<Mutex<Disk>>,
    /// For a process's handle, the number of power cuts at the time it was created.
    life: Option<u64>,
    lanes: HeldLanes,
    /// Each process has its own, because it has its own clock.
    queue: Arc<Mutex<DeviceQueue>>,
}

impl SimulatedFiles {
    /// An empty file system.
    pub fn new(seed: u64) -> Self {
        let mut dirs = Dirs::default();
        dirs.create(Path::new("/"));
        dirs.create(Path::new(""));

        let disk = Disk {
            random: seed,
            inodes: Inodes::default(),
            dirs,
            mounts: BTreeSet::new(),
            life: 0,
            operations: 0,
            lookups: 0,
            reads: None,
            latent: BTreeSet::new(),
            crash_at: None,
            crashed: false,
            faults: BTreeMap::new(),
            failing_mount: None,
            capacity: 1 << 40,
            clock: None,
            speed: DiskSpeed::INSTANT,
            defers_syncs: false,
            deferred_sync: None,
        };
        Self { disk: Arc::new(Mutex::new(disk)), life: None, lanes: HeldLanes::default(), queue: Arc::default() }
    }

    /// Uses `clock` for modification times. Without a clock, the operation count is used instead.
    pub fn with_clock(self, clock: Arc<dyn Clock>) -> Self {
        self.disk.lock().clock = Some(clock);
        self
    }

    /// A handle for a process that runs until the next power cut, after which its calls fail.
    pub fn process(&self) -> Self {
        Self {
            disk: self.disk.clone(),
            life: Some(self.disk.lock().life),
            lanes: self.lanes.clone(),
            queue: Arc::default(),
        }
    }

    fn lock(&self) -> io::Result<MutexGuard<'_, Disk>> {
        let disk = self.disk.lock();
        if self.life.is_some_and(|life| life != disk.life) { Err(crashed()) } else { Ok(disk) }
    }

    /// Cuts and restores the power. Durable data survives, and `cut` decides about the rest. Open handles become
    /// invalid, and injected crashes and faults are cleared.
    pub fn power_cut(&self, cut: PowerCut) {
        self.disk.lock().power_cut(cut);
    }

    /// After `count` more operations that change something, the next one and all calls after it fail until
    /// [`power_cut`](Self::power_cut).
    pub fn crash_after(&self, count: u64) {
        let mut disk = self.disk.lock();
        disk.crash_at = Some(disk.operations + count);
    }

    /// Whether the scheduled crash has happened.
    pub fn has_crashed(&self) -> bool {
        self.disk.lock().crashed
    }

    /// Operations so far that changed something.
    pub fn operations(&self) -> u64 {
        self.disk.lock().operations
    }

    /// The number of existing files that were opened, listed or looked up so far.
    pub fn lookups(&self) -> u64 {
        self.disk.lock().lookups
    }

    /// Starts a new trace of reads, which assumes that the page cache is empty now and keeps all that is read.
    pub fn trace_reads(&self) {
        self.disk.lock().reads = Some(Vec::new());
    }

    /// The ranges of files that were read from the device since [`trace_reads`](Self::trace_reads), in order.
    pub fn traced_reads(&self) -> Vec<Range<u64>> {
        self.disk.lock().reads.iter().flatten().map(|(_, range)| range.clone()).collect()
    }

    /// The number of handles that are open now.
    pub fn open_files(&self) -> u64 {
        self.disk.lock().inodes.open_files()
    }

    /// Lets `count` more calls of a kind pass; all later ones fail until [`heal`](Self::heal).
    pub fn fail_after(&self, fault: IoFault, count: u64) {
        self.disk.lock().faults.insert(fault as u8, count);
    }

    /// Ends all faults.
    pub fn heal(&self) {
        self.disk.lock().faults.clear();
    }

    /// Ends all faults, a lack of space, and a crash that is scheduled or has happened. Nothing is lost.
    pub fn end_mishaps(&self) {
        let mut disk = self.disk.lock();
        disk.faults.clear();
        (disk.crash_at, disk.crashed, disk.capacity) = (None, false, 1 << 40);
    }

    /// Sets the total capacity in bytes. Writes beyond it fail with `ENOSPC`.
    pub fn set_capacity(&self, bytes: u64) {
        self.disk.lock().capacity = bytes;
    }

    /// Another file system with the same content, durable or not. Files that are open here are not open there, and
    /// nothing takes time.
    pub fn fork(&self) -> Self {
        let mut disk = self.disk.lock().clone();
        disk.inodes.close_all();
        disk.speed = DiskSpeed::INSTANT;
        Self { disk: Arc::new(Mutex::new(disk)), life: None, lanes: HeldLanes::default(), queue: Arc::default() }
    }

    /// The total size of all files in bytes.
    pub fn used(&self) -> u64 {
        self.disk.lock().inodes.used()
    }

    /// How long a file is, if it is there.
    pub fn len_of(&self, path: &Path) -> Option<u64> {
        self.inspect(path, |dir| &dir.current, |inode| inode.current.len() as u64)
    }

    /// A file's bytes as they were written, without injected corruption.
    pub fn bytes_of(&self, path: &Path) -> Option<Arc<Vec<u8>>> {
        self.inspect(path, |dir| &dir.current, |inode| inode.uncorrupted.as_ref().unwrap_or(&inode.current).clone())
    }

    /// As [`bytes_of`](Self::bytes_of), after a clean power cut.
    pub fn durable_bytes_of(&self, path: &Path) -> Option<Arc<Vec<u8>>> {
        self.inspect(path, |dir| &dir.durable, |inode| inode.uncorrupted.as_ref().unwrap_or(&inode.durable).clone())
    }

    /// Whether a file exists and all its bytes are durable. Its name need not be.
    pub fn is_synced(&self, path: &Path) -> bool {
        self.inspect(path, |dir| &dir.current, |inode| inode.pending.is_empty()) == Some(true)
    }

    /// Whether a file exists, and [`corrupt`](Self::corrupt) or [`spoil`](Self::spoil) has damaged it.
    pub fn is_damaged(&self, path: &Path) -> bool {
        let Ok((dir, name)) = split(path) else { return false };
        let disk = self.disk.lock();
        disk.dirs.inode(dir, &name).is_ok_and(|id| {
            let inode = &disk.inodes[id];
            disk.latent.contains(&id) || inode.uncorrupted.as_ref().is_some_and(|bytes| *bytes != inode.current)
        })
    }

    fn inspect<T>(&self, path: &Path, names: fn(&Dir) -> &BTreeMap<String, u64>, read: fn(&Inode) -> T) -> Option<T> {
        let (dir, name) = split(path).ok()?;
        let disk = self.disk.lock();
        let id = *names(disk.dirs.get(dir).ok()?).get(&*name)?;
        Some(read(&disk.inodes[id]))
    }

    /// Silently corrupts a file's durable bytes.
    pub fn corrupt(&self, path: &Path, change: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
        let (dir, name) = split(path)?;
        let mut disk = self.disk.lock();
        let id = disk.dirs.inode(dir, &name)?;

        disk.inodes.edit(id, |inode| {
            inode.uncorrupted.get_or_insert_with(|| inode.current.clone());
            change(Arc::make_mut(&mut inode.current));
            inode.durable.clone_from(&inode.current);
            inode.pending.clear();
        });
        Ok(())
    }
}

impl SimulatedFiles {
    /// Lets the page cache keep the bytes that a file had before [`corrupt`](Self::corrupt). Only a read of the device,
    /// or one after a power cut, finds the damage.
    pub fn hide_damage(&self, path: &Path) -> io::Result<()> {
        let (dir, name) = split(path)?;
        let mut disk = self.disk.lock();
        let id = disk.dirs.inode(dir, &name)?;
        let inode = disk.inodes.get_mut(id).expect("names lead to inodes");
        inode.cached.clone_from(&inode.uncorrupted);
        Ok(())
    }

    /// Declares that a file is a corrupt copy of `intact`, as if [`corrupt`](Self::corrupt) had changed it.
    pub fn mark_corrupt(&self, path: &Path, intact: Arc<Vec<u8>>) -> io::Result<()> {
        let (dir, name) = split(path)?;
        let mut disk = self.disk.lock();
        let id = disk.dirs.inode(dir, &name)?;
        disk.inodes.get_mut(id).expect("names lead to inodes").uncorrupted = Some(intact);
        Ok(())
    }

    /// Injects a latent sector error: every read of the file fails with `EIO` until the file is replaced.
    pub fn spoil(&self, path: &Path) -> io::Result<()> {
        let (dir, name) = split(path)?;
        let mut disk = self.disk.lock();
        let id = disk.dirs.inode(dir, &name)?;
        disk.latent.insert(id);
        Ok(())
    }
}

impl Files for SimulatedFiles {
    fn open(&self, path: &Path, how: OpenMode) -> io::Result<Arc<dyn File>> {
        let (dir, name) = split(path)?;
        let mut disk = self.lock()?;
        if how == OpenMode::Create {
            disk.operation(None)?;
        }
        disk.fault(None)?;
        let found = disk.dirs.get(dir)?.current.get(&*name).copied();
        let inode = match (found, how) {
            (Some(_), OpenMode::Create) => return Err(io::ErrorKind::AlreadyExists.into()),
            (None, OpenMode::Create) => {
                let inode = disk.inodes.add(Inode::default());
                disk.change(dir, BTreeMap::from([(name.into_owned(), Some(inode))]))?;
                inode
            }
            (Some(inode), _) => inode,
            (None, _) => return Err(not_found()),
        };
        let life = disk.life;
        disk.lookups += 1;
        disk.inodes.get_mut(inode).expect("names lead to inodes").open += 1;
        Ok(Arc::new(SimulatedFile { disk: self.disk.clone(), inode, life, writes: how != OpenMode::Read }))
    }

    fn try_open(&self, path: &Path, how: OpenMode) -> io::Result<Arc<dyn File>> {
        self.lock()?.fault(Some(IoFault::Descriptors))?;
        self.open(path, how)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let mut disk = self.lock()?;
        if disk.dirs.get(path).is_ok() {
            return disk.fault(None);
        }
        disk.operation(None)?;
        let mut whole = PathBuf::new();
        for part in path.components() {
            whole.push(part);
            if part != Component::RootDir {
                disk.dirs.create(&whole);
            }
        }
        Ok(())
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let mut disk = self.lock()?;
        disk.fault(None)?;

        let files = disk.dirs.get(path)?.current.iter().map(|(name, inode)| {
            let inode = &disk.inodes[*inode];
            DirEntry { name: name.clone(), len: inode.current.len() as u64, modified_ms: inode.modified, is_dir: false }
        });
        let mut entries = files.collect::<Vec<_>>();
        disk.lookups += entries.len() as u64;

        for dir in disk.dirs.children(path) {
            let name = dir.file_name().map(|name| name.to_string_lossy().into_owned());
            entries.extend(name.map(|name| DirEntry { name, len: 0, modified_ms: 0, is_dir: true }));
        }
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }

    fn stat(&self, path: &Path) -> io::Result<FileStat> {
        let (dir, name) = split(path)?;
        let mut disk = self.lock()?;
        disk.fault(None)?;
        let inode = disk.dirs.inode(dir, &name)?;
        disk.lookups += 1;
        let inode = &disk.inodes[inode];
        Ok(FileStat { len: inode.current.len() as u64, modified_ms: inode.modified })
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let (from_dir, from_name) = split(from)?;
        let (to_dir, to_name) = split(to)?;
        let mut disk = self.lock()?;
        disk.operation(None)?;
        disk.dirs.get(to_dir)?;
        let inode = disk.dirs.inode(from_dir, &from_name)?;
        if from_dir == to_dir {
            let mut changes = BTreeMap::from([(from_name.into_owned(), None)]);
            changes.insert(to_name.into_owned(), Some(inode));
            return disk.change(from_dir, changes);
        }
        disk.change(to_dir, BTreeMap::from([(to_name.into_owned(), Some(inode))]))?;
        disk.change(from_dir, BTreeMap::from([(from_name.into_owned(), None)]))
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        let ((from_dir, from_name), (to_dir, to_name)) = (split(from)?, split(to)?);
        let mut disk = self.lock()?;
        disk.operation(None)?;
        let inode = disk.dirs.inode(from_dir, &from_name)?;
        if disk.dirs.get(to_dir)?.current.contains_key(&*to_name) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        disk.change(to_dir, BTreeMap::from([(to_name.into_owned(), Some(inode))]))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let (dir, name) = split(path)?;
        let mut disk = self.lock()?;
        disk.operation(None)?;
        if !disk.dirs.get(dir)?.current.contains_key(&*name) {
            return Err(not_found());
        }
        disk.change(dir, BTreeMap::from([(name.into_owned(), None)]))
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        let mut disk = self.lock()?;
        disk.operation(None)?;
        let inside = !disk.dirs.children(path).is_empty();
        if inside || !disk.dirs.get(path)?.current.is_empty() {
            return Err(io::ErrorKind::DirectoryNotEmpty.into());
        }
        disk.remove_dir(path);
        Ok(())
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let mut disk = self.lock()?;
        disk.operation(Some(IoFault::Sync))?;
        record(JobStep::Sync);
        disk.dirs.get(path)?;

        disk.sync_dir(path);
        disk.inodes.collect();
        Ok(())
    }

    fn sync_tree(&self, path: &Path) -> io::Result<()> {
        let mut disk = self.lock()?;
        disk.operation(Some(IoFault::Sync))?;
        record(JobStep::Sync);
        disk.dirs.get(path)?;

        disk.sync_tree(path);
        disk.inodes.collect();
        Ok(())
    }

    fn space(&self, _path: &Path) -> io::Result<DiskSpace> {
        let mut disk = self.lock()?;
        disk.fault(Some(IoFault::Space))?;
        Ok(DiskSpace { total: disk.capacity, free: disk.capacity.saturating_sub(disk.inodes.used()) })
    }

    fn mount_point(&self, path: &Path) -> io::Result<PathBuf> {
        let disk = self.lock()?;
        Ok(path.ancestors().find(|path| disk.mounts.contains(*path)).unwrap_or(Path::new("/")).to_owned())
    }

    fn lane(&self, name: &str) -> Lane {
        Lane::simulated(SimulatedLane::new(self, name))
    }
}

#[cfg(test)]
mod tests;
