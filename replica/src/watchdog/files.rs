//! Counts the pending calls of the file seam.
//!
//! `read_dir`, `sync_tree` and `link`, which may copy, are not counted: they can take minutes on a healthy disk.
//!
//! A call that fails for [lack of a resource](exhaustion) is repeated. The wait in between does not count against the disk.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::space::SpaceMeter;
use super::{DiskWatchdog, WatchedDisk};
use crate::file::exhaustion::{self, retry};
use crate::file::{DirEntry, DiskSpace, File, FileStat, Files, Lane, OpenMode, blocking, has_worker_threads};

impl WatchedDisk {
    fn call<T>(&self, call: impl FnOnce() -> T) -> T {
        let _call = self.calls.enter();
        blocking(call)
    }

    fn retry<T>(&self, mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        retry(|| self.call(&mut call))
    }

    fn read<T>(&self, len: usize, mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        self.retry(|| self.reads.time(1, len, &mut call))
    }

    fn write<T>(&self, len: usize, mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        self.retry(|| self.writes.time(0, len, &mut call))
    }

    fn sync<T>(&self, call: impl FnOnce() -> T) -> T {
        self.call(|| self.writes.time(1, 0, call))
    }
}

pub struct WatchedFiles {
    inner: Arc<dyn Files>,
    watchdog: Arc<DiskWatchdog>,
    meter: Arc<SpaceMeter>,
}

impl WatchedFiles {
    pub fn new(inner: Arc<dyn Files>, watchdog: Arc<DiskWatchdog>) -> Self {
        Self { meter: SpaceMeter::new(inner.lane("disk-space")), inner, watchdog }
    }

    fn call<T>(&self, path: &Path, mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        match self.watchdog.disk_of(path) {
            Some(disk) => disk.retry(call),
            None => call(),
        }
    }

    fn watch(&self, disk: &Arc<WatchedDisk>, inner: Arc<dyn File>) -> Arc<dyn File> {
        Arc::new(WatchedFile { inner, disk: disk.clone(), watchdog: self.watchdog.clone() })
    }
}

impl Files for WatchedFiles {
    fn open(&self, path: &Path, how: OpenMode) -> io::Result<Arc<dyn File>> {
        let Some(disk) = self.watchdog.disk_of(path) else { return self.inner.open(path, how) };
        disk.retry(|| self.inner.open(path, how)).map(|file| self.watch(disk, file))
    }

    fn try_open(&self, path: &Path, how: OpenMode) -> io::Result<Arc<dyn File>> {
        if exhaustion::is_on_reserve() {
            return Err(exhaustion::refusal());
        }

        let Some(disk) = self.watchdog.disk_of(path) else { return self.inner.try_open(path, how) };
        disk.call(|| self.inner.try_open(path, how)).map(|file| self.watch(disk, file))
    }

    fn open_cached(&self, path: &Path) -> Option<Arc<dyn File>> {
        let disk = self.watchdog.disk_of(path).filter(|_| !exhaustion::is_on_reserve())?;
        let _call = disk.calls.enter();
        self.watchdog.workers.run(|| self.inner.open_cached(path)).map(|file| self.watch(disk, file))
    }

    fn space(&self, path: &Path) -> io::Result<DiskSpace> {
        let Some(disk) = self.watchdog.disk_of(path).filter(|_| has_worker_threads()).cloned() else {
            return self.call(path, || self.inner.space(path));
        };
        let files = self.inner.clone();
        self.meter.space(path, move |path| disk.retry(|| files.space(path)))
    }

    fn read_whole(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.call(path, || self.inner.read_whole(path))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.call(path, || self.inner.create_dir_all(path))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.call(path, || self.inner.create_dir(path))
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        blocking(|| retry(|| self.inner.read_dir(path)))
    }

    fn names(&self, path: &Path) -> io::Result<Vec<String>> {
        self.call(path, || self.inner.names(path))
    }

