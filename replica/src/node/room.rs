//! Checks that the disk has room for whole copies of blobs before a salvage writes any.

use std::io;

use crate::blob::BlobStore;

/// The disk space that an operation needs, and that it may use, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskRoom {
    pub needed: u64,
    /// The free space without the reserve for the log and the index.
    pub available: u64,
}

/// The disk is too small.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "not enough disk space: this node must hold a whole copy of every object, without erasure coding, which needs {} \
     MiB, but only {} MiB are available. Free up space or use a larger disk",
    .0.needed.div_ceil(1 << 20),
    .0.available >> 20
)]
pub struct NoDiskRoom(pub DiskRoom);

impl DiskRoom {
    /// The room for `needed` bytes of blob files.
    pub(super) fn measure(blobs: &BlobStore, needed: u64) -> io::Result<Self> {
        let disk = blobs.space()?.blobs;
        // Some network file systems do not report their size.
        let available = if disk.total == 0 { u64::MAX } else { disk.free.saturating_sub(blobs.reserve(disk.total)) };
        Ok(Self { needed, available })
    }

    pub fn check(self) -> Result<(), NoDiskRoom> {
        if self.needed > self.available { Err(NoDiskRoom(self)) } else { Ok(()) }
    }
}
