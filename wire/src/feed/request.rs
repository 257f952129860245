//! The requests that read feeds and move cursors.
//!
//! ```text
//! gateway ─▶ every node     Claim     waits for readers with work, in the shards that the node leads
//! gateway ─▶ shard leader   Backlog   waits for changes; renews the lease
//! gateway ─▶ shard leader   Parked    reads parked changes, to retry them
//! gateway ─▶ shard leader   Advance   reports what is confirmed and what must be parked; renews the lease
//! ```
//!
//! A lease exists only in the leader's memory. Two senders for one reader cause duplicates, but no loss or reordering.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Change, ChangeId, FeedSelection, Gap, ShardFeeds};
use crate::id::{BucketId, BucketName, GroupId, ObjectKey};
use crate::placement::HashRange;
use crate::replication::{ShardHistory, TimelinePosition};
use crate::trailing::TrailingField;

/// How long a lease lasts without being renewed.
pub const LEASE: Duration = Duration::from_secs(10);
/// The longest wait that a request may ask for.
pub const WAIT_MAX: Duration = Duration::from_secs(20);
/// A page ends with the log entry that brings it to this many changes.
pub const PAGE_MAX: u32 = 1000;
/// Error messages are cut to this many bytes when they are stored.
pub const ERROR_MAX: usize = 200;

/// A random number that identifies a gateway process as a sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SenderId(pub u64);

/// One reader in one shard.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ReaderRef {
    pub group: GroupId,
    pub bucket: BucketId,
    /// The name of the target's remote, or [`READER`](crate::replication::READER).
    pub name: String,
}

/// A request about feeds. All but `Claim` go to a shard's leader, and all may be repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FeedRequest {
    /// Leases readers that have work and no sender. The response is [`FeedResponse::Assigned`], which may name a reader
    /// that the sender already works on.
    Claim {
        sender: SenderId,
        /// Whether the gateway runs in the node's own process. Such a gateway is preferred.
        local: bool,
        wait_ms: u32,
    },
    /// Reads the changes after the cursor or after `after`, whichever is later.
    Backlog {
        reader: ReaderRef,
        sender: SenderId,
        /// A log index: the `upto` of the previous page, or 0.
        after: u64,
        limit: u32,
        /// How long to wait if there is no change. It must be well below [`LEASE`].
        wait_ms: u32,
    },
    /// Reads parked changes, ordered by key and then by ID.
    Parked {
        reader: ReaderRef,
        /// Skip all keys up to and including this one.
        after: Option<ObjectKey>,
        limit: u32,
    },
    /// Records progress. It is recorded even if the lease has been lost.
    Advance {
        reader: ReaderRef,
        sender: SenderId,
        progress: Progress,
        /// Why deliveries currently fail, for the operator.
        error: Option<String>,
    },
    /// Ends a lease.
    Release {
        reader: ReaderRef,
        sender: SenderId,
        /// Whether this sender fails at everything, so that another gateway should be tried first.
        failing: bool,
    },
    /// Asks the reader's sender to retry all parked changes now.
    RetryParked { reader: ReaderRef },
    /// Drops some parked changes, of one key or of any. This is a gap. Repeat it until nothing is dropped.
    DropParked { reader: ReaderRef, key: Option<ObjectKey> },
    /// Reads changes for a client that keeps its own cursor.
    Pull { group: GroupId, pull: Pull },
    /// Reads the state of one bucket's feed in the shard, or of all feeds.
    Status { group: GroupId, bucket: Option<BucketId> },
    /// Reads what the shard knows about the positions and times of a bucket's versions. Since protocol version 4.
    History { group: GroupId, bucket: BucketId },
    /// Like `Status`, for some feeds. Requires format 5.
    Select { group: GroupId, selection: FeedSelection },
    /// Looks for positions in the shard's timeline. Requires format 6.
    FindLost { group: GroupId, positions: Vec<TimelinePosition> },
}

impl FeedRequest {
    /// How long the node may wait for changes before it responds.
    pub fn wait(&self) -> Duration {
        let ms = match self {
            Self::Claim { wait_ms, .. } | Self::Backlog { wait_ms, .. } => *wait_ms,
            Self::Pull { pull, .. } => pull.wait_ms,
            Self::Parked { .. } | Self::Advance { .. } | Self::Release { .. } => 0,
            Self::RetryParked { .. } | Self::DropParked { .. } | Self::Status { .. } | Self::History { .. } => 0,
            Self::Select { .. } | Self::FindLost { .. } => 0,
        };
        Duration::from_millis(ms.into()).min(WAIT_MAX)
    }
}

