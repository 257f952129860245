//! What a write asks of which disks. Pure.

use holdfast_wire::id::NodeId;
use holdfast_wire::pressure::file_cost;
use smallvec::SmallVec;

/// The work for a key in the log and the index, besides its inline data.
const KEY_COST: u64 = 512;
/// A longer upload has no more bytes on their way to a disk at a time.
const PENDING_BYTES_MAX: u64 = 2 << 20;
/// An upload costs its tenant at most this many bytes, so that a huge one does not block its other writes for hours.
pub const CHARGED_BYTES_MAX: u64 = 16 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WorkKind {
    Entry,
    Upload,
    /// It can keep its part of a window for hours.
    LongUpload,
}

/// The work of one write for each of its disks, in the unit of [`file_cost`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskWork {
    pub(crate) kind: WorkKind,
    /// The length of an upload, if it is known.
    pub(crate) len: Option<u64>,
    /// What it takes of a window.
    pub(super) pending: u64,
    /// What counts towards its tenant's share.
    pub(super) charge: u64,
}

impl DiskWork {
    /// A write that goes only to the log.
    pub fn entry(keys: usize, inline_bytes: u64) -> Self {
        let cost = keys as u64 * KEY_COST + inline_bytes;
        Self { kind: WorkKind::Entry, len: None, pending: cost, charge: cost }
    }

    pub fn upload(len: Option<u64>) -> Self {
        let bytes = len.unwrap_or(u64::MAX);
        Self {
            kind: if bytes > PENDING_BYTES_MAX { WorkKind::LongUpload } else { WorkKind::Upload },
            len,
            pending: file_cost(bytes.min(PENDING_BYTES_MAX)),
            charge: file_cost(bytes.min(CHARGED_BYTES_MAX)),
        }
    }
}

/// The voters of a shard, and whether a write needs all of them or a majority.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct DiskSet {
    pub voters: SmallVec<NodeId, 8>,
    pub needs_all: bool,
}

#[derive(Clone, Debug)]
pub struct Demand {
    pub disks: DiskSet,
    pub work: DiskWork,
}
