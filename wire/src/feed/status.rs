//! The state of feeds, for operators.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::id::{BucketId, GroupId};
use crate::placement::HashRange;

/// Changes that a reader will never get.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// The log index at which the gap last grew. It identifies the gap when it is reported as announced.
    pub index: u64,
    /// When the gap last grew, in Unix milliseconds.
    pub time_ms: u64,
    /// The number of changes lost since the last announcement; 0 if it is unknown.
    pub lost: u64,
    pub cause: GapCause,
    /// Whether the target has confirmed the announcement.
    pub announced: bool,
}

/// Why changes were lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GapCause {
    /// The backlog reached `changes-max`.
    Overflow,
    /// An operator dropped parked changes.
    Dropped,
    /// The cluster was restored from a backup or salvaged.
    Restored,
    /// A migration was aborted, which discards the writes that were made during it.
    MigrationAborted,
}

impl GapCause {
    /// The name in events and in the admin API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Overflow => "overflow",
            Self::Dropped => "dropped",
            Self::Restored => "restored",
            Self::MigrationAborted => "migration-aborted",
        }
    }
}

/// The feeds of one shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardFeeds {
    pub group: GroupId,
    /// The range of the keys that the figures cover.
    pub range: HashRange,
    /// The shard's share of its leader's `changes-max`, in bytes.
    pub limit: u64,
    pub feeds: Vec<FeedStatus>,
}

impl ShardFeeds {
    /// Divides the reports of several shards by bucket.
    pub fn by_bucket(shards: &[Self]) -> BTreeMap<BucketId, Vec<Self>> {
        let mut divided = BTreeMap::<BucketId, Vec<Self>>::new();
        for shard in shards {
            for feed in &shard.feeds {
                divided.entry(feed.bucket).or_default().push(Self { feeds: vec![feed.clone()], ..*shard });
            }
        }
        divided
    }
}

/// Which feeds a shard reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FeedSelection {
    /// Those in which replication has work. Any other bucket has no backlog, parked key or unannounced gap there.
    Replicating,
    Of(Vec<BucketId>),
}

/// One bucket's feed in one shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedStatus {
    pub bucket: BucketId,
    pub name: String,
    /// The number of stored changes, including those that are only kept for clients that pull.
    pub changes: u64,
    /// The size of the stored and the parked changes.
    pub bytes: u64,
    /// Whether writes are refused because of a strict reader's backlog.
    pub refusing: bool,
    /// No change has a higher log index.
    pub last: u64,
    /// The log index of the last change that a pass has added; 0 if there is none.
    pub last_difference: u64,
    pub readers: Vec<ReaderStatus>,
}

/// One reader in one shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReaderStatus {
    pub name: String,
    pub strict: bool,
    /// Every change up to this log index is confirmed, parked or lost.
    pub cursor: u64,
    /// For replication, the [round](crate::replication::ReplicationLink::round) that the shard knows.
    pub round: u64,
    /// For replication, a time that no change in the backlog or among the parked ones precedes, in Unix milliseconds.
    pub oldest_ms: Option<u64>,
    /// The number of changes that are neither confirmed nor parked. After a split, a large backlog is overestimated.
    pub backlog: u64,
    /// The estimated size of the backlog and the parked changes.
    pub backlog_bytes: u64,
    /// The age of the oldest change of the backlog in milliseconds; 0 without a backlog.
    pub lag_ms: u64,
    /// The number of parked changes.
    pub parked: u64,
    /// For how long the reader has continuously had parked changes, in milliseconds.
    pub parked_for_ms: u64,
    /// The number of changes that the reader has lost since it was created.
    pub lost: u64,
    /// The latest gap.
    pub gap: Option<Gap>,
    /// The error that the sender last reported. It is cleared by a report without one.
    pub error: Option<String>,
}
