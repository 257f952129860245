//! The file seam: all file work of the log, the blob store and the node's own small files goes through [`Files`].
//!
//! The calls are synchronous and block. Async code runs them on a [`Lane`]: a thread of its own in production, inline
//! in a simulation. The embedded index engine opens its files itself and is replaced in simulations.

#[cfg(target_os = "linux")]
mod direct;
pub mod exhaustion;
#[cfg(target_os = "linux")]
mod extent;
mod lane;
mod lock;
mod mutex;
mod real;
mod reserve;
mod simulated;
mod slow;
mod space;
mod stream;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use lane::{Lane, LaneJob, blocking, has_handed_over, has_worker_threads};
pub use lock::FileLock;
pub use mutex::DiskMutex;
pub use real::{RealFiles, await_writeback};
pub use simulated::{DiskHang, DiskSpeed, IoFault, PowerCut, SECTOR, SimulatedFiles, after_io};
pub use slow::{Delay, SlowFiles};
pub use space::NodeSpace;
pub use stream::{consumed_stream, is_stream};

/// The alignment of the memory, offset and length of a direct write. No common device has larger sectors.
pub const ALIGNED: usize = 4 << 10;

/// Whether an error means that the disk is full or the disk quota is exceeded.
pub fn is_full(kind: io::ErrorKind) -> bool {
    matches!(kind, io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Whether an error is a shortage, and says nothing about the disk's health.
pub fn is_shortage(error: &io::Error) -> bool {
    is_full(error.kind()) || exhaustion::SystemResource::lacking_in(error).is_some()
}

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// For reading; it must exist.
    Read,
    /// For reading and writing; it must exist.
    Write,
    /// For reading and writing; it must not exist yet.
    Create,
}

/// What the file system knows of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileStat {
    /// The size in bytes.
    pub len: u64,
    /// Last modification, Unix milliseconds.
    pub modified_ms: u64,
}

/// One entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirEntry {
    pub name: String,
    /// The size in bytes; 0 for a directory.
    pub len: u64,
    /// Last modification, Unix milliseconds.
    pub modified_ms: u64,
    pub is_dir: bool,
}

/// The capacity of a file system, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// It is 0 if the file system reports no size.
    pub total: u64,
    /// Available to this process. If a smaller share of the inodes is free, it is that share of the total.
    pub free: u64,
}

impl DiskSpace {
    /// The bytes that may be written. A file system without a size has no known limit.
    pub fn available(self) -> u64 {
        if self.total == 0 { u64::MAX } else { self.free }
    }
}

