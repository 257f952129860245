//! Online shard splits.

use serde::{Deserialize, Serialize};

use crate::id::{BucketId, GroupId, NodeId};
use crate::trailing::TrailingField;

/// The most splits that are under way at once, in a finalized cluster.
pub const SPLITS_MAX: usize = 8;

/// A request to split a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitRequest {
    pub shard: GroupId,
    /// Whether to only report the expected result.
    pub dry_run: bool,
}

/// What the two halves of a split are to share evenly.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SplitGoal {
    /// The objects and versions.
    #[default]
    Rows,
    /// Their bytes. Directories in which clients may rename objects stay whole.
    Bytes,
    /// The bytes that were written in the last minutes. Such directories stay whole here too.
    Writes,
    /// The bytes, whichever directory that divides.
    Room,
}

/// A request for the best point at which to split a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitPointQuery {
    pub shard: GroupId,
    /// Earlier releases know only [`SplitGoal::Rows`].
    pub goal: TrailingField<SplitGoal>,
    /// Buckets with a lower ID are older than the marks that renames leave.
    pub first_tracked: TrailingField<BucketId>,
}

/// The best point at which to split a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitPoint {
    /// The first point of the upper half.
    pub at: u64,
    /// Objects and versions of the lower and the upper half, estimated from a sample.
    pub rows: [u64; 2],
}

/// The reason for an automatic split.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SplitReason {
    /// The shard has this many objects and versions.
    Rows(u64),
    /// The shard holds this many bytes.
    Bytes(u64),
    /// The leader's node uses this percentage of its CPU, mostly for this shard.
    Cpu(u32),
    /// The cluster has too few shards for its nodes, and this one is the largest.
    FewShards,
    /// The shard takes this percentage of a disk that is much fuller than others. Like the reasons below, it occurs only
    /// in a finalized cluster.
    Share(u32),
    /// The same, and that disk is nearly full.
    FullDisk(u32),
    /// Clients write this many bytes per second to the shard, and its disks are much busier than others.
    Writes(u64),
}

impl SplitReason {
    pub fn goal(self) -> SplitGoal {
        match self {
            Self::Rows(_) | Self::Bytes(_) | Self::Cpu(_) | Self::FewShards => SplitGoal::Rows,
            Self::Share(_) => SplitGoal::Bytes,
            Self::FullDisk(_) => SplitGoal::Room,
            Self::Writes(_) => SplitGoal::Writes,
        }
    }
}

/// Which shard is split, and where.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Split {
    /// The shard. It keeps the points before `at`.
    pub parent: GroupId,
    /// The new shard, which gets the points from `at` on.
    pub child: GroupId,
    /// A point of the hash space.
    pub at: u64,
}

/// A member's progress in preparing a split, which makes the split itself fast.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prepared {
    /// The number of rows already copied to their destination.
    pub rows: u64,
    /// Whether only frequently changing rows remain to be copied.
    pub ready: bool,
    /// Whether a running backup needs the shard to stay unsplit.
    pub held: bool,
}

/// The progress of a split.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitProgress {
    pub split: Split,
    /// The number of rows that the slowest member has copied to their destination.
    pub rows: u64,
    /// Members that are not ready.
    pub waits_for: Vec<NodeId>,
}

/// The reason why a split is rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum SplitRefusal {
    /// The map has no such shard.
    #[error("there is no shard {0}")]
    NoSuchShard(GroupId),
    /// This shard is being split, and is either the requested one or one of too many.
    #[error("shard {0} is being split: try again when that has finished")]
    UnderWay(GroupId),
    /// All of the shard's data hashes to one point.
    #[error("shard {0} cannot be split: it needs at least two keys, or two directories of an older bucket")]
    Indivisible(GroupId),
    /// A process is too old to read the records that a split would store.
    #[error("{0}")]
    TooEarly(String),
}
