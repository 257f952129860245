//! The body of a GET: its bytes, or the plan with which a gateway gathers them.

use std::ops::Range;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use holdfast_fragments::assemble::excerpt;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::object::{Object, Piece, PieceSource};
use holdfast_wire::request::{PlannedRun, ReadPlan};
use holdfast_wire::service::Body;

use super::Handler;
use super::readable::{self, ReadableBlob};
use crate::blob::format::{self, BLOCK, SUM};
use crate::erasure::assemble;
use crate::erasure::read::seats;
use crate::group::RaftGroup;

/// Holders send whole blocks, so fewer bytes than this are cheaper to send from here than to gather.
const GATHER_MIN: u64 = BLOCK as u64 / 2;
/// The size in bytes of the checksums in one plan, which is enough for 1 GiB. For the blobs that do not fit, the gateway
/// asks a holder.
const PLAN_SUMS_MAX: u64 = 64 << 10;

/// Who assembles coded blobs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Assembly {
    Here,
    ByCaller,
}

/// A range of an object's stored bytes, whose local files are open.
#[derive(Default)]
pub struct ObjectBody {
    runs: Vec<ByteRun>,
    len: u64,
}

/// A contiguous part of a response body.
enum ByteRun {
    Inline(Bytes),
    Blob(ReadableBlob, Range<u64>),
}

impl ByteRun {
    fn coded_blob(&self) -> Option<BlobId> {
        match self {
            Self::Blob(blob, _) if blob.is_assembled() => Some(blob.id()),
            _ => None,
        }
    }
}

impl ObjectBody {
    /// `None` if an inline body is gone because the object was replaced.
    pub async fn open(
        handler: &Handler,
        group: &RaftGroup,
        object: &Object,
        (first, count): (u64, u64),
    ) -> Result<Option<Self>, CallError> {
        let mut runs = Vec::new();
        let mut at = 0;
        for Piece { source, len } in &object.detail.pieces {
            let from = first.max(at);
            let to = (first + count).min(at + len);
            if from < to {
                let within = from - at..to - at;
                runs.push(match source {
                    PieceSource::Inline(number) => {
                        let inline = group.index().inline_body(*number).map_err(CallError::unavailable)?;
                        let Some(bytes) = inline else { return Ok(None) };
                        ByteRun::Inline(bytes.slice(within.start as usize..within.end as usize))
                    }
                    PieceSource::Blob(blob) => {
                        ByteRun::Blob(Box::pin(readable::open(&handler.custody, group.id(), *blob)).await?, within)
                    }
                });
            }
            at += len;
        }
        Ok(Some(Self { runs, len: count }))
    }

    pub fn is_worth_gathering(&self) -> bool {
        self.len >= GATHER_MIN && self.runs.iter().any(|run| run.coded_blob().is_some())
    }

    pub fn into_plan(self, group: &RaftGroup) -> ReadPlan {
        let mut room = PLAN_SUMS_MAX;
        let planned = |run: ByteRun| match run {
            ByteRun::Inline(bytes) => PlannedRun::Inline(bytes),
            ByteRun::Blob(blob, range) => {
                let id = blob.id();
                let needed = format::blocks(range.end - range.start) * SUM as u64;
                let footer = blob.into_file().filter(|_| needed <= room).map(|file| excerpt(&file, &range));
                room = room.saturating_sub(footer.as_ref().map_or(0, |footer| footer.sums.len() as u64));
                PlannedRun::Blob { id, range, footer }
            }
        };
        ReadPlan { runs: self.runs.into_iter().map(planned).collect(), seats: seats(group) }
    }

    pub async fn into_bytes(self, handler: &Handler, group: GroupId) -> Result<Body, CallError> {
        let Self { runs, len } = self;
        match &runs[..] {
            [] if len == 0 => return Ok(Body::empty()),
            [ByteRun::Inline(bytes)] => return Ok(Body::from(bytes.clone())),
            _ => {}
        }

        let begins_coded = runs.first().and_then(ByteRun::coded_blob).is_some();
        let coded: Vec<BlobId> = runs.iter().filter_map(ByteRun::coded_blob).collect();
        let lease = (!coded.is_empty()).then(|| handler.custody.leases.begin(group, coded));
        // A part is read when its turn comes, so other nodes stream the fragments of only one part at a time.
        let stream = futures::stream::iter(runs)
            .flat_map(move |run| -> BoxStream<'static, Result<Bytes, CallError>> {
                // The stream owns the lease.
                let _lease = &lease;
                match run {
                    ByteRun::Inline(bytes) => futures::stream::once(async move { Ok(bytes) }).boxed(),
                    ByteRun::Blob(blob, range) => blob.read(range),
                }
            })
            .boxed();

        // An error in place of the response makes the gateway try another replica.
        let stream = if begins_coded { Box::pin(assemble::started(stream)).await? } else { stream };
        Ok(Body { len: Some(len), stream })
    }
}
