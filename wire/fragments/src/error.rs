//! Errors in writing and reading blobs.

use std::io;

use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId};

/// Why a blob could not be written or read.
#[derive(Debug, thiserror::Error)]
pub enum BlobError {
    /// The local copy differs from what was written. No corrupt bytes were returned; read another copy.
    #[error("blob {group}/{id} is corrupt: {damage}")]
    Corrupt { group: GroupId, id: BlobId, damage: Damage },
    /// The device failed to read the local copy; read another copy.
    #[error("blob {group}/{id} cannot be read")]
    Unreadable { group: GroupId, id: BlobId, source: io::Error },
    /// The file system is full, or too full to start a new blob. Nothing was stored.
    #[error("no space left for blobs")]
    NoSpace,
    /// A blob with this id exists or is being written. Ids are never reused.
    #[error("blob {group}/{id} already exists")]
    Exists { group: GroupId, id: BlobId },
    /// A sync failed, now or earlier, so earlier writes may have been lost. The store accepts no more writes, and the
    /// process should exit.
    #[error("the blob store accepts no more writes because a disk sync failed")]
    SyncFailed,
    /// The bytes to be written did not arrive: their stream failed with this error. Nothing was stored.
    #[error("failed to read the blob's content: {0}")]
    Source(CallError),
    /// A fragment was not written, because it would not have rebuilt the blob.
    #[error("blob {group}/{id} cannot be encoded: {reason}")]
    Unencodable { group: GroupId, id: BlobId, reason: &'static str },
    /// An I/O operation failed. Nothing was stored.
    #[error("{doing} failed")]
    Io {
        /// The operation, phrased to fit the message.
        doing: &'static str,
        source: io::Error,
    },
}

/// How a blob file is corrupt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// The file is too short to be valid.
    #[error("the file is truncated")]
    CutOff,
    /// The trailer or the checksum table is invalid.
    #[error("the footer is invalid")]
    Footer,
    /// The file is valid, but belongs to another blob.
    #[error("the file belongs to blob {group}/{id}")]
    Foreign { group: GroupId, id: BlobId },
    /// The block with this zero-based number fails its checksum.
    #[error("checksum mismatch in block {0}")]
    Block(u64),
    /// The data is self-consistent, but differs from the copy that it was fetched from.
    #[error("the checksums differ from those of the source")]
    Differs,
}

impl BlobError {
    /// Whether this node's copy is bad while another may be good.
    pub fn is_bad_copy(&self) -> bool {
        matches!(self, Self::Corrupt { .. } | Self::Unreadable { .. })
    }
}

impl From<&BlobError> for CallError {
    fn from(error: &BlobError) -> Self {
        match error {
            BlobError::Corrupt { .. } | BlobError::Unreadable { .. } => Self::NotHeld,
            BlobError::NoSpace => Self::NoSpace,
            BlobError::Exists { .. } => Self::Malformed { reason: error.to_string() },
            BlobError::Source(source) => source.clone(),
            BlobError::SyncFailed | BlobError::Unencodable { .. } => Self::Unavailable { reason: error.to_string() },
            BlobError::Io { source, .. } => Self::Unavailable { reason: format!("{error}: {source}") },
        }
    }
}

impl From<BlobError> for CallError {
    fn from(error: BlobError) -> Self {
        (&error).into()
    }
}
