//! A file of the reading process, which the assembler uses without a socket.

use std::ops::Range;

use bytes::Bytes;
use futures::stream::BoxStream;
use holdfast_wire::error::CallError;

use crate::form::HeldBlob;

/// An open copy or fragment with a valid footer. It checks each block against that footer before it returns the block.
pub trait LocalFile: Send + Sync + 'static {
    fn held(&self) -> HeldBlob;

    /// When the blob was first written, Unix milliseconds.
    fn created_ms(&self) -> u64;

    /// The checksums that the blob's blocks got at the upload.
    fn original(&self) -> &[u8];

    /// Whether the blocks that this file returns for a stripe are known to match [`original`](Self::original).
    fn checks_original(&self, stripe: u64) -> bool;

    /// Streams a range of a copy's bytes, in chunks of any size. A fragment has none.
    fn copy_bytes(&self, range: Range<u64>) -> BoxStream<'static, Result<Bytes, CallError>>;

    /// Streams a fragment's blocks, exactly one for each of `stripes` that the blob has. A copy has none.
    fn fragment_blocks(&self, stripes: Range<u64>) -> BoxStream<'static, Result<Bytes, CallError>>;

    /// Reports a block that has passed the file's own checksum, but differs from the upload.
    fn report_bad_block(&self, stripe: u64);
}
