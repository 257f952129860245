//! Where the bytes of a file are on its device.
#![expect(clippy::disallowed_types, reason = "this is the file seam")]

use std::fs;
use std::os::fd::AsRawFd;

const FS_IOC_FIEMAP: u32 = 0xC020_660B;
/// The flag of an extent whose place has not been chosen yet.
const FIEMAP_EXTENT_UNKNOWN: u32 = 2;

/// The kernel's `struct fiemap`, with room for one extent.
#[derive(Default)]
#[repr(C)]
struct ExtentMap {
    start: u64,
    length: u64,
    flags: u32,
    mapped_extents: u32,
    extent_count: u32,
    reserved: u32,
    extent: Extent,
}

/// The kernel's `struct fiemap_extent`.
#[derive(Default)]
#[repr(C)]
struct Extent {
    logical: u64,
    physical: u64,
    length: u64,
    reserved64: [u64; 2],
    flags: u32,
    reserved: [u32; 3],
}

/// The offset of the file's first extent on its device, if it has one and the file system reports it.
pub(super) fn first_offset(file: &fs::File) -> Option<u64> {
    let mut map = ExtentMap { length: u64::MAX, extent_count: 1, ..ExtentMap::default() };
    // SAFETY: `file` keeps the descriptor open. The kernel writes the header and at most `extent_count` extents, for
    // which `map` has room.
    let status = unsafe { libc::ioctl(file.as_raw_fd(), FS_IOC_FIEMAP as _, &raw mut map) };

    let is_placed = status == 0 && map.mapped_extents == 1 && map.extent.flags & FIEMAP_EXTENT_UNKNOWN == 0;
    is_placed.then_some(map.extent.physical)
}
