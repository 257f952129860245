//! A file of the reading process, which the assembler uses without a socket.

use std::ops::Range;

use bytes::Bytes;
use futures::stream::BoxStream;
use holdfast_wire::error::CallError;

use crate::form::HeldBlob;

/// An open copy or fragment with a valid footer. Every block that it returns has been checked against that footer, and
/// a block of data also against [`original`](Self::original).
pub trait LocalFile: Send + Sync + 'static {
    fn held(&self) -> HeldBlob;

    /// When the blob was first written, Unix milliseconds.
    fn created_ms(&self) -> u64;

    /// The checksums that the blob's blocks got at the upload.
    fn original(&self) -> &[u8];

    /// Streams a range of a copy's bytes, in chunks of any size. A fragment has none.
    fn copy_bytes(&self, range: Range<u64>) -> BoxStream<'static, Result<Bytes, CallError>>;

    /// Streams a fragment's blocks, exactly one for each of `stripes` that the blob has. A copy has none.
    fn fragment_blocks(&self, stripes: Range<u64>) -> BoxStream<'static, Result<Bytes, CallError>>;
}
