//! The operating system's files.
#![expect(clippy::disallowed_methods, clippy::disallowed_types, reason = "this is the file seam")]

mod handle;

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

pub use self::handle::await_writeback;
use super::exhaustion::{self, SystemResource};
use super::{DirEntry, DiskSpace, File, FileStat, Files, Lane, OpenMode};

/// The operating system's files.
pub struct RealFiles;

/// Set once a file system has reported that it does not support non-blocking reads. Opening its files may then block on
/// the network, too.
#[cfg(target_os = "linux")]
static ALWAYS_WAITS: std::sync::OnceLock<()> = std::sync::OnceLock::new();

impl Files for RealFiles {
    fn open(&self, path: &Path, how: OpenMode) -> io::Result<Arc<dyn File>> {
        let mut options = fs::OpenOptions::new();
        options.read(true);
        match how {
            OpenMode::Read => &mut options,
            OpenMode::Write => options.write(true),
            OpenMode::Create => options.write(true).create_new(true),
        };
        Ok(Arc::new(options.open(path).map_err(noticed)?))
    }

    #[cfg(target_os = "linux")]
    fn open_cached(&self, path: &Path) -> Option<Arc<dyn File>> {
        use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat2};
        if ALWAYS_WAITS.get().is_some() {
            return None;
        }
        // Updating the access time may wait for the journal.
        let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NOATIME;
        let file = openat2(CWD, path, flags, Mode::empty(), ResolveFlags::CACHED).ok()?;
        Some(Arc::new(fs::File::from(file)))
    }

    fn read_whole(&self, path: &Path) -> io::Result<Vec<u8>> {
        super::stream::read_whole(path).map_err(noticed)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        if path.is_dir() {
            return Ok(());
        }
        let parent = match path.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => parent,
            _ => Path::new("."),
        };
        self.create_dir_all(parent)?;

        // If this failed after the directory exists, a second attempt would skip the sync.
        let parent = fs::File::open(parent)?;
        self.create_dir(path)?;
        parent.sync_all().map_err(failed_sync)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        match fs::create_dir(path) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
            _ => Ok(()),
        }
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            let about = match entry.metadata() {
                Ok(about) => about,
                // Removed in the meantime.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) => return Err(error),
            };
            let modified = about.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
            entries.push(DirEntry {
                name: entry.file_name().to_string_lossy().into_owned(),
                len: if about.is_dir() { 0 } else { about.len() },
                modified_ms: modified.as_millis() as u64,
                is_dir: about.is_dir(),
            });
        }
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }

    fn names(&self, path: &Path) -> io::Result<Vec<String>> {
        fs::read_dir(path)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    }

    fn stat(&self, path: &Path) -> io::Result<FileStat> {
        let about = fs::metadata(path)?;
        let modified = about.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
        Ok(FileStat { len: about.len(), modified_ms: modified.as_millis() as u64 })
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        use io::ErrorKind::{AlreadyExists, NotFound};
        match fs::hard_link(from, to) {
            // Some network file systems do not support hard links.
            Err(error) if !matches!(error.kind(), AlreadyExists | NotFound) => {
                let copy = to.with_extension("copy");
                let copied = fs::copy(from, &copy).and_then(|_| fs::File::open(&copy)?.sync_all().map_err(failed_sync));
                copied.and_then(|()| fs::rename(&copy, to)).inspect_err(|_| drop(fs::remove_file(&copy)))
            }
            linked => linked,
        }
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        fs::File::open(path).map_err(noticed)?.sync_all().map_err(failed_sync)
    }

    /// One call flushes the device once, while each of thousands of directories would flush it again.
    #[cfg(target_os = "linux")]
    fn sync_tree(&self, path: &Path) -> io::Result<()> {
        rustix::fs::syncfs(fs::File::open(path)?).map_err(|error| failed_sync(error.into()))
    }

    fn space(&self, path: &Path) -> io::Result<DiskSpace> {
        let about = rustix::fs::statvfs(path)?;
        let bytes = DiskSpace { total: about.f_blocks * about.f_frsize, free: about.f_bavail * about.f_frsize };

        // Some file systems report no inodes, and some network file systems always report 0 free ones.
        let counts_inodes = about.f_files > 0 && (about.f_favail > 0 || refuses_a_file(path));
        Ok(if counts_inodes { within_inodes(bytes, about.f_favail, about.f_files) } else { bytes })
    }

    fn mount_point(&self, path: &Path) -> io::Result<PathBuf> {
        let mut path = super::on_existing_ancestor(path, |path| path.canonicalize())?;
        while let Some(parent) = path.parent()
            && !is_mount_root(&path)
            && path.metadata()?.dev() == parent.metadata()?.dev()
        {
            path.pop();
        }
        Ok(path)
    }

    fn share_file_system(&self, one: &Path, other: &Path) -> io::Result<bool> {
        let device = |path| super::on_existing_ancestor(path, |path| path.metadata()).map(|about| about.dev());
        Ok(device(one)? == device(other)?)
    }

    fn file_system_id(&self, path: &Path) -> io::Result<u64> {
        let device = super::on_existing_ancestor(path, |path| path.metadata())?.dev();

        // Unlike a file system's own UUID, the kernel's random boot ID differs between clones of a virtual machine.
        let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
        let digits: String = boot_id.chars().filter(char::is_ascii_hexdigit).take(16).collect();
        Ok(u64::from_str_radix(&digits, 16).map_err(io::Error::other)? ^ device)
    }

    fn real_path(&self, path: &Path) -> io::Result<PathBuf> {
        path.canonicalize()
    }

    fn lane(&self, name: &str) -> Lane {
        Lane::threaded(name)
    }

    fn try_lane(&self, name: &str) -> io::Result<Lane> {
        Lane::try_threaded(name)
    }

    /// Only on Linux does each thread have its own nice value.
    #[cfg(target_os = "linux")]
    fn background_lane(&self, name: &str) -> Lane {
        use futures::FutureExt;
        let lane = Lane::threaded(name);
        // Polling once submits the job. If the system refuses, the lane keeps the normal priority.
        let _: Option<bool> = lane.run(|| rustix::process::nice(BACKGROUND_NICE).is_ok()).now_or_never();
        lane
    }
}

