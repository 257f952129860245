//! The body of a GET: its bytes, or the plan with which a gateway gathers them.
//!
//! Only the first blob is opened before the response. Each of the others is opened when its turn comes, and is
//! [leased](crate::blob::leases) until then.

use std::ops::Range;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::ready;
use futures::stream::{self, BoxStream};
use holdfast_fragments::assemble::excerpt;
use holdfast_wire::error::CallError;
use holdfast_wire::extents::{Extent, Extents};
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::request::{PlannedRun, ReadPlan};
use holdfast_wire::service::Body;

use super::Handler;
use super::readable::{self, LaterBlobs, ReadableBlob};
use crate::blob::ExpectedBytes;
use crate::blob::format::{self, BLOCK, SUM};
use crate::erasure::assemble;
use crate::erasure::read::seats;
use crate::group::RaftGroup;
use crate::index::{IndexReader, PieceRun, ReadRecord};

/// Holders send whole blocks, so fewer bytes than this are cheaper to send from here than to gather.
const GATHER_MIN: u64 = BLOCK as u64 / 2;
/// The size in bytes of the checksums in one plan, which is enough for 1 GiB. For more, the gateway asks a holder.
const PLAN_SUMS_MAX: u64 = 64 << 10;
/// If the first blob is a copy, this many further ones are looked up to decide whether the body is coded.
const SAMPLED_BLOBS: usize = 4;

/// A range of an object's stored bytes.
#[derive(Default)]
pub struct ObjectBody {
    runs: Vec<ByteRun>,
    /// All blobs of `runs`.
    blobs: Vec<Extents>,
    len: u64,
}

/// A contiguous part of a response body.
enum ByteRun {
    Inline(Bytes),
    /// The first blob.
    Open(ReadableBlob, Range<u64>),
    Later(Extents),
}

impl ByteRun {
    fn is_assembled(&self) -> bool {
        matches!(self, Self::Open(blob, _) if blob.is_assembled())
    }
}

impl ObjectBody {
    /// `None` if an inline body is gone because the object was replaced.
    pub async fn open(
        handler: &Handler,
        group: &RaftGroup,
        record: &ReadRecord,
        (first, count): (u64, u64),
    ) -> Result<Option<Self>, CallError> {
        let mut body = Self { len: count, ..Self::default() };
        for run in record.runs(first..first + count) {
            match run {
                PieceRun::Inline(pieces) => {
                    for Extent { id, range, .. } in pieces {
                        let inline = group.index().inline_body(id as u64).map_err(CallError::unavailable)?;
                        let Some(bytes) = inline else { return Ok(None) };
                        body.runs.push(ByteRun::Inline(bytes.slice(range.start as usize..range.end as usize)));
                    }
                }
                PieceRun::Blobs(blobs) => {
                    let mut later = blobs.clone();
                    if body.blobs.is_empty()
                        && let Some(extent) = later.next()
                    {
                        let expected = ExpectedBytes::of_extent(&extent);
                        let id = BlobId(extent.id);
                        let blob = Box::pin(readable::open(&handler.custody, group.id(), id, expected)).await?;
                        body.runs.push(ByteRun::Open(blob, extent.range));
                    }
                    body.runs.extend((later.byte_len() > 0).then_some(ByteRun::Later(later)));
                    body.blobs.push(blobs);
                }
            }
        }
        Ok(Some(body))
    }

    pub fn is_worth_gathering(&self, reader: &IndexReader) -> bool {
        let is_coded = |blob: Extent| matches!(reader.blob_row(BlobId(blob.id)), Ok(Some(row)) if row.k.is_coded());
        let has_coded_blobs = |run: &ByteRun| match run {
            ByteRun::Later(blobs) => blobs.clone().take(SAMPLED_BLOBS).any(is_coded),
            ByteRun::Inline(_) | ByteRun::Open(..) => run.is_assembled(),
        };
        self.len >= GATHER_MIN && self.runs.iter().any(has_coded_blobs)
    }

    pub fn into_plan(self, group: &RaftGroup) -> ReadPlan {
        let planned = |run: ByteRun| match run {
            ByteRun::Inline(bytes) => PlannedRun::Inline(bytes),
            ByteRun::Open(blob, range) => {
                let id = blob.id();
                let needed = format::blocks(range.end - range.start) * SUM as u64;
                let footer = blob.into_file().filter(|_| needed <= PLAN_SUMS_MAX).map(|file| excerpt(&file, &range));
                PlannedRun::Blob { id, range, footer }
            }
            ByteRun::Later(blobs) => PlannedRun::Blobs(blobs),
        };
        ReadPlan { runs: self.runs.into_iter().map(planned).collect(), seats: seats(group) }
    }

    pub async fn into_bytes(self, handler: &Handler, group: GroupId) -> Result<Body, CallError> {
        let Self { runs, blobs, len } = self;
        match &runs[..] {
            [] if len == 0 => return Ok(Body::empty()),
            [ByteRun::Inline(bytes)] => return Ok(Body::from(bytes.clone())),
            _ => {}
        }

        let begins_coded = runs.first().is_some_and(ByteRun::is_assembled);
        let needs_lease = runs.iter().any(|run| run.is_assembled() || matches!(run, ByteRun::Later(_)));
        let lease = needs_lease.then(|| handler.custody.blobs.leases().begin(group, blobs));
        let later = LaterBlobs::new(&handler.custody, group);
        let stream = stream::iter(runs)
            .flat_map(move |run| -> BoxStream<'static, Result<Bytes, CallError>> {
                // The stream owns the lease.
                let _lease = &lease;
                match run {
                    ByteRun::Inline(bytes) => stream::once(ready(Ok(bytes))).boxed(),
                    ByteRun::Open(blob, range) => blob.read(range),
                    ByteRun::Later(blobs) => later.clone().read(blobs),
                }
            })
            .boxed();

        // An error in place of the response makes the gateway try another replica.
        let stream = if begins_coded { Box::pin(assemble::started(stream)).await? } else { stream };
        Ok(Body { len: Some(len), stream })
    }
}
