//! What a replica tells a gateway that gathers a coded body from the holders of its fragments.

use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::erasure::{FragmentKind, Seat};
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
