//! The calls that move a blob's bytes. The replica's `protocol` module declares the rest of the peer protocol.

use std::ops::Range;
use std::time::Duration;

use holdfast_wire::endpoint::Endpoint;
use holdfast_wire::erasure::{CodeWidth, FragmentKind, Seat};
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use serde::{Deserialize, Serialize};

use crate::direct::{DirectPlan, Fallback, PlanRequest};
use crate::form::HeldBlob;

/// Sends a follower a blob as the payload.
pub const WRITE: Endpoint<WriteHead, BlobWriteResponse> = Endpoint::since(1, "/blob/write");
/// Sends a follower its fragment of a new blob. The payload is the seat's blocks, then the table of the copy.
pub const WRITE_FRAGMENT: Endpoint<FragmentWriteHead, BlobWriteResponse> = Endpoint::since(3, "/blob/write-fragment");
/// Returns a blob or a range of it as the payload.
pub const READ: Endpoint<ReadHead, BlobReadResponse> = Endpoint::since(1, "/blob/read");
/// Returns blocks of a fragment as the payload.
pub const FRAGMENT: Endpoint<FragmentRequest, FragmentResponse> = Endpoint::since(3, "/blob/fragment");
/// Returns the length of a blob's file, and the unverified file as the payload.
pub const READ_VERBATIM: Endpoint<(GroupId, BlobId), u64> = Endpoint::since(4, "/blob/verbatim");
/// Deletes a blob that was never committed.
pub const DROP: Endpoint<DropHead, ()> = Endpoint::since(1, "/blob/drop");
/// Returns `None` if the upload is to be sent as copies.
pub const PLAN: Endpoint<PlanRequest, Option<DirectPlan>> = Endpoint::since(5, "/blob/plan");
/// Returns the nodes that have restored a copy, once they are a majority.
pub const FALL_BACK: Endpoint<Fallback, Vec<NodeId>> = Endpoint::since(5, "/blob/fall-back");
/// Returns how long ago the node has last advanced a blob's upload or fallback, or `None` if it has no such work.
pub const PROGRESS: Endpoint<BlobId, Option<Duration>> = Endpoint::since(6, "/blob/progress");

#[derive(Serialize, Deserialize)]
pub struct WriteHead {
    pub group: GroupId,
    pub id: BlobId,
    pub created_ms: u64,
}

#[derive(Serialize, Deserialize)]
pub struct FragmentWriteHead {
    pub blob: WriteHead,
    /// The length of the whole blob.
    pub len: u64,
    pub kind: FragmentKind,
}

#[derive(Serialize, Deserialize)]
pub struct BlobWriteResponse {
    pub len: u64,
}

#[derive(Serialize, Deserialize)]
pub struct ReadHead {
    pub group: GroupId,
    pub id: BlobId,
    /// The offset and length to read; `None` for the whole blob.
    pub range: Option<(u64, u64)>,
}

#[derive(Serialize, Deserialize)]
pub struct BlobReadResponse {
    /// The length of the whole blob.
    pub len: u64,
    pub created_ms: u64,
    /// The checksums of all blocks, if the whole blob was requested.
    #[serde(with = "serde_bytes")]
    pub table: Vec<u8>,
}

#[derive(Serialize, Deserialize)]
pub struct DropHead {
    pub group: GroupId,
    pub id: BlobId,
}

#[derive(Serialize, Deserialize)]
pub struct FragmentRequest {
    pub group: GroupId,
    pub id: BlobId,
    /// Whether to send the footer, which for a large blob is longer than a block.
    pub footer: bool,
    pub blocks: Option<FragmentSelection>,
}

/// The blocks to send. A holder of anything else sends none.
#[derive(Serialize, Deserialize)]
pub struct FragmentSelection {
    pub k: CodeWidth,
    /// `None` for any seat.
    pub seat: Option<Seat>,
    pub stripes: Range<u64>,
}

impl FragmentSelection {
    /// No fragment has this code, so no holder sends a block. It only announces that all of them will be requested.
    pub const READ_AHEAD: Self = Self { k: CodeWidth::COPIES, seat: None, stripes: 0..u64::MAX };
}

#[derive(Serialize, Deserialize)]
pub struct FragmentResponse {
    pub held: HeldBlob,
    pub created_ms: u64,
    /// Lets the caller compare footers without receiving one.
    pub table_sum: u32,
    /// If requested: the footer of a fragment, or the table of a copy.
    #[serde(with = "serde_bytes")]
    pub footer: Vec<u8>,
}
