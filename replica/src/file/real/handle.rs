//! An open file of the operating system.

use std::fs;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

#[cfg(target_os = "linux")]
use super::ALWAYS_WAITS;
use super::failed_sync;
use crate::file::File;

/// The kernel cuts a hint to the larger of a handle's read-ahead and the device's largest request. This is twice the
/// default read-ahead.
#[cfg(target_os = "linux")]
const HINT_BYTES: usize = 256 << 10;

/// A `len` of 0 reaches to the end of the file.
#[cfg(target_os = "linux")]
fn sync_file_range(file: &fs::File, offset: u64, len: u64, flags: libc::c_uint) -> io::Result<()> {
    use std::os::fd::AsRawFd;
    let signed = |number: u64| i64::try_from(number).map_err(|_| io::Error::from(io::ErrorKind::InvalidInput));
    // SAFETY: the call takes a descriptor, which `file` keeps open, and three numbers; it touches no memory of ours.
    match unsafe { libc::sync_file_range(file.as_raw_fd(), signed(offset)?, signed(len)?, flags) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Whether the file's first page is in the page cache. A read that must not wait would tell that too, but its miss costs
/// a request to the device for a few pages.
#[cfg(target_os = "linux")]
fn is_first_page_resident(file: &fs::File) -> io::Result<bool> {
    use std::os::fd::AsRawFd;
    // SAFETY: the system chooses the address, and the mapping permits no access.
    let page = unsafe { libc::mmap(std::ptr::null_mut(), 1, libc::PROT_NONE, libc::MAP_SHARED, file.as_raw_fd(), 0) };
    if page == libc::MAP_FAILED {
        return Err(io::Error::last_os_error());
    }

    let mut state = 0;
    // SAFETY: the call writes one byte for the one page.
    let resident = match unsafe { libc::mincore(page, 1, &raw mut state) } {
        0 => Ok(state & 1 == 1),
        _ => Err(io::Error::last_os_error()),
    };

    // SAFETY: nothing refers to the mapping.
    unsafe { libc::munmap(page, 1) };
    resident
}

/// For a call that only prepares a sync. Some sandboxes lack it, such as gVisor, and the sync then does all the work.
/// Any other error may be the device's response to a write, which the sync would not report again.
#[cfg(target_os = "linux")]
fn unsupported_is_fine(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.raw_os_error() == Some(libc::ENOSYS) => Ok(()),
        result => result,
    }
}

/// Waits for the writeback that was [started](File::start_writeback). It gives no durability guarantee.
pub fn await_writeback(file: &fs::File) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    return unsupported_is_fine(sync_file_range(file, 0, 0, libc::SYNC_FILE_RANGE_WAIT_BEFORE));
    #[cfg(not(target_os = "linux"))]
    return file.start_writeback(0, 0);
}

