//! The protocol between peers: each call with its first version, its path, its request and its response.
//!
//! `service::peer` has the table of their handlers. The layers force four groups of calls to be declared elsewhere:
//!
//! | Calls | Declared in |
//! |---|---|
//! | The [`Request`](holdfast_wire::request::Request)s of gateways, and heartbeats | [`holdfast_wire::transport`] |
//! | Those that move a blob's bytes, which gateways also make | [`holdfast_fragments::protocol`] |
//! | Those that give an empty node its identity | [`node::protocol`](crate::node::protocol) |
//! | The report of a machine with several disks | `cluster::machines` of the binary |
//!
//! Two sites are no peers. They use the S3 port, and their calls are `PartnerCall` and `SiteCall` of `gateway/sync`.

mod custody;
mod raft;
mod shard;
mod speed;

use holdfast_wire::audit::{AuditEntry, AuditFilter};
use holdfast_wire::balance::{Balance, NodeFigures, Pause};
use holdfast_wire::deleted::{PurgeReport, PurgedQuery};
use holdfast_wire::encryption::key_report::{FoundReports, KeyReport};
use holdfast_wire::encryption::sign_in::{SignInRequest, SignInState};
use holdfast_wire::endpoint::{Codec, Endpoint, Route};
use holdfast_wire::fault::{FaultCommand, FaultResponse};
use holdfast_wire::format::FormatReport;
use holdfast_wire::heartbeat::DurableMark;
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use holdfast_wire::scrub::{ScrubCommand, ScrubState, UnreadableObject};
use holdfast_wire::split::{Prepared, Split, SplitPoint, SplitPointQuery, SplitRefusal, SplitRequest};
use holdfast_wire::traffic::TrafficSlot;
use holdfast_wire::transport::{Announcement, encode};
use holdfast_wire::worker::WorkerStatus;

use crate::blob::{BlobFileState, BlobForm, HeldBlob};
use crate::index::command::CommandOutcome;
use crate::plan::change::{PlacementRefusal, PlacementRequest};
use crate::position::Ballot;

pub use self::custody::{
    BlobQuery, CopyConfirmation, CopyQuery, CustodyReport, Demand, FileQuery, IntactFiles, Probe, ProbedFile,
    RestoreRequest, UnreadableReport, VerifiedReport,
};
pub use self::raft::{
    Append, AppendProgress, Appended, Extent, LeadershipTransfer, RoundQuery, RoundRequest, RoundResponse,
    SnapshotHead, VoteQuery, VoteReply,
};
pub use self::shard::{AbortBatch, InventoryQuery, ShardCommand, ShardInventory};
pub use self::speed::{DiskTest, LinkTest, LinkTiming};

// Raft. The transport gives the paths below `/raft/` priority.

/// The payload holds the entries.
pub const APPEND: Endpoint<Append, Appended> = Endpoint::since(1, "/raft/append");
/// Returns `None` if the node does not have the group.
pub const APPEND_PROGRESS: Endpoint<GroupId, Option<AppendProgress>> = Endpoint::since(6, "/raft/append-progress");
pub const VOTE: Endpoint<VoteQuery, VoteReply> = Endpoint::since(1, "/raft/vote");
pub const TRANSFER: Endpoint<LeadershipTransfer, ()> = Endpoint::since(1, "/raft/transfer");
pub const ROUND: Endpoint<RoundRequest, Vec<RoundResponse>> = Endpoint::since(1, "/raft/round");
/// The payload holds the rows. Returns the receiver's vote.
pub const SNAPSHOT: Endpoint<SnapshotHead, Ballot> = Endpoint::since(1, "/snapshot");

// Membership and versions.

