//! The messages between the root leader and the leaders of shards.

use std::collections::BTreeSet;

use holdfast_wire::id::{BucketId, Epoch, GroupId};
use holdfast_wire::trailing::TrailingField;
use serde::{Deserialize, Serialize};

use crate::index::command::Command;

/// A command that the root leader sends to a shard's leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardCommand {
    pub group: GroupId,
    pub command: Command,
    /// The format that the root group has committed. The shard is raised to it first, so it never gets a bucket, and
    /// with it writes, in an older format.
    pub format: TrailingField<u8>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct InventoryQuery {
    pub group: GroupId,
    /// The digest of the buckets that the shard should have.
    pub expected: u64,
    /// The first and last ID of the buckets in question.
    pub ids: TrailingField<(BucketId, BucketId)>,
}

/// What a shard has received from the root group.
#[derive(Debug, Serialize, Deserialize)]
pub struct ShardInventory {
    /// The epoch of its range, if it has one.
    pub epoch: Option<Epoch>,
    /// The fingerprint of each bucket; `None` if it has exactly the expected ones.
    pub buckets: Option<BTreeSet<u64>>,
}

/// A request to a shard's leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AbortBatch {
    pub group: GroupId,
    pub bucket: BucketId,
}