impl File for fs::File {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        FileExt::read_at(self, buffer, offset)
    }

    #[cfg(target_os = "linux")]
    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        use rustix::io::{Errno, ReadWriteFlags, preadv2};
        let read = preadv2(self, &mut [io::IoSliceMut::new(buffer)], offset, ReadWriteFlags::NOWAIT);
        if read == Err(Errno::OPNOTSUPP) {
            ALWAYS_WAITS.get_or_init(|| ());
        }
        if read? == buffer.len() { Ok(()) } else { Err(io::ErrorKind::WouldBlock.into()) }
    }

    #[cfg(target_os = "linux")]
    fn is_start_cached(&self) -> bool {
        is_first_page_resident(self).unwrap_or_else(|_| self.read_cached_at(&mut [0], 0).is_ok())
    }

    #[cfg(target_os = "linux")]
    fn read_direct_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        match crate::file::direct::read_exact_at(self, buffer, offset) {
            // The file system refuses direct reads.
            Err(error) if matches!(error.raw_os_error(), Some(libc::EINVAL | libc::EOPNOTSUPP)) => {
                self.forget_cached()?;
                FileExt::read_exact_at(self, buffer, offset)
            }
            read => read,
        }
    }

    #[cfg(target_os = "linux")]
    fn read_ahead(&self, offset: u64, len: u64) -> io::Result<()> {
        use rustix::fs::{Advice, fadvise};
        // This doubles the handle's read-ahead.
        fadvise(self, 0, None, Advice::Sequential)?;

        // Each hint asks for all the rest, so that the device gets requests as large as it takes.
        let end = offset.saturating_add(len);
        for start in (offset..end).step_by(HINT_BYTES) {
            fadvise(self, start, std::num::NonZeroU64::new(end - start), Advice::WillNeed)?;
        }
        Ok(())
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        FileExt::write_all_at(self, bytes, offset)
    }

    #[cfg(target_os = "linux")]
    fn write_direct_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        use rustix::fs::{OFlags, fcntl_setfl};
        // Some file systems reject the flag, and others reject the write.
        let written = match fcntl_setfl(self, OFlags::DIRECT) {
            Ok(()) => FileExt::write_all_at(self, bytes, offset),
            Err(_) => return FileExt::write_all_at(self, bytes, offset),
        };
        fcntl_setfl(self, OFlags::empty())?;
        match written {
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => FileExt::write_all_at(self, bytes, offset),
            written => written,
        }
    }

    #[cfg(target_os = "linux")]
    fn write_runs_at(&self, runs: &[&[u8]], offset: u64) -> io::Result<()> {
        use rustix::fs::{OFlags, fcntl_setfl};
        use rustix::io::{Errno, pwritev};
        if fcntl_setfl(self, OFlags::DIRECT).is_ok() {
            let slices: Vec<_> = runs.iter().map(|run| io::IoSlice::new(run)).collect();
            let written = pwritev(self, &slices, offset);
            fcntl_setfl(self, OFlags::empty())?;
            match written {
                Ok(count) if count == runs.iter().map(|run| run.len()).sum::<usize>() => return Ok(()),
                Ok(_) | Err(Errno::INVAL | Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        crate::file::write_each(self, runs, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        fs::File::sync_data(self).map_err(failed_sync)
    }

    #[cfg(target_os = "linux")]
    fn start_writeback(&self, offset: u64, len: u64) -> io::Result<()> {
        unsupported_is_fine(sync_file_range(self, offset, len, libc::SYNC_FILE_RANGE_WRITE))
    }

    fn await_writeback(&self) -> io::Result<()> {
        await_writeback(self)
    }

    #[cfg(target_os = "linux")]
    fn forget_cached(&self) -> io::Result<()> {
        // Unlike `fdatasync`, this costs nothing if no page is dirty.
        let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
        match sync_file_range(self, 0, 0, flags) {
            Err(error) if error.kind() == io::ErrorKind::Unsupported => fs::File::sync_data(self)?,
            written => written?,
        }
        Ok(rustix::fs::fadvise(self, 0, None, rustix::fs::Advice::DontNeed)?)
    }

    #[cfg(target_os = "linux")]
    fn allocate(&self, len: u64) -> io::Result<()> {
        Ok(rustix::io::retry_on_intr(|| rustix::fs::fallocate(self, rustix::fs::FallocateFlags::empty(), 0, len))?)
    }

    #[cfg(target_os = "linux")]
    fn reserve(&self, offset: u64, len: u64) -> io::Result<()> {
        use rustix::fs::{FallocateFlags, fallocate};
        use rustix::io::{Errno, retry_on_intr};
        match retry_on_intr(|| fallocate(self, FallocateFlags::KEEP_SIZE, offset, len)) {
            // Some file systems refuse the flag as invalid, and all refuse an empty range.
            Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => Ok(()),
            reserved => Ok(reserved?),
        }
    }

    fn position(&self) -> io::Result<u64> {
        #[cfg(target_os = "linux")]
        if let Some(offset) = crate::file::extent::first_offset(self) {
            return Ok(offset);
        }
        Ok(self.metadata()?.ino())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        fs::File::set_len(self, len)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn has_name(&self, path: &Path) -> io::Result<bool> {
        let own = self.metadata()?;
        match fs::metadata(path) {
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(false),
            named => named.map(|named| named.dev() == own.dev() && named.ino() == own.ino()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::{ALIGNED, Files, OpenMode, RealFiles};

    #[test]
    fn an_open_file_loses_its_name_with_its_directory_and_to_another_file() {
        let top = tempfile::tempdir().unwrap();
        let dir = top.path().join("log");
        let path = dir.join("a");
        let create = || RealFiles.create_dir(&dir).and_then(|()| RealFiles.open(&path, OpenMode::Create)).unwrap();
        let file = create();
        assert!(file.has_name(&path).unwrap());

        fs::rename(&dir, top.path().join("moved")).unwrap();
        assert!(!file.has_name(&path).unwrap());

        create();
        assert!(!file.has_name(&path).unwrap());
    }

    #[test]
    fn hints_and_reservations_change_neither_length_nor_bytes() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealFiles.open(&dir.path().join("a"), OpenMode::Create).unwrap();
        file.reserve(0, 0).unwrap();
        file.reserve(0, 1 << 20).unwrap();
        file.write_all_at(b"bytes", 0).unwrap();
        file.read_ahead(0, 1 << 20).unwrap();
        assert_eq!(RealFiles.read_whole(&dir.path().join("a")).unwrap(), b"bytes");
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_missing_writeback_call_is_not_a_failed_sync() {
        let passes = |code: i32| unsupported_is_fine(Err(io::Error::from_raw_os_error(code))).is_ok();
        assert!(passes(libc::ENOSYS));
        assert!(![libc::EIO, libc::ENOSPC, libc::ENOMEM, libc::EOPNOTSUPP].into_iter().any(passes));
    }

    #[test]
    fn two_files_have_different_positions() {
        let dir = tempfile::tempdir().unwrap();
        let [one, other] = ["a", "b"].map(|name| {
            let file = RealFiles.open(&dir.path().join(name), OpenMode::Create).unwrap();
            file.write_all_at(&name.as_bytes().repeat(16 * ALIGNED), 0).unwrap();
            file.sync_data().unwrap();
            file.position().unwrap()
        });
        assert_ne!(one, other);
    }

    /// Writes from unaligned memory fall back to the page cache.
    #[test]
    fn direct_writes_are_read_back_and_others_follow_them() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealFiles.open(&dir.path().join("a"), OpenMode::Create).unwrap();
        let memory: Vec<u8> = (0..4 * ALIGNED).map(|n| (n / 7) as u8).collect();
        let start = memory.as_ptr().align_offset(ALIGNED);
        let (aligned, askew) = (&memory[start..][..2 * ALIGNED], &memory[start + 1..][..ALIGNED]);
        file.write_direct_at(aligned, 0).unwrap();
        file.write_direct_at(askew, 2 * ALIGNED as u64).unwrap();
        file.write_all_at(b"the end", 3 * ALIGNED as u64).unwrap();
        file.sync_data().unwrap();
        let mut read = vec![0; 3 * ALIGNED + 7];
        file.read_exact_at(&mut read, 0).unwrap();
        assert!(read == [aligned, askew, b"the end"].concat());
        assert_eq!(file.len().unwrap(), read.len() as u64);
    }
}
