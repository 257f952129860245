//! A whole blob on its way into a file.

use bytes::{Bytes, BytesMut};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use holdfast_wire::error::CallError;

/// A whole blob, from a local copy or assembled from other nodes.
pub struct BlobContent {
    pub len: u64,
    /// When the blob was first written, Unix milliseconds.
    pub created_ms: u64,
    /// The checksums that its blocks got at the upload.
    pub table: Vec<u8>,
    /// All its bytes, in chunks of any size.
    pub bytes: BoxStream<'static, Result<Bytes, CallError>>,
}

/// Cuts chunks of any size into blocks. A block is copied only if it spans chunks.
pub struct BlockCutter {
    chunks: BoxStream<'static, Result<Bytes, CallError>>,
    chunk: Bytes,
}

impl BlockCutter {
    pub fn new(chunks: BoxStream<'static, Result<Bytes, CallError>>) -> Self {
        Self { chunks: chunks.fuse().boxed(), chunk: Bytes::new() }
    }

    /// The next `len` bytes, or fewer if the stream ends before.
    pub async fn cut(&mut self, len: usize) -> Result<Bytes, CallError> {
        let mut joined = BytesMut::new();
        loop {
            let piece = self.chunk.split_to(self.chunk.len().min(len - joined.len()));
            if piece.len() == len {
                return Ok(piece);
            }
            if !piece.is_empty() {
                joined.reserve(len - joined.len());
                joined.extend_from_slice(&piece);
            }
            if joined.len() == len {
                return Ok(joined.freeze());
            }
            let Some(chunk) = self.chunks.try_next().await? else { return Ok(joined.freeze()) };
            self.chunk = chunk;
        }
    }
}
