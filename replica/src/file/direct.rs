//! Direct reads of any range of a file. The kernel accepts only whole sectors, in aligned memory.
#![expect(clippy::disallowed_types, reason = "this is the file seam")]

use std::os::unix::fs::FileExt;
use std::{fs, io};

use rustix::fs::{OFlags, fcntl_setfl};

use super::ALIGNED;

/// Fills `buffer` from the device, to which the kernel first writes any dirty pages of that range.
pub(super) fn read_exact_at(file: &fs::File, buffer: &mut [u8], offset: u64) -> io::Result<()> {
    fcntl_setfl(file, OFlags::DIRECT)?;
    let read = read_rounded(file, buffer, offset);
    fcntl_setfl(file, OFlags::empty())?;
    read
}

fn read_rounded(file: &fs::File, buffer: &mut [u8], offset: u64) -> io::Result<()> {
    let skipped = (offset % ALIGNED as u64) as usize;
    let needed = skipped + buffer.len();
    let rounded = needed.next_multiple_of(ALIGNED);
    if rounded == buffer.len() && buffer.as_ptr().addr().is_multiple_of(ALIGNED) {
        return read_sectors(file, buffer, offset, needed);
    }

    let mut memory = vec![0; rounded + ALIGNED];
    let start = memory.as_ptr().align_offset(ALIGNED);
    let sectors = &mut memory[start..][..rounded];
    read_sectors(file, sectors, offset - skipped as u64, needed)?;
    buffer.copy_from_slice(&sectors[skipped..needed]);
    Ok(())
}

/// Fills at least `needed` bytes. The file may end within the last sector.
fn read_sectors(file: &fs::File, sectors: &mut [u8], offset: u64, needed: usize) -> io::Result<()> {
    let mut filled = 0;
    while filled < needed {
        match file.read_at(&mut sectors[filled..], offset + filled as u64) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            count => filled += count?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::{Files, OpenMode, RealFiles};

    /// How many bytes this thread has read from devices; 0 if the kernel does not count them.
    fn device_bytes() -> u64 {
        let counters = RealFiles.read_whole("/proc/thread-self/io".as_ref()).unwrap_or_default();
        let counters = String::from_utf8(counters).unwrap();
        counters.lines().find_map(|line| line.strip_prefix("read_bytes: ")?.parse().ok()).unwrap_or(0)
    }

    #[test]
    fn any_range_of_a_file_with_dirty_pages_is_read_from_the_device() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealFiles.open(&dir.path().join("a"), OpenMode::Create).unwrap();
        let bytes: Vec<u8> = (0..100_003).map(|n| (n % 251) as u8).collect();
        let mut memory = vec![0; bytes.len() + ALIGNED];
        let start = memory.as_ptr().align_offset(ALIGNED);
        let mut reads_device = |offset: usize, len: usize| {
            file.write_all_at(&bytes, 0).unwrap();
            let before = device_bytes();
            file.read_direct_at(&mut memory[start..][..len], offset as u64).unwrap();
            assert!(memory[start..][..len] == bytes[offset..][..len], "{len} bytes at {offset}");
            device_bytes() - before >= len as u64
        };

        // A tmpfs has no device.
        let has_device = reads_device(0, 16 * ALIGNED);
        for (offset, len) in [(0, 100_003), (99_943, 60), (4095, 2), (1, ALIGNED), (65_536, 34_467)] {
            assert!(reads_device(offset, len) || !has_device, "{len} bytes at {offset}");
        }
        assert_eq!(file.read_direct_at(&mut [0; 4], 100_000).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    }
}
