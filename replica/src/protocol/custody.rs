//! The messages with which members ask each other about their files of blobs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_wire::handover::{Requester, Unverified};
use holdfast_wire::heartbeat::UnreadableBlobs;
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use holdfast_wire::placement::HashRange;
use holdfast_wire::trailing::TrailingField;
use serde::{Deserialize, Serialize};

use crate::blob::BlobForm;

/// Identifies a blob in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BlobQuery {
    pub group: GroupId,
    pub blob: BlobId,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Probe {
    pub file: BlobQuery,
    pub read_time: Duration,
    pub must_read: bool,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum ProbedFile {
    Usable(BlobForm),
    Unusable,
    BeingRead,
}

/// Asks a member to read its files of some blobs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FileQuery {
    pub group: GroupId,
    pub blobs: Vec<BlobId>,
    /// The member stops reading after this time.
    pub read_time: Duration,
}

/// The response to a [`FileQuery`], according to the committed state.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct IntactFiles {
    pub range: Option<HashRange>,
    /// The queried blobs that the shard references. Each has a form if the member votes, and has verified its share.
    pub referenced: BTreeMap<BlobId, Option<BlobForm>>,
}

/// A batch of blobs that a leader wants to code.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CopyQuery {
    pub group: GroupId,
    /// The leader's applied log index, which covers these blobs and the previous batch.
    pub applied: u64,
    pub blobs: Vec<BlobId>,
}

/// A voter's response to a [`CopyQuery`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyConfirmation {
    /// The voter is still encoding the previous batch.
    Busy,
    /// The blobs of which the voter has an intact, durable copy that nothing is about to replace.
    Intact(Vec<BlobId>),
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct RestoreRequest {
    pub blob: BlobQuery,
    pub len: u64,
}

/// What one member has of a group's blobs. After a split it covers only the half that the shard has kept.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CustodyReport {
    /// Up to this log index the member lacks no blob.
    pub whole_to: u64,
    /// Up to this log index, the member lacks only blobs of which no node in the cluster reports an intact copy.
    pub obtainable_to: u64,
    /// How many blobs it lacks.
    pub missing: u64,
    /// Some blobs that it has failed to fetch.
    pub failing: Vec<BlobId>,
    /// `None` if it lacks no unreadable blob, or runs an older release.
    pub unreadable: TrailingField<UnreadableReport>,
}

impl CustodyReport {
    /// Up to this log index, the member has every blob that the responding nodes can supply or rebuild.
    pub fn reachable_to(&self) -> u64 {
        self.unreadable.0.as_ref().map_or(self.obtainable_to, |unreadable| unreadable.blobs.reachable_to)
    }

    /// Whether the disk of `node` may have something of a blob that is unreadable for this member.
    pub fn relies_on(&self, node: NodeId) -> bool {
        self.unreadable.0.as_ref().is_some_and(|unreadable| !unreadable.dispensable.contains(&node))
    }

    /// Up to this log index, the member lacks no blob that `node` could help it to get.
    pub fn whole_without(&self, node: NodeId) -> u64 {
        if self.unreadable.0.is_none() || self.relies_on(node) { self.whole_to } else { self.reachable_to() }
    }
}

/// The results of a member's surveys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnreadableReport {
    pub blobs: UnreadableBlobs,
    /// The nodes whose disks are known to add nothing to any of these blobs.
    pub dispensable: BTreeSet<NodeId>,
}

/// Identifies one handover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Demand {
    pub group: GroupId,
    /// The log index of the group's membership.
    pub membership: u64,
    pub leaving: NodeId,
    pub requester: Requester,
}

/// A member's report that includes all findings of its verification, or why there is none.
pub type VerifiedReport = Result<CustodyReport, Unverified>;