/// What a sender has achieved.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Every change up to this log index is confirmed, matches no rule, or is in `park`. A cursor never moves back.
    pub to: u64,
    /// Changes to park, at most [`PAGE_MAX`] plus one entry's. One that is beyond `to` is ignored; for one that is
    /// already parked, only the error is updated.
    pub park: Vec<Parking>,
    /// Parked changes that are now confirmed or match no rule, at most [`PAGE_MAX`].
    pub unpark: Vec<(ObjectKey, ChangeId)>,
    /// The [`index`](Gap::index) of a gap that the target has been told of.
    pub announced: Option<u64>,
}

/// A change that must be set aside, so that the cursor can pass it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parking {
    pub key: ObjectKey,
    pub id: ChangeId,
    /// The last error; empty if the change only waits behind an earlier one of its key.
    pub error: String,
}

/// A change that has been set aside.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParkedChange {
    pub change: Change,
    /// See [`Parking::error`].
    pub error: String,
}

/// A read of the changes in one hash range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pull {
    pub bucket: BucketId,
    /// The shard that holds the first point responds, for as much of the range as it holds.
    pub range: HashRange,
    /// Only changes of keys with this prefix.
    pub prefix: String,
    /// A log index: the `upto` of the previous page. `None` returns the current position and no changes.
    pub after: Option<u64>,
    pub limit: u32,
    /// How long to wait if the shard has no change after `after`.
    pub wait_ms: u32,
    /// Only the changes that this reader has yet to confirm. Unlike a client's cursor, they outlast a restore.
    pub reader: TrailingField<String>,
}

/// The response to a [`FeedRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FeedResponse {
    /// To `Claim`; empty if the wait has ended.
    Assigned(Vec<Assignment>),
    /// To `Backlog`.
    Backlog(BacklogPage),
    /// To `Parked`.
    Parked(ParkedPage),
    /// To `DropParked`: the number of changes that were dropped.
    Dropped(u64),
    /// To `Pull`.
    Pulled(PulledPage),
    /// To `Status`.
    Status(ShardFeeds),
    /// To `Advance`, `Release` and `RetryParked`.
    Done,
    /// To `Backlog` and `Advance`: another sender holds the lease.
    Taken,
    /// The bucket, its feed or the reader does not exist.
    NoFeed,
    /// To `Pull`: changes after the cursor are no longer stored.
    Expired,
    /// To `History`.
    History(ShardHistory),
    /// To `FindLost`: the shard's range, and the positions that meet it and are not in its timeline.
    Lost { range: HashRange, positions: Vec<TimelinePosition> },
}

/// A reader that has been leased to a sender.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    pub reader: ReaderRef,
    pub bucket_name: BucketName,
}

/// A page of a reader's backlog. All fields come from one view of the shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BacklogPage {
    /// The revision of the shard's copy of the bucket. A sender must not judge the changes by older rules.
    pub revision: u64,
    /// The stored cursor.
    pub cursor: u64,
    /// The changes in order, each with whether its key has parked changes. A log entry is never divided between pages.
    pub changes: Vec<(Change, bool)>,
    /// The log index up to which the page is complete. After a split, it can be beyond the last change.
    pub upto: u64,
    /// The number of parked changes.
    pub parked: u64,
    /// The number of times that an operator has asked for parked changes to be retried.
    pub retries: u64,
    /// A gap that the target has not been told of.
    pub gap: Option<Gap>,
}

/// A page of parked changes. It may end within a key; its remaining changes follow once these are unparked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParkedPage {
    /// See [`BacklogPage::revision`].
    pub revision: u64,
    pub changes: Vec<ParkedChange>,
    pub more: bool,
}

/// A page for a client that pulls.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PulledPage {
    /// The part of the requested range that the page covers. It starts at the same point.
    pub range: HashRange,
    /// The changes in order. A log entry is never divided between pages.
    pub changes: Vec<Change>,
    /// The log index up to which the page is complete.
    pub upto: u64,
    /// Whether the shard has later changes.
    pub more: bool,
}