/// A file system. A file's bytes survive a power cut after [`File::sync_data`]; its name, after [`Files::sync_dir`] of
/// the directory that holds it.
pub trait Files: Send + Sync + 'static {
    /// On a node, this and most other calls wait while the process [lacks a resource](exhaustion).
    fn open(&self, path: &Path, how: OpenMode) -> io::Result<Arc<dyn File>>;
    /// Like [`open`](Self::open), for a caller that can be refused. It neither waits nor uses the reserve of descriptors.
    fn try_open(&self, path: &Path, how: OpenMode) -> io::Result<Arc<dyn File>> {
        self.open(path, how)
    }
    /// Opens a file for reading if that requires no device I/O. `None` does not imply that the file is missing.
    fn open_cached(&self, _path: &Path) -> Option<Arc<dyn File>> {
        None
    }
    /// The whole content of a file. On the real machine, it may also be a pipe or a file of `/proc`.
    fn read_whole(&self, path: &Path) -> io::Result<Vec<u8>> {
        let file = self.open(path, OpenMode::Read)?;
        let mut bytes = vec![0; file.len()? as usize];
        file.read_exact_at(&mut bytes, 0)?;
        Ok(bytes)
    }

    /// Creates a directory and its ancestors, and syncs every directory that got a new entry.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Creates a directory whose parent exists, and succeeds if it already exists. It is durable only after
    /// [`sync_dir`](Self::sync_dir) of the parent, so that many directories can share one sync.
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.create_dir_all(path)
    }
    /// The entries of a directory, ordered by name.
    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>>;
    /// The names in a directory, in any order. Unlike [`read_dir`](Self::read_dir), it need not look at each file.
    fn names(&self, path: &Path) -> io::Result<Vec<String>> {
        Ok(self.read_dir(path)?.into_iter().map(|entry| entry.name).collect())
    }
    /// Looks a file up without opening it.
    fn stat(&self, path: &Path) -> io::Result<FileStat> {
        let entries = self.read_dir(path.parent().unwrap_or(Path::new(".")))?;
        let found = entries.iter().find(|entry| path.file_name().is_some_and(|name| *name == *entry.name));
        found
            .map(|entry| FileStat { len: entry.len, modified_ms: entry.modified_ms })
            .ok_or_else(|| io::ErrorKind::NotFound.into())
    }
    /// Renames a file, replacing what was there.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Creates a hard link at `to`, which must not exist. Falls back to a copy if the file system has no hard links.
    fn link(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Removes an empty directory.
    fn remove_dir(&self, path: &Path) -> io::Result<()>;
    /// Makes the directory's entries durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Makes the entries of a directory and of all directories below it durable. It may sync the whole file system.
    fn sync_tree(&self, path: &Path) -> io::Result<()> {
        for entry in self.read_dir(path)?.iter().filter(|entry| entry.is_dir) {
            self.sync_tree(&path.join(&entry.name))?;
        }
        self.sync_dir(path)
    }
    /// The capacity of the file system that holds `path`.
    fn space(&self, path: &Path) -> io::Result<DiskSpace>;
    /// Where the file system is mounted that holds `path`, or would hold it once it is created. A bind mount counts.
    fn mount_point(&self, _path: &Path) -> io::Result<PathBuf> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Whether two paths are, or would be, on the same file system. Unlike their mount points, this sees through a bind
    /// mount.
    fn share_file_system(&self, one: &Path, other: &Path) -> io::Result<bool> {
        Ok(self.mount_point(one)? == self.mount_point(other)?)
    }
    /// A number for the file system that holds `path`, or would hold it. All processes and containers of a machine get
    /// the same until it restarts, and other machines get different ones.
    fn file_system_id(&self, _path: &Path) -> io::Result<u64> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// The path without symbolic links.
    fn real_path(&self, path: &Path) -> io::Result<PathBuf> {
        Ok(path.to_owned())
    }
    /// A lane on which blocking work of one kind runs in order.
    fn lane(&self, name: &str) -> Lane;
    /// Like [`lane`](Self::lane), but fails instead of waiting if no thread can be started.
    fn try_lane(&self, name: &str) -> io::Result<Lane> {
        Ok(self.lane(name))
    }
    /// A lane whose work gets the CPU after that of requests, where the system allows it.
    fn background_lane(&self, name: &str) -> Lane {
        self.lane(name)
    }
}

/// Calls `look` with `path`, or with its nearest ancestor that exists.
fn on_existing_ancestor<T>(path: &Path, look: impl Fn(&Path) -> io::Result<T>) -> io::Result<T> {
    let mut results =
        path.ancestors().map(|path| look(if path.as_os_str().is_empty() { Path::new(".") } else { path }));
    let found = results.find(|result| !result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound));
    found.unwrap_or_else(|| Err(io::ErrorKind::NotFound.into()))
}

fn write_each(file: &(impl File + ?Sized), runs: &[&[u8]], offset: u64) -> io::Result<()> {
    runs.iter().try_fold(offset, |at, run| file.write_direct_at(run, at).map(|()| at + run.len() as u64)).map(drop)
}

