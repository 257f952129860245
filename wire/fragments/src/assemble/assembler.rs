//! Assembles a range of a blob, one stripe at a time.
//!
//! A holder is asked once for its part of the whole range, and sends ahead as far as its connection's buffers allow.
//! Beyond those, a read keeps only one stripe in memory.

use std::future::poll_fn;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream, FuturesUnordered};
use futures::{StreamExt, TryStreamExt};
use holdfast_wire::erasure::CodeWidth;
use holdfast_wire::error::CallError;
use holdfast_wire::id::BlobId;
use tokio::time::{Instant, sleep};

use super::choice::choose;
use super::holder::{BlobHolder, LATE_TICKS};
use super::outline::BlobOutline;
use super::stripe::StripeShares;
use crate::format::{self, BLOCK};
use crate::peer::FetchError;

/// The unit in which silence is measured. The next tick starts when the last one is noticed, so a slow client that does
/// not poll the read costs the holders one tick, however long it pauses.
const TICK: Duration = Duration::from_millis(25);

pub struct BlobAssembler {
    holders: Vec<BlobHolder>,
    outline: Arc<BlobOutline>,
    /// The code whose fragments are used. Copies fit any code.
    k: CodeWidth,
    pub tick: Duration,
}

impl BlobAssembler {
    pub fn new(holders: Vec<BlobHolder>, outline: BlobOutline) -> Self {
        let k = holders.iter().find_map(BlobHolder::code).unwrap_or(CodeWidth::COPIES);
        Self { holders, outline: Arc::new(outline), k, tick: TICK }
    }

    /// Gets the footer from the first holder that has one. The next is asked when one fails or is silent.
    pub async fn open(holders: Vec<BlobHolder>, id: BlobId) -> Result<Self, FetchError> {
        Self::open_with(holders, id, false).await
    }

    /// As [`open`](Self::open), for a read of the whole blob.
    pub async fn open_whole(holders: Vec<BlobHolder>, id: BlobId) -> Result<Self, FetchError> {
        Self::open_with(holders, id, true).await
    }

    async fn open_with(mut holders: Vec<BlobHolder>, id: BlobId, is_whole: bool) -> Result<Self, FetchError> {
        let (mut unasked, mut asked, mut failure) = (0..holders.len(), FuturesUnordered::new(), CallError::NotHeld);
        loop {
            let latest = unasked.next();
            if let Some(index) = latest {
                let source = holders[index].source.clone();
                asked.push(async move { (index, source.describe(id, is_whole).await) });
            }
            let response = tokio::select! {
                biased;
                response = asked.next() => response,
                () = sleep(TICK * LATE_TICKS) => {
                    if let Some(index) = latest {
                        holders[index].source.mark_late();
                    }
                    continue;
                }
            };
            match response {
                Some((index, Ok((form, outline)))) => {
                    holders[index].form = Some(form);
                    return Ok(Self::new(holders, outline));
                }
                Some((index, Err(error))) => {
                    holders[index].doubtful = true;
                    if error != CallError::NotHeld {
                        failure = error;
                    }
                }
                None => return Err(failure.into()),
            }
        }
    }

    pub fn outline(&self) -> &BlobOutline {
        &self.outline
    }

    /// Streams `range`, clamped to the blob's length. An error ends the stream.
    pub fn read(self, range: Range<u64>) -> BoxStream<'static, Result<Bytes, FetchError>> {
        let left = range.start..range.end.min(self.outline.len);
        let stripes = stream::try_unfold((self, left), |(mut assembler, mut left)| async move {
            if left.is_empty() {
                return Ok::<_, FetchError>(None);
            }
            let mut blocks = assembler.stripe(left.start / BLOCK as u64..format::blocks(left.end)).await?;
            for block in &mut blocks {
                let skipped = (left.start % BLOCK as u64) as usize;
                let len = ((block.len() - skipped) as u64).min(left.end - left.start);
                *block = block.slice(skipped..skipped + len as usize);
                left.start += len;
            }
            Ok(Some((stream::iter(blocks).map(Ok::<_, FetchError>), (assembler, left))))
        });
        stripes.try_flatten().boxed()
    }

    /// Returns the first of `blocks`, and those that follow it in its stripe.
    async fn stripe(&mut self, blocks: Range<u64>) -> Result<Vec<Bytes>, FetchError> {
        let mut tried = Vec::new();
        loop {
            let missing = match self.gather(&blocks).await {
                Ok(blocks) => return Ok(blocks),
                Err(missing) => missing,
            };
            // A holder that has missed a change of the code may have been the one that determined it.
            tried.push(self.k);
            let other = self.holders.iter().filter_map(BlobHolder::code).find(|k| !tried.contains(k));
            self.k = other.ok_or(FetchError::NoGoodBlock(missing))?;
            self.holders.iter_mut().for_each(BlobHolder::reset);
        }
    }

    /// As [`stripe`](Self::stripe), with the current code. The error is the number of a block that is missing.
    async fn gather(&mut self, blocks: &Range<u64>) -> Result<Vec<Bytes>, u64> {
        let (holders, k) = (&mut self.holders, self.k);
        let mut shares = StripeShares::new(&self.outline, k, blocks);
        let mut tick = pin!(sleep(self.tick));
        loop {
            let candidates = (0..holders.len()).filter_map(|index| holders[index].candidate(index, k)).collect();
            for index in choose(&shares.need(), candidates) {
                holders[index].ask(&self.outline, k, blocks);
            }
            let needs_a_code = !k.is_coded() && holders.iter().any(|holder| holder.code().is_some());
            if needs_a_code || !holders.iter().any(BlobHolder::is_awaited) {
                return Err(shares.first_missing());
            }
            let progress = poll_fn(|cx| {
                // No holder is skipped, so that all requests start at once.
                let ready =
                    holders.iter_mut().map(|holder| holder.poll(cx, &mut shares)).filter(Poll::is_ready).count();
                if ready > 0 { Poll::Ready(()) } else { Poll::Pending }
            });
            tokio::select! {
                biased;
                () = progress => {}
                () = &mut tick => {
                    BlobHolder::tick_all(holders);
                    tick.as_mut().reset(Instant::now() + self.tick);
                    continue;
                }
            }
            if let Some(blocks) = shares.blocks() {
                holders.iter_mut().for_each(|holder| holder.advance(shares.number + 1));
                return Ok(blocks);
            }
        }
    }
}
