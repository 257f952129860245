//! The file that the sender of an upload writes itself. It gets its bytes without frames or a second checksum.

use futures::future::BoxFuture;

use crate::error::BlobError;
use crate::fragment::FragmentFooter;

/// A copy or a fragment being written. If it is dropped, nothing is stored.
pub trait LocalFile: Send {
    /// Whether there is room for the next bytes.
    fn has_room(&self) -> bool;

    /// Waits for room. Cancel safe.
    fn ready(&mut self) -> BoxFuture<'_, Result<(), BlobError>>;

    /// Appends `bytes` without waiting.
    fn push(&mut self, bytes: &[u8]);

    /// Ends the file's bytes. A fragment is given its `footer`, and a copy computes its own.
    fn complete(self: Box<Self>, footer: Option<FragmentFooter>) -> Result<CompleteFile, BlobError>;
}

/// A file whose bytes have all been received.
pub struct CompleteFile {
    /// The digest of its checksums.
    pub digest: u64,
    /// Makes the file durable, and returns the blob's length.
    pub store: BoxFuture<'static, Result<u64, BlobError>>,
}