/// Swaps the IP addresses that two processes know.
pub const ANNOUNCE: Endpoint<Announcement, Announcement> = Endpoint::since(2, "/announce");
/// Tells a node the sender's peer address.
pub const INVITE: Endpoint<String, ()> = Endpoint::since(2, "/invite");
/// Returns a node's peer address, if it is known.
pub const ADDRESS: Endpoint<NodeId, Option<String>> = Endpoint::since(5, "/address");
/// Returns the marks that the receiver has seen of a node.
pub const MARKS: Endpoint<NodeId, Vec<DurableMark>> = Endpoint::since(2, "/marks");
/// Takes the cluster's format, and returns once the node has adopted it.
pub const FORMAT_REPORT: Endpoint<u8, FormatReport> = Endpoint::since(5, "/format");

// From the root leader to the shards.

pub const SHARD: Endpoint<ShardCommand, CommandOutcome> = Endpoint::since(1, "/shard/propose");
pub const INVENTORY: Endpoint<InventoryQuery, ShardInventory> = Endpoint::since(4, "/shard/inventory");
/// Returns whether the shard had many uploads, and has aborted a batch of them.
pub const ABORT_BATCH: Endpoint<AbortBatch, bool> = Endpoint::since(3, "/shard/abort-uploads");
pub const MIDDLE: Endpoint<SplitPointQuery, Option<SplitPoint>> = Endpoint::since(2, "/split/middle");
pub const PREPARED: Endpoint<Split, Prepared> = Endpoint::since(2, "/split/prepared");
/// Asks the root group whether the split that was to create a shard has been cancelled for good.
pub const SPLIT_CANCELLED: Endpoint<GroupId, bool> = Endpoint::since(6, "/split/cancelled");
/// Tells a node whether rebalancing is paused.
pub const FIGURES: Endpoint<Pause, NodeFigures> = Endpoint::since(1, "/figures");

// To the root leader.

pub const PLACE: Endpoint<PlacementRequest, Result<(), PlacementRefusal>> = Endpoint::since(4, "/place");
pub const SPLIT: Endpoint<SplitRequest, Result<(Split, SplitPoint), SplitRefusal>> = Endpoint::since(2, "/split");
/// Pauses or resumes rebalancing; `None` changes nothing.
pub const BALANCE: Endpoint<Option<bool>, Balance> = Endpoint::since(1, "/balance");
/// Returns the lowest ID that has not been assigned.
pub const NEXT_NODE_ID: Endpoint<(), NodeId> = Endpoint::since(6, "/next-node-id");

// The custody of blobs.

/// Returns the length of the node's copy. Only release 0.3.0 sends it.
pub const HOLDS: Endpoint<BlobQuery, Option<u64>> = Endpoint::since(1, "/blob/holds");
/// Returns the length and the form of the node's file.
pub const HOLDS_FORM: Endpoint<BlobQuery, Option<HeldBlob>> = Endpoint::since(3, "/blob/holds-form");
/// Returns whether a member has its share of a referenced blob on disk.
pub const HOLDS_SHARE: Endpoint<BlobQuery, bool> = Endpoint::since(3, "/blob/share");
/// Returns whether the node has an intact file.
pub const INTACT: Endpoint<BlobQuery, bool> = Endpoint::since(2, "/blob/sound");
/// Returns the form of the node's file, if it is intact.
pub const INTACT_FORM: Endpoint<BlobQuery, Option<BlobForm>> = Endpoint::since(3, "/blob/intact-form");
pub const PROBE: Endpoint<Probe, ProbedFile> = Endpoint::since(6, "/blob/probe");
pub const EXAMINE: Endpoint<BlobQuery, BlobFileState> = Endpoint::since(4, "/blob/examine");
pub const CHECK_FILES: Endpoint<FileQuery, IntactFiles> = Endpoint::since(5, "/blob/check");
pub const CONFIRM_COPIES: Endpoint<CopyQuery, CopyConfirmation> = Endpoint::since(3, "/blob/confirm");
/// Makes a node fetch a blob that no entry references yet. Returns whether the node now has it.
pub const PULL: Endpoint<BlobQuery, bool> = Endpoint::since(2, "/blob/pull");
/// Returns whether the node now has a synced copy. Fails with `NoSpace` if the copy does not fit on its disk.
pub const RESTORE: Endpoint<RestoreRequest, bool> = Endpoint::since(3, "/blob/restore");
/// Keeps the files of these blobs for a read.
pub const LEASE: Endpoint<Vec<BlobId>, ()> = Endpoint::since(5, "/blob/lease");
/// Makes a group's leader commit an entry behind every write that it has admitted. Returns the entry's index.
pub const FENCE: Endpoint<GroupId, u64> = Endpoint::since(6, "/blob/fence");
/// Deletes a blob unless an entry references it.
pub const RECLAIM: Endpoint<BlobQuery, ()> = Endpoint::since(1, "/blob/reclaim");
pub const REPORT: Endpoint<GroupId, CustodyReport> = Endpoint::since(2, "/custody/report");
pub const VERIFY: Endpoint<Demand, VerifiedReport> = Endpoint::since(5, "/custody/verify");
/// Returns `true` if the blob is lost, `false` if a node that is down may have it, and `None` if neither is known.
pub const BLOB_LOSS: Endpoint<(GroupId, BlobId), Option<bool>> = Endpoint::since(5, "/backup/blob-loss");

