//! Checks that the disk has room for whole copies of blobs before a salvage writes any.

use std::io;

use crate::blob::BlobStore;
use crate::file::{DiskSpace, NodeSpace};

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
    /// The room for `blob_bytes` of blob files and `index_bytes` of index. Of two disks, it is that of the index if
    /// that is too small, and otherwise that of the blobs.
    pub(super) fn measure(blobs: &BlobStore, blob_bytes: u64, index_bytes: u64) -> io::Result<Self> {
        let on = |disk: DiskSpace, reserve: u64, needed: u64| {
            // Some network file systems do not report their size.
            Self { needed, available: if disk.total == 0 { u64::MAX } else { disk.free.saturating_sub(reserve) } }
        };
        let NodeSpace { blobs: disk, index } = blobs.space()?;
        let reserve = blobs.reserve(disk.total);
        Ok(match index.map(|index| on(index, NodeSpace::index_reserve(index.total), index_bytes)) {
            None => on(disk, reserve, blob_bytes.saturating_add(index_bytes)),
            Some(room) if room.check().is_err() => room,
            Some(_) => on(disk, reserve, blob_bytes),
        })
    }

    pub fn check(self) -> Result<(), NoDiskRoom> {
        if self.needed > self.available { Err(NoDiskRoom(self)) } else { Ok(()) }
    }
}
