//! Serves a body from cached blocks. From the first missing block on, the rest is read from the origin.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::{BoxFuture, ready};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use holdfast_wire::error::CallError;

use super::{BodyCache, CacheHit};
use crate::cache::body::CacheableBody;

/// Blocks are sent in pieces of this size, so that the progress of a slow client is visible.
const PIECE: usize = 256 << 10;
/// The number of blocks that are fetched concurrently: the next one is fetched while one is sent.
const AHEAD: usize = 2;

/// A stream of bytes that may end with an error.
type ChunkResult = BoxStream<'static, Result<Bytes, CallError>>;

/// Fetches a range, given as offset and length, of the exact version that is being served. Fails if that version is
/// gone.
pub type FetchRemainder = Box<dyn FnOnce(u64, u64) -> BoxFuture<'static, Result<ChunkResult, CallError>> + Send>;

struct CachedBodyReader {
    cache: Arc<BodyCache>,
    body: CacheableBody,
    next: u64,
    left: u64,
    /// The blocks from the one with the next byte on; `None` is a cache miss.
    blocks: BoxStream<'static, Option<Bytes>>,
    /// The unsent remainder of the latest block.
    block: Bytes,
    rest: Option<FetchRemainder>,
    source: Option<ChunkResult>,
}

impl BodyCache {
    /// Serves `count` bytes of the body that was found, starting at byte `first`.
    pub fn serve(self: &Arc<Self>, found: CacheHit, (first, count): (u64, u64), rest: FetchRemainder) -> ChunkResult {
        let (cache, body) = (self.clone(), found.body());
        let numbers = body.block_at(first).number..=body.block_at(first + count.saturating_sub(1)).number;
        let blocks = stream::iter(numbers).map({
            let (cache, mut found) = (cache.clone(), Some(found));
            move |number| match found.take().filter(|found| found.block.number == number) {
                Some(found) => ready(Some(found.bytes)).boxed(),
                None => {
                    let cache = cache.clone();
                    async move { cache.find(body.block_at(number * super::BLOCK)).await }.boxed()
                }
            }
        });
        let blocks = blocks.buffered(AHEAD).boxed();
        let rest = Some(rest);
        let serving =
            CachedBodyReader { cache, body, next: first, left: count, blocks, block: Bytes::new(), rest, source: None };
        stream::try_unfold(
            serving,
            |mut serving| async move { Ok(serving.piece().await?.map(|piece| (piece, serving))) },
        )
        .boxed()
    }
}

impl CachedBodyReader {
    async fn piece(&mut self) -> Result<Option<Bytes>, CallError> {
        if self.left == 0 {
            return Ok(None);
        }
        if self.block.is_empty() && self.source.is_none() {
            match self.blocks.next().await.flatten() {
                Some(block) => {
                    let range = self.body.block_at(self.next).range();
                    let end = range.end.min(self.next + self.left);
                    self.block = block.slice((self.next - range.start) as usize..(end - range.start) as usize);
                }
                None => {
                    self.blocks = stream::empty().boxed();
                    let rest = self.rest.take().ok_or(CallError::Aborted)?;
                    let bytes = rest(self.next, self.left).await?;
                    self.source = Some(self.cache.passing(self.body, self.next, bytes));
                }
            }
        }
        let piece = match &mut self.source {
            Some(source) => source.next().await.ok_or(CallError::Aborted)??,
            None => self.block.split_to(self.block.len().min(PIECE)),
        };
        let len = piece.len() as u64;
        self.left = self.left.checked_sub(len).ok_or(CallError::Aborted)?;
        self.next += len;
        Ok(Some(piece))
    }
}