    fn stat(&self, path: &Path) -> io::Result<FileStat> {
        self.call(path, || self.inner.stat(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.call(to, || self.inner.rename(from, to))
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        blocking(|| retry(|| self.inner.link(from, to)))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.call(path, || self.inner.remove_file(path))
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.call(path, || self.inner.remove_dir(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let Some(disk) = self.watchdog.disk_of(path) else { return self.inner.sync_dir(path) };
        // Only opening the directory can fail with such an error.
        retry(|| disk.sync(|| self.inner.sync_dir(path)))
    }

    fn sync_tree(&self, path: &Path) -> io::Result<()> {
        blocking(|| retry(|| self.inner.sync_tree(path)))
    }

    fn mount_point(&self, path: &Path) -> io::Result<PathBuf> {
        self.call(path, || self.inner.mount_point(path))
    }

    fn share_file_system(&self, one: &Path, other: &Path) -> io::Result<bool> {
        blocking(|| self.inner.share_file_system(one, other))
    }

    fn file_system_id(&self, path: &Path) -> io::Result<u64> {
        self.call(path, || self.inner.file_system_id(path))
    }

    fn real_path(&self, path: &Path) -> io::Result<PathBuf> {
        self.call(path, || self.inner.real_path(path))
    }

    fn lane(&self, name: &str) -> Lane {
        self.inner.lane(name)
    }

    fn try_lane(&self, name: &str) -> io::Result<Lane> {
        self.inner.try_lane(name)
    }

    fn background_lane(&self, name: &str) -> Lane {
        self.inner.background_lane(name)
    }
}

struct WatchedFile {
    inner: Arc<dyn File>,
    disk: Arc<WatchedDisk>,
    watchdog: Arc<DiskWatchdog>,
}

impl File for WatchedFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.disk.read(buffer.len(), || self.inner.read_at(buffer, offset))
    }

    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.inner.read_cached_at(buffer, offset)
    }

    fn is_start_cached(&self) -> bool {
        self.inner.is_start_cached()
    }

    fn read_direct_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.disk.read(buffer.len(), || self.inner.read_direct_at(buffer, offset))
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.disk.write(bytes.len(), || self.inner.write_all_at(bytes, offset))
    }

    fn write_direct_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.disk.write(bytes.len(), || self.inner.write_direct_at(bytes, offset))
    }

    fn write_runs_at(&self, runs: &[&[u8]], offset: u64) -> io::Result<()> {
        self.disk.write(runs.iter().map(|run| run.len()).sum(), || self.inner.write_runs_at(runs, offset))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.disk.sync(|| self.inner.sync_data())
    }

    fn start_writeback(&self, offset: u64, len: u64) -> io::Result<()> {
        self.disk.call(|| self.disk.writes.time(0, 0, || self.inner.start_writeback(offset, len)))
    }

    fn await_writeback(&self) -> io::Result<()> {
        self.disk.call(|| self.disk.writes.time(0, 0, || self.inner.await_writeback()))
    }

    fn forget_cached(&self) -> io::Result<()> {
        self.disk.call(|| self.inner.forget_cached())
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.disk.retry(|| self.inner.allocate(len))
    }

    fn read_ahead(&self, offset: u64, len: u64) -> io::Result<()> {
        // The read that then waits for these bytes may be a short one.
        self.disk.call(|| self.disk.reads.time(0, len as usize, || self.inner.read_ahead(offset, len)))
    }

    fn reserve(&self, offset: u64, len: u64) -> io::Result<()> {
        self.disk.retry(|| self.inner.reserve(offset, len))
    }

    fn position(&self) -> io::Result<u64> {
        self.disk.retry(|| self.inner.position())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.disk.retry(|| self.inner.set_len(len))
    }

    fn has_name(&self, path: &Path) -> io::Result<bool> {
        self.disk.retry(|| self.inner.has_name(path))
    }

    fn len(&self) -> io::Result<u64> {
        retry(|| {
            let _call = self.disk.calls.enter();
            self.watchdog.workers.run(|| self.inner.len())
        })
    }
}
