//! A bucket's history, with which its keys can be rewound to any time in a window.
//!
//! The state at a time includes the changes of that millisecond. All times are Unix milliseconds of a shard's leader.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::bucket::Bucket;
use crate::id::{BlobId, BucketId, ObjectKey, Seq};
use crate::recovery::{ShardTimes, StepDetail, UndeleteSource};
use crate::trailing::TrailingField;

/// The longest window, in days.
pub const DAYS_MAX: u32 = 3650;
/// The most slots that an [`ActivityQuery`] may have.
pub const SLOTS_MAX: u32 = 500;
/// A retained object counts as at least this many bytes, so that a quota also bounds the rows of empty objects.
pub const RETAINED_BYTES_MIN: u64 = 4096;
/// A change counts as this many bytes, in addition to its key and the ACL and tags that it records.
pub const CHANGE_BYTES: u64 = 256;
/// How far ahead of the leader's clock a rewind may be recorded. The time comes from a client's cursor, and a key's later
/// changes cannot be recorded before it.
pub const LEAD_MAX_MS: u64 = 5000;
/// A page of a plan ends once its steps copy this many bytes of inline bodies, because its write blocks the shard.
pub const PAGE_INLINE_BYTES: u64 = 2 << 20;

/// How long a bucket keeps its earlier states.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryWindow {
    pub days: u32,
    /// The length of a day in milliseconds, which tests shorten.
    pub day_ms: u64,
}

impl HistoryWindow {
    pub fn of(bucket: &Bucket) -> Option<Self> {
        bucket.configuration.relations.history
    }

    pub fn ms(self) -> u64 {
        self.day_ms.saturating_mul(self.days.into())
    }

    /// The inverse of `to_string`.
    pub fn decode(text: &str) -> Option<Self> {
        let (days, day_ms) = text.strip_prefix("days=")?.split_once(" day_ms=")?;
        Some(Self { days: days.parse().ok()?, day_ms: day_ms.parse().ok()? })
    }
}

impl fmt::Display for HistoryWindow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "days={} day_ms={}", self.days, self.day_ms)
    }
}

/// A change of a bucket's window. Only callers with the admin token may send [`Shorten`](Self::Shorten).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HistoryChange {
    /// Starts the history or lengthens its window. It is rejected if the window is longer already.
    Extend(HistoryWindow),
    /// Sets any window, or turns the history off. What is outside the window is erased.
    Shorten(Option<HistoryWindow>),
}

/// The exact size of a history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryUsage {
    /// The number of removed objects that it holds.
    pub objects: u64,
    /// Their size in bytes, before encryption, and at least [`RETAINED_BYTES_MIN`] for each, plus that of the changes
    /// since format 6. It is also part of the bucket's [`Usage`](crate::usage::Usage).
    pub bytes: u64,
    /// The number of recorded changes.
    pub changes: u64,
}

impl HistoryUsage {
    pub fn plus(self, other: Self) -> Self {
        Self {
            objects: self.objects.saturating_add(other.objects),
            bytes: self.bytes.saturating_add(other.bytes),
            changes: self.changes.saturating_add(other.changes),
        }
    }

    pub fn less(self, part: Self) -> Self {
        Self {
            objects: self.objects.saturating_sub(part.objects),
            bytes: self.bytes.saturating_sub(part.bytes),
            changes: self.changes.saturating_sub(part.changes),
        }
    }
}

/// How often keys got another current object, and how often they lost it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeCounts {
    pub writes: u64,
    pub deletes: u64,
}

/// A bucket's history in one shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryState {
    /// The window in milliseconds; `None` while the rows of a history that was turned off are being erased.
    pub keep_ms: Option<u64>,
    /// The earliest time to which the shard can rewind.
    pub horizon_ms: u64,
    /// No row is older than this; `None` if there are no rows.
    pub oldest_ms: Option<u64>,
    /// No change is newer than this.
    pub latest_ms: u64,
    /// Running totals. Only their differences have a meaning.
    pub totals: ChangeCounts,
    pub usage: HistoryUsage,
}

impl HistoryState {
    /// The time up to which rows are no longer needed, inclusive.
    pub fn cutoff_ms(&self, now_ms: u64) -> u64 {
        self.keep_ms.map_or(u64::MAX, |keep_ms| now_ms.saturating_sub(keep_ms).max(self.horizon_ms))
    }

    /// Whether the shard replaces one that was lost before [`oldest_ms`](Self::oldest_ms), and lacks its changes.
    pub fn replaces_lost_shard(&self) -> bool {
        self.horizon_ms == 0
    }

    /// Whether format 5 has not kept the time of that loss.
    pub fn has_undated_loss(&self) -> bool {
        self.replaces_lost_shard() && self.oldest_ms.is_none()
    }

