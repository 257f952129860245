//! Fault injection that delays syncs, to simulate a worn or overloaded disk.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use super::{DirEntry, DiskSpace, File, FileStat, Files, Lane, OpenMode};

/// The extra latency of every sync, in milliseconds. Clones are cheap and share the value.
#[derive(Clone, Default)]
pub struct Delay(Arc<AtomicU32>);

impl Delay {
    /// Adds `ms` milliseconds to every later sync.
    pub fn set_ms(&self, ms: u32) {
        self.0.store(ms, Ordering::Relaxed);
    }

    /// The extra latency in milliseconds.
    pub fn ms(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }

    fn wait(&self) {
        let ms = self.ms();
        if ms > 0 {
            std::thread::sleep(Duration::from_millis(ms.into()));
        }
    }
}

/// Wraps a file system and delays its syncs, which block their lane as on a slow disk.
pub struct SlowFiles {
    inner: Arc<dyn Files>,
    delay: Delay,
}

impl SlowFiles {
    pub fn new(inner: Arc<dyn Files>, delay: Delay) -> Self {
        Self { inner, delay }
    }
}

impl Files for SlowFiles {
    fn open(&self, path: &Path, how: OpenMode) -> io::Result<Arc<dyn File>> {
        let inner = self.inner.open(path, how)?;
        Ok(Arc::new(SlowFile { inner, delay: self.delay.clone() }))
    }

    fn read_whole(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.inner.read_whole(path)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.create_dir_all(path)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.inner.create_dir(path)
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.inner.read_dir(path)
    }

    fn names(&self, path: &Path) -> io::Result<Vec<String>> {
        self.inner.names(path)
    }

    fn stat(&self, path: &Path) -> io::Result<FileStat> {
        self.inner.stat(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.inner.link(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_file(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_dir(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.delay.wait();
        self.inner.sync_dir(path)
    }

    fn sync_tree(&self, path: &Path) -> io::Result<()> {
        self.delay.wait();
        self.inner.sync_tree(path)
    }

    fn space(&self, path: &Path) -> io::Result<DiskSpace> {
        self.inner.space(path)
    }

    fn mount_point(&self, path: &Path) -> io::Result<PathBuf> {
        self.inner.mount_point(path)
    }

    fn share_file_system(&self, one: &Path, other: &Path) -> io::Result<bool> {
        self.inner.share_file_system(one, other)
    }

    fn file_system_id(&self, path: &Path) -> io::Result<u64> {
        self.inner.file_system_id(path)
    }

    fn real_path(&self, path: &Path) -> io::Result<PathBuf> {
        self.inner.real_path(path)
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

struct SlowFile {
    inner: Arc<dyn File>,
    delay: Delay,
}

impl File for SlowFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.inner.read_at(buffer, offset)
    }

    fn read_direct_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.inner.read_direct_at(buffer, offset)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.inner.write_all_at(bytes, offset)
    }

    fn write_direct_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.inner.write_direct_at(bytes, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.delay.wait();
        self.inner.sync_data()
    }

    fn start_writeback(&self, offset: u64, len: u64) -> io::Result<()> {
        self.inner.start_writeback(offset, len)
    }

    fn await_writeback(&self) -> io::Result<()> {
        self.inner.await_writeback()
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.inner.allocate(len)
    }

    fn read_ahead(&self, offset: u64, len: u64) -> io::Result<()> {
        self.inner.read_ahead(offset, len)
    }

    fn reserve(&self, offset: u64, len: u64) -> io::Result<()> {
        self.inner.reserve(offset, len)
    }

    fn position(&self) -> io::Result<u64> {
        self.inner.position()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.inner.set_len(len)
    }

    fn forget_cached(&self) -> io::Result<()> {
        self.inner.forget_cached()
    }

    fn has_name(&self, path: &Path) -> io::Result<bool> {
        self.inner.has_name(path)
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }
}
