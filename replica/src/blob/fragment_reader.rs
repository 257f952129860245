//! Reads a fragment stripe by stripe, verifying each block before it is returned.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use holdfast_wire::erasure::FragmentKind;

use super::fragment::{FragmentFooter, block_len};
use crate::blob::error::{BlobError, Damage};
use crate::blob::format::BLOCK;
use crate::blob::reader::{BlockFile, READ};

/// An open fragment with a valid footer. Cheap to clone, and still readable after the file is removed or replaced.
#[derive(Clone)]
pub struct FragmentReader(pub(super) Arc<BlockFile<FragmentFooter>>);

impl FragmentReader {
    pub fn kind(&self) -> FragmentKind {
        self.footer().kind()
    }

    /// The length of the whole blob in bytes.
    pub fn len(&self) -> u64 {
        self.footer().trailer().len
    }

    /// Whether the blob has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// When the blob was first written, Unix milliseconds.
    pub fn created_ms(&self) -> u64 {
        self.footer().trailer().created_ms
    }

    /// The checksums of the blob's blocks: the table of a copy.
    pub fn original(&self) -> &[u8] {
        self.footer().original()
    }

    pub fn footer(&self) -> &FragmentFooter {
        &self.0.footer
    }

    /// Streams the seat's block of each of `stripes`, clamped to the last stripe: exactly one item per stripe, which is
    /// empty if the seat has no bytes in it. An error ends the stream, and concerns only the stripe in whose place it is.
    /// A data seat's blocks are also checked against the checksums of the upload.
    pub fn read(&self, stripes: Range<u64>) -> BoxStream<'static, Result<Bytes, BlobError>> {
        let left = stripes.start..stripes.end.min(self.footer().stripes());
        let chunks = self.chunks(left.clone());
        let cursor = StripeCursor { reader: self.clone(), left, chunks, chunk: Bytes::new(), singly: 0 };
        futures::stream::try_unfold(cursor, |mut cursor| async move {
            let block = cursor.block().await;
            block.map(|block| block.map(|block| (block, cursor)))
        })
        .boxed()
    }

    /// Reads and checks every block on the device, and a data seat's blocks also against the checksums of the upload.
    /// No clone may read at the same time.
    pub async fn verify(&self) -> Result<(), BlobError> {
        self.0.verify_on_device().await?;
        check_original(self.footer()).map_err(|damage| self.0.corrupt(damage))
    }

    fn chunks(&self, stripes: Range<u64>) -> BoxStream<'static, Result<Bytes, BlobError>> {
        let offset = |stripe: u64| stripe.saturating_mul(BLOCK as u64);
        self.0.stream(offset(stripes.start)..offset(stripes.end))
    }
}

/// Cuts chunks of several blocks into single ones.
struct StripeCursor {
    reader: FragmentReader,
    left: Range<u64>,
    chunks: BoxStream<'static, Result<Bytes, BlobError>>,
    /// The verified blocks from `left.start` on that have been read already.
    chunk: Bytes,
    /// How many blocks are read one by one, because their chunk has failed and some of them may be intact.
    singly: usize,
}

impl StripeCursor {
    async fn block(&mut self) -> Result<Option<Bytes>, BlobError> {
        let Some(stripe) = self.left.next() else { return Ok(None) };
        if self.reader.footer().agrees_with_original(stripe) == Some(false) {
            return Err(self.reader.0.corrupt(Damage::Block(stripe)));
        }

        let len = block_len(self.reader.len(), self.reader.kind(), stripe);
        if self.chunk.is_empty() && self.singly == 0 {
            match self.chunks.try_next().await {
                Ok(chunk) => self.chunk = chunk.unwrap_or_default(),
                Err(_) => self.singly = READ / BLOCK,
            }
        }
        if self.singly > 0 {
            self.chunk = self.reader.chunks(stripe..stripe + 1).try_next().await?.unwrap_or_default();
            self.singly -= 1;
            if self.singly == 0 {
                self.chunks = self.reader.chunks(self.left.clone());
            }
        }
        Ok(Some(self.chunk.split_to(len)))
    }
}

/// Compares the checksums of a data seat's blocks with those of the upload.
pub(super) fn check_original(footer: &FragmentFooter) -> Result<(), Damage> {
    let differs = |stripe: &u64| footer.agrees_with_original(*stripe) == Some(false);
    (0..footer.stripes()).find(differs).map_or(Ok(()), |stripe| Err(Damage::Block(stripe)))
}