fn noticed(error: io::Error) -> io::Error {
    exhaustion::notice(&error);
    error
}

/// A sync that fails for lack of memory may have lost pages like any other, so its error must not pass for a shortage.
fn failed_sync(error: io::Error) -> io::Error {
    if SystemResource::lacking_in(&error).is_some() { io::Error::other(error.to_string()) } else { error }
}

/// Finds a bind mount too, which has the device of its source. Kernels before 5.8 do not report it.
#[cfg(target_os = "linux")]
fn is_mount_root(path: &Path) -> bool {
    use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
    let about = statx(CWD, path, AtFlags::empty(), StatxFlags::empty());
    about.is_ok_and(|about| about.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

#[cfg(not(target_os = "linux"))]
fn is_mount_root(_: &Path) -> bool {
    false
}

/// Such a thread still gets a tenth of a busy core, so requests cannot starve it.
#[cfg(target_os = "linux")]
const BACKGROUND_NICE: i32 = 10;

/// Inodes that are left to the log and the index, but never more than a twentieth of all.
const INODE_RESERVE: u64 = 4096;

/// Lowers the free bytes to the free share of the inodes, and to 0 if only their reserve is left.
fn within_inodes(bytes: DiskSpace, free_inodes: u64, inodes: u64) -> DiskSpace {
    if free_inodes < INODE_RESERVE.min(inodes / 20) {
        return DiskSpace { free: 0, ..bytes };
    }

    let share = u128::from(bytes.total) * u128::from(free_inodes.min(inodes)) / u128::from(inodes);
    DiskSpace { free: bytes.free.min(share as u64), ..bytes }
}

/// Whether creating a file in `directory` fails for lack of space. The file has no name, so nothing is left behind.
fn refuses_a_file(directory: &Path) -> bool {
    use rustix::fs::{Mode, OFlags};
    let created = rustix::fs::open(directory, OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC, Mode::RUSR);
    created.is_err_and(|error| error == rustix::io::Errno::NOSPC)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(target_os = "linux")]
    #[test]
    fn directories_of_one_file_system_have_one_id() {
        let dir = tempfile::tempdir().unwrap();
        let id = |path: &Path| RealFiles.file_system_id(path).unwrap();
        assert_eq!(id(dir.path()), id(&dir.path().join("not/yet/created")));
        assert_ne!(id(dir.path()), id(Path::new("/proc")));
    }

    #[test]
    fn the_smaller_free_share_of_bytes_and_inodes_counts() {
        let free = |inodes| within_inodes(DiskSpace { total: 1 << 50, free: 1 << 49 }, inodes, 1 << 30).free;
        assert_eq!([u64::MAX, 3 << 28, 1 << 27, INODE_RESERVE - 1].map(free), [1 << 49, 1 << 49, 1 << 47, 0]);
    }
}
