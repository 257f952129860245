//! A shard that becomes two while it serves.

use serde::{Deserialize, Serialize};

use crate::id::{GroupId, NodeId};

/// The path of a [`SplitOrder`] for root's leader. Answered with a `Result<(Split, Middle), SplitRefusal>`.
pub const SPLIT: &str = "/split";
/// The path of a [`Split`] for a member of the shard. Answered with its [`Prepared`].
pub const PREPARED: &str = "/split/prepared";
/// The path of a [`GroupId`] for a member of the shard. Answered with an `Option<Middle>`.
pub const MIDDLE: &str = "/split/middle";

/// That a shard is to be split.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitOrder {
    /// The shard.
    pub shard: GroupId,
    /// Whether only to say what would come of it.
    pub dry_run: bool,
}

/// Where a shard divides best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Middle {
    /// The first point of the upper half.
    pub at: u64,
    /// Objects and versions of the lower and the upper half, estimated from a sample.
    pub rows: [u64; 2],
}

/// Why a shard is to split by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SplitReason {
    /// It has so many objects and versions.
    Rows(u64),
    /// It holds so many bytes.
    Bytes(u64),
    /// Its leader's node uses so many percent of its CPU, mostly for this shard.
    Cpu(u32),
    /// The cluster has too few shards for its nodes, and this one is the largest.
    FewShards,
}

/// Which shard is split, and where.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Split {
    /// The shard. It keeps the points before `at`.
    pub parent: GroupId,
    /// The new one, which gets the others.
    pub child: GroupId,
    /// A point of the hash space.
    pub at: u64,
}

/// How far a member has come with what makes a split quick.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prepared {
    /// Rows that stand where they will belong.
    pub rows: u64,
    /// Whether only those are missing that change all the time.
    pub ready: bool,
    /// Whether a backup is under way, which wants the shard as it is.
    pub held: bool,
}

/// How far a split is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitProgress {
    /// Which.
    pub split: Split,
    /// Rows that the slowest of its members has brought to where they will belong.
    pub rows: u64,
    /// Members that are not ready.
    pub waits_for: Vec<NodeId>,
}

/// Why a shard is not split.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum SplitRefusal {
    /// The map has no such shard.
    #[error("there is no shard {0}")]
    NoSuchShard(GroupId),
    /// One at a time.
    #[error("shard {0} is being split: one shard at a time")]
    UnderWay(GroupId),
    /// All that it holds belongs together.
    #[error(
        "shard {0} holds nothing that could be divided: that takes two keys, or two directories of an older bucket"
    )]
    Indivisible(GroupId),
    /// Somebody could not read what it would store.
    #[error("{0}")]
    TooEarly(String),
}
