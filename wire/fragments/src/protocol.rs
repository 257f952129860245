//! The calls that move a blob's bytes. The replica's `protocol` module declares the rest of the peer protocol.

use std::time::Duration;

use holdfast_wire::endpoint::Endpoint;
use holdfast_wire::id::{BlobId, GroupId, NodeId};

use crate::assemble::rpc::{FragmentRequest, FragmentResponse};
use crate::direct::{DirectPlan, Fallback, PlanRequest};
use crate::peer::{BlobReadResponse, BlobWriteResponse, DropHead, FragmentWriteHead, ReadHead, WriteHead};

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