// The tests of a slow node.

/// Returns whether the node has passed the test.
pub const DISK_TEST: Endpoint<DiskTest, bool> = Endpoint::since(6, "/speed/disk");
pub const LINK_TEST: Endpoint<LinkTest, Option<LinkTiming>> = Endpoint::since(6, "/speed/link");
/// Returns the payload.
pub const ECHO: Endpoint<(), ()> = Endpoint::since(6, "/speed/echo");

// What nodes keep in memory for the gateways.

pub const AUDIT_PUBLISH: Endpoint<Vec<AuditEntry>, ()> = Endpoint::since(2, "/audit/tell");
pub const AUDIT_FIND: Endpoint<AuditFilter, Vec<AuditEntry>> = Endpoint::since(2, "/audit/find");
pub const TRAFFIC_PUBLISH: Endpoint<TrafficSlot, ()> = Endpoint::since(5, "/traffic/publish");
pub const TRAFFIC_FIND: Endpoint<(), Vec<TrafficSlot>> = Endpoint::since(5, "/traffic/find");
/// Returns the state before the request.
pub const SIGN_IN: Endpoint<SignInRequest, SignInState> = Endpoint::since(4, "/keys/sign-in");
pub const KEYS_PUBLISH: Endpoint<KeyReport, ()> = Endpoint {
    route: Route::since(3, "/keys/publish"),
    request: Codec { encode: |report: &KeyReport| encode(&report.message()), decode: KeyReport::decode },
    response: Codec::POSTCARD,
};
pub const KEYS_FIND: Endpoint<(), FoundReports> = Endpoint {
    route: Route::since(3, "/keys/find"),
    request: Codec::POSTCARD,
    response: Codec { encode: FoundReports::encode, decode: FoundReports::decode },
};
/// As [`KEYS_FIND`], but the reports have the gateways' workers.
pub const GATEWAY_WORKERS: Endpoint<(), FoundReports> = Endpoint {
    route: Route::since(4, "/workers/gateways"),
    request: Codec::POSTCARD,
    response: Codec { encode: FoundReports::encode_with_workers, decode: FoundReports::decode_with_workers },
};

// Administration.

pub const WORKERS: Endpoint<(), Vec<WorkerStatus>> = Endpoint::since(2, "/workers");
pub const SCRUB: Endpoint<ScrubCommand, ScrubState> = Endpoint::since(1, "/scrub");
/// Lists some of the objects whose data no node can supply or rebuild.
pub const SCRUB_LOST: Endpoint<(), Vec<String>> = Endpoint::since(3, "/scrub/lost");
/// As [`SCRUB_LOST`], but with the objects that a silent node may still save.
pub const SCRUB_UNREADABLE: Endpoint<(), Vec<UnreadableObject>> = Endpoint::since(4, "/scrub/unreadable");
pub const PURGED: Endpoint<PurgedQuery, PurgeReport> = Endpoint::since(5, "/undelete/purged");
pub const FAULT: Endpoint<FaultCommand, FaultResponse> = Endpoint::since(1, "/fault");
