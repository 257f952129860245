//! What a replica tells a gateway that gathers a coded body from the holders of its fragments.

use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::erasure::{FragmentKind, Seat};
use crate::extents::Extents;
use crate::id::{BlobId, NodeId};

/// Where the bytes of a read are. It names only the pieces of the object that the range touches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadPlan {
    /// The stored bytes of the range, in order.
    pub runs: Vec<PlannedRun>,
    /// The shard's members. Voters come before learners, which may share their seats.
    pub seats: Vec<(NodeId, Seat)>,
}

/// A contiguous part of a body.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlannedRun {
    Inline(Bytes),
    Blob {
        id: BlobId,
        range: Range<u64>,
        /// Without it, the gateway first asks a holder for the blob's footer.
        footer: Option<FooterExcerpt>,
    },
    /// Blobs without their footers. Only in a response to [`Read::Excerpt`](super::Read::Excerpt).
    Blobs(Extents),
}

impl ReadPlan {
    /// The same plan without [`PlannedRun::Blobs`], which older releases cannot decode.
    pub fn with_single_blobs(self) -> Self {
        crate::needed_for_protocol!(5);
        let mut runs = Vec::new();
        for run in self.runs {
            match run {
                PlannedRun::Blobs(blobs) => {
                    runs.extend(blobs.map(|blob| PlannedRun::Blob {
                        id: BlobId(blob.id),
                        range: blob.range,
                        footer: None,
                    }));
                }
                PlannedRun::Inline(_) | PlannedRun::Blob { .. } => runs.push(run),
            }
        }
        Self { runs, seats: self.seats }
    }
}

/// As much of the footer of the replica's own file as is needed to verify a range of a blob.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FooterExcerpt {
    /// The length of the whole blob in bytes.
    pub len: u64,
    pub created_ms: u64,
    /// `None` if the file is a copy.
    pub fragment: Option<FragmentKind>,
    /// The CRC-32C of the checksums of all blocks.
    pub table_sum: u32,
    pub first_block: u64,
    /// The checksums that the blocks from `first_block` on got at the upload.
    pub sums: Bytes,
}
