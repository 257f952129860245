//! The outcomes that `apply` returns for commands.

use std::fmt;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::NodeId;
use holdfast_wire::request::{RootRefusal, WriteOutcome};
use holdfast_wire::usage::{QuotaShare, Usage};
use serde::{Deserialize, Serialize};

/// Counts of what lifecycle rules have expired.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expired {
    /// Current objects that were deleted or got a delete marker.
    pub objects: u32,
    /// Noncurrent versions.
    pub versions: u32,
    /// Expired delete markers that were removed.
    pub markers: u32,
    /// Incomplete multipart uploads that were aborted.
    pub uploads: u32,
    /// Whether more entries may be due.
    pub more: bool,
}

/// The result of applying an entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CommandOutcome {
    /// The entry had no command, or its command did not apply (for example, to a group that is not in the shard map).
    None,
    /// The result of [`Command::Write`](super::Command::Write).
    Written(WriteOutcome),
    /// The result of [`Command::InstallBucket`](super::Command::InstallBucket) and
    /// [`Command::RemoveBucket`](super::Command::RemoveBucket).
    BucketInstalled {
        /// Whether the bucket has no objects in this shard. Open uploads do not count.
        empty: bool,
    },
    /// The bucket after the command.
    Bucket(Bucket),
    /// The root group rejected the command and changed nothing.
    RootRefused(RootRefusal),
    /// The result of [`RootCommand::Join`](super::RootCommand::Join).
    Joined { node: NodeId },
    /// The result of [`Command::Expire`](super::Command::Expire).
    Expired(Expired),
    /// The command succeeded and has no result.
    Done,
    /// The result of [`Command::Quota`](super::Command::Quota).
    Shared {
        /// The bucket's usage in this shard.
        usage: Usage,
        /// The bucket's limit in this shard.
        share: QuotaShare,
    },
    /// The result of [`RootCommand::BeginRound`](super::RootCommand::BeginRound).
    Round(u64),
    /// The number of changes that [`FeedCommand::DropParked`](super::FeedCommand::DropParked) has removed.
    Dropped(u64),
    /// The result of [`Command::InstallBucket`](super::Command::InstallBucket) for a bucket that is being deleted, if it
    /// is empty but has events to deliver.
    Undelivered,
    /// The result of [`Command::InstallBucket`](super::Command::InstallBucket) and
    /// [`Command::RemoveBucket`](super::Command::RemoveBucket) for a bucket that is being deleted, if it is empty
    /// but its history holds objects.
    HasHistory,
}

impl fmt::Display for CommandOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => f.write_str("nothing"),
            Self::Written(WriteOutcome::Stored { seq, .. }) => write!(f, "stored as {seq}"),
            Self::Written(WriteOutcome::Deleted { seq, .. }) => write!(f, "deleted by {seq}"),
            Self::Written(WriteOutcome::Refused(refusal)) => write!(f, "refused: {refusal}"),
            Self::BucketInstalled { empty } => write!(f, "bucket installed (empty: {empty})"),
            Self::Bucket(bucket) => write!(f, "bucket {} in revision {}", bucket.name, bucket.revision),
            Self::RootRefused(refusal) => write!(f, "refused: {refusal}"),
            Self::Joined { node } => write!(f, "joined as node {node}"),
            Self::Expired(Expired { objects, versions, markers, uploads, .. }) => {
                write!(f, "expired {objects} objects, {versions} versions, {markers} markers, {uploads} uploads")
            }
            Self::Done => f.write_str("done"),
            Self::Shared { share, .. } => write!(f, "may hold {} bytes, {} objects", share.bytes, share.objects),
            Self::Round(round) => write!(f, "round {round}"),
            Self::Dropped(changes) => write!(f, "dropped {changes} parked changes"),
            Self::Undelivered => f.write_str("the bucket has undelivered events"),
            Self::HasHistory => f.write_str("the bucket's history holds objects"),
        }
    }
}