    /// Whether there may be something to erase.
    pub fn is_due(&self, now_ms: u64) -> bool {
        self.keep_ms.is_none() || self.oldest_ms.is_some_and(|oldest_ms| oldest_ms <= self.cutoff_ms(now_ms))
    }
}

/// A read of a shard's histories.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HistoryQuery {
    /// The states of these buckets' histories.
    States(Vec<BucketId>),
    Activity(ActivityQuery),
    Plan(RewindQuery),
    /// Release 0.3.0 cannot read this query and the following ones, which need no history.
    Times(BucketId),
    /// What an undelete would restore. Without `seq`, it is the newest object.
    Source {
        bucket: BucketId,
        key: ObjectKey,
        seq: Option<Seq>,
    },
    /// Which of these blobs the shard's members cannot supply. They read files for `read_ms`.
    Unreadable {
        blobs: Vec<BlobId>,
        read_ms: u32,
        /// Whether a large file counts only once it has been read to its end. Otherwise it then only has to open.
        must_read: bool,
    },
    /// [`Plan`](Self::Plan) for `ack=all`. The leader responds once every voter has the keys that the page skips.
    DurablePlan(RewindQuery),
}

impl HistoryQuery {
    /// The bucket that it concerns; `None` if there may be several.
    pub fn bucket(&self) -> Option<BucketId> {
        match self {
            Self::States(_) | Self::Unreadable { .. } => None,
            Self::Times(bucket) | Self::Source { bucket, .. } => Some(*bucket),
            Self::Activity(query) => Some(query.bucket),
            Self::Plan(query) | Self::DurablePlan(query) => Some(query.bucket),
        }
    }
}

/// Counts the changes in consecutive slots of time. Changes are counted by the second.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActivityQuery {
    pub bucket: BucketId,
    pub from_ms: u64,
    pub slot_ms: u64,
    /// At most [`SLOTS_MAX`].
    pub slots: u32,
}

/// Lists one page of the keys that differ from what they were at `to_ms`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RewindQuery {
    pub bucket: BucketId,
    pub to_ms: u64,
    /// Only keys with this prefix.
    pub prefix: String,
    /// Whether to leave out the keys that were absent at that time.
    pub keep_new: bool,
    /// [`RewindPlan::next`] of the previous page.
    pub after: Option<HistoryPosition>,
}

/// How far the changes of a shard have been read. It stays valid in both halves of a split.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryPosition {
    /// The time of the shard's newest change when the first page was read. Later changes are not read.
    pub until_ms: u64,
    /// The time of the last row that was read, and the rest of its key.
    pub time_ms: u64,
    pub rest: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HistoryResponse {
    States(Vec<(BucketId, HistoryState)>),
    /// One entry for each slot.
    Activity(Vec<ChangeCounts>),
    Plan(RewindPlan),
    /// The shard keeps no history of the bucket.
    Off,
    /// The time is before the shard's horizon.
    TooOld {
        horizon_ms: u64,
    },
    Times(ShardTimes),
    Source(Box<UndeleteSource>),
    /// `None` while files are still being read.
    Unreadable(Option<Vec<BlobId>>),
}

// For the response of 0.3.0, which has no entries for the steps.
crate::needed_for_protocol!(5);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RewindPlan {
    /// Few enough for one [`Rewind`]. It may be empty although more pages follow.
    pub steps: Vec<PlannedStep>,
    pub next: Option<HistoryPosition>,
    /// One entry for each step. Release 0.3.0 sends none.
    pub details: TrailingField<Vec<StepDetail>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedStep {
    pub step: RewindStep,
    /// The size of the object that comes back, or else of the one that is deleted.
    pub size: u64,
    /// Whether the object that should come back is gone, because a restore or salvage has lost it.
    pub is_lost: bool,
}

/// What a rewind does to one key. `None` stands for no object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RewindStep {
    pub key: ObjectKey,
    /// The step is rejected with `SourceChanged` if the key has another object by now.
    pub current: Option<Seq>,
    /// The step is rejected with `NotKept` if this object is gone.
    pub target: Option<Seq>,
}

/// Gives keys of one shard their earlier objects. The outcome is `Deleted`, with one result for each step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rewind {
    pub bucket: BucketId,
    /// The history records the steps after this time even if the leader's clock is a few seconds behind, so that a
    /// rewind to it undoes them in every shard.
    pub undo_ms: u64,
    pub steps: Vec<RewindStep>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_is_stored_as_this_text() {
        let window = HistoryWindow { days: 7, day_ms: 86_400_000 };
        assert_eq!(window.to_string(), "days=7 day_ms=86400000");
        assert_eq!(HistoryWindow::decode("days=7 day_ms=86400000"), Some(window));
        assert_eq!(HistoryWindow::decode("days=7"), None);
    }
}
