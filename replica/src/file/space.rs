//! The space of a node's file systems.

use std::io;
use std::path::Path;

use holdfast_wire::heartbeat::IndexDisk;

use super::{DiskSpace, Files, on_existing_ancestor};

/// The space of the file system with a node's blobs, and of the one with its log and index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeSpace {
    pub blobs: DiskSpace,
    /// `None` without the setting `blobs`. Otherwise other nodes may keep their logs and indexes there too.
    pub index: Option<DiskSpace>,
}

impl NodeSpace {
    /// Measures the file systems that hold these directories, or would hold them once they are created.
    pub fn measure(files: &dyn Files, blobs: &Path, index: Option<&Path>) -> io::Result<Self> {
        let space = |path| on_existing_ancestor(path, |path| files.space(path));
        Ok(Self { blobs: space(blobs)?, index: index.map(space).transpose()? })
    }

    /// The file system of the data directory, in either layout.
    pub fn data(&self) -> DiskSpace {
        self.index.unwrap_or(self.blobs)
    }

    /// The second file system as it is reported to other nodes.
    pub fn index_disk(&self) -> Option<IndexDisk> {
        self.index.map(|DiskSpace { total, free }| IndexDisk { free, total })
    }

    /// The bytes that must stay free on an index disk of `total` bytes. It has to last for the log segments and index
    /// flushes of all nodes that share the disk.
    pub fn index_reserve(total: u64) -> u64 {
        (total / 20).min(4 << 30)
    }
}