/// An open file. Reads and writes may run concurrently.
pub trait File: Send + Sync {
    /// Reads up to `buffer.len()` bytes at `offset`; 0 at the end.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Fills `buffer` from `offset` if all of that data is in the page cache. An error does not imply a problem with
    /// the file. On recent kernels, a miss starts to read the data.
    fn read_cached_at(&self, _buffer: &mut [u8], _offset: u64) -> io::Result<()> {
        Err(io::ErrorKind::WouldBlock.into())
    }
    /// Whether the first byte is in the page cache. Where the system permits it, a miss starts no read.
    fn is_start_cached(&self) -> bool {
        self.read_cached_at(&mut [0], 0).is_ok()
    }
    /// Like [`read_exact_at`](Self::read_exact_at), but reads the device. It saves a copy if memory, offset and length
    /// are multiples of [`ALIGNED`]. Must not run concurrently with any other use of this file handle.
    ///
    /// Some file systems, such as ext4 with `data=journal`, silently serve direct reads from the page cache. A
    /// verification therefore begins with [`forget_cached`](Self::forget_cached).
    fn read_direct_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.forget_cached()?;
        self.read_exact_at(buffer, offset)
    }
    /// A hint that `len` bytes at `offset` will be read soon. It starts reading them into the page cache, and may wait
    /// for the device to accept the requests.
    fn read_ahead(&self, _offset: u64, _len: u64) -> io::Result<()> {
        Ok(())
    }
    /// Writes all of `bytes` at `offset`.
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Like [`write_all_at`](Self::write_all_at), but bypasses the page cache where possible, for data that will not be
    /// read soon. Memory, offset and length must be multiples of [`ALIGNED`]. The data still needs
    /// [`sync_data`](Self::sync_data). Must not run concurrently with any other use of this file handle.
    fn write_direct_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.write_all_at(bytes, offset)
    }
    /// As [`write_direct_at`](Self::write_direct_at), for runs of bytes that follow one another in the file.
    fn write_runs_at(&self, runs: &[&[u8]], offset: u64) -> io::Result<()> {
        write_each(self, runs, offset)
    }
    /// Makes the bytes and the length durable (`fdatasync`).
    fn sync_data(&self) -> io::Result<()>;
    /// Starts writeback of `len` bytes at `offset` without waiting, so that a later [`sync_data`](Self::sync_data) has
    /// little left to do. It gives no durability guarantee.
    fn start_writeback(&self, _offset: u64, _len: u64) -> io::Result<()> {
        Ok(())
    }
    /// Waits for the writeback that was started. It gives no durability guarantee, but an error counts as a failed sync,
    /// because the next sync will not report it again.
    fn await_writeback(&self) -> io::Result<()> {
        Ok(())
    }
    /// Writes the file's dirty pages and evicts all its pages, so that reads go to the device. After a failed sync, the
    /// cache can contain data that never reached the device. Pages that are in use stay cached.
    fn forget_cached(&self) -> io::Result<()> {
        Ok(())
    }
    /// Extends the file to `len` bytes and reserves their space without writing them. They read as zeros.
    fn allocate(&self, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Reserves space for `len` bytes at `offset` without changing the file's length, so that they lie together on the
    /// device. It fails if the disk is full, and does nothing on a file system that cannot reserve space.
    fn reserve(&self, _offset: u64, _len: u64) -> io::Result<()> {
        Ok(())
    }
    /// A key that sorts the files of one file system by their place on its device: the offset of the first extent, or
    /// else the inode number.
    fn position(&self) -> io::Result<u64> {
        Ok(0)
    }
    /// Truncates or extends the file.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// The size of the file in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Whether `path` leads to this file. Writes and syncs still succeed after it was removed, renamed or replaced.
    fn has_name(&self, path: &Path) -> io::Result<bool>;

    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Fills `buffer` from `offset`, or fails with `UnexpectedEof`.
    fn read_exact_at(&self, mut buffer: &mut [u8], mut offset: u64) -> io::Result<()> {
        while !buffer.is_empty() {
            match self.read_at(buffer, offset)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                count => {
                    buffer = &mut buffer[count..];
                    offset += count as u64;
                }
            }
        }
        Ok(())
    }
}

/// Replaces the file at `path` atomically and durably: writes a temporary file, syncs it, renames it and syncs the
/// directory.
pub fn replace(files: &dyn Files, path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace_via(files, &path.with_extension("new"), path, bytes)
}

/// Like [`replace`], with the temporary file `beside`, which must be in the same directory.
pub fn replace_via(files: &dyn Files, beside: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
    remove(files, beside)?;
    let file = files.open(beside, OpenMode::Create)?;
    file.write_all_at(bytes, 0)?;
    file.sync_data()?;
    files.rename(beside, path)?;
    files.sync_dir(path.parent().unwrap_or(Path::new(".")))
}

/// Fails with `NotFound` unless `path` still leads to `file`, and that has at least `len` bytes.
pub fn check_in_place(file: &dyn File, path: &Path, len: u64) -> io::Result<()> {
    let fate = if file.len()? < len {
        "truncated"
    } else if !file.has_name(path)? {
        "removed, renamed or replaced"
    } else {
        return Ok(());
    };
    Err(io::Error::new(io::ErrorKind::NotFound, format!("{} was {fate} while it was in use", path.display())))
}

/// Whether the file at `path` is known to be missing or empty. A lookup that fails otherwise is no evidence.
pub fn is_gone(files: &dyn Files, path: &Path) -> bool {
    files.stat(path).map_or_else(|error| error.kind() == io::ErrorKind::NotFound, |file| file.len == 0)
}

/// Turns the result of an operation on a path that does not exist into `None`.
pub fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Removes the file at `path`, if there is one.
pub fn remove(files: &dyn Files, path: &Path) -> io::Result<()> {
    if_exists(files.remove_file(path)).map(drop)
}

/// The whole file at `path`, or `None` if there is none.
pub fn read(files: &dyn Files, path: &Path) -> io::Result<Option<Vec<u8>>> {
    if_exists(files.read_whole(path))
}

/// The names in a directory, which need not exist.
pub fn names(files: &dyn Files, dir: &Path) -> io::Result<Vec<String>> {
    if_exists(files.names(dir)).map(Option::unwrap_or_default)
}
