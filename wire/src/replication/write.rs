//! What replication writes to shards: versions at a standby, and the findings of a pass at the sending side.

use serde::{Deserialize, Serialize};

use super::{Era, SiteId};
use crate::id::{BucketId, ObjectKey, Seq, UploadId, VersionId};
use crate::lock::ObjectLock;
use crate::object::{NewBody, Object};

/// A standby rejects whatever was read at the primary longer ago than this, in milliseconds.
pub const READ_AGE_MAX_MS: u64 = 60 * 60 * 1000;

/// When a key was read at the primary. For one key it only rises, even across splits and promotions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ReadPoint {
    pub era: Era,
    /// The log index that the key's shard had applied, or the end of its timeline if it has one.
    pub index: u64,
}

/// Makes one version of a standby's key what it is in a [`KeyView`](super::KeyView).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaWrite {
    pub bucket: BucketId,
    pub key: ObjectKey,
    /// The primary.
    pub from: SiteId,
    pub as_of: ReadPoint,
    /// When the read of the view began, in Unix milliseconds.
    pub read_ms: u64,
    pub step: ReplicaStep,
}

/// One step towards a view. `Newest` must come first, or a removal could empty a key that was never empty.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaStep {
    /// Stores the view's newest version and removes all newer ones. `None` removes all versions.
    Newest(Option<ReplicaVersion>),
    /// Stores any other version.
    Older(ReplicaVersion),
    /// Removes a version that the view lacks.
    Absent(VersionId),
    /// Removes a version from a fenced bucket, whatever its lock, because another bucket of this cluster has a verified
    /// copy. No partner can send this step. Requires format 4.
    Moved {
        seq: Seq,
        /// The lock of the copy, which must protect it at least as well.
        lock: ObjectLock,
    },
}

/// A version as the standby is to store it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaVersion {
    /// The record. Its pieces are ignored. An SSE-S3 or SSE-KMS data key must be wrapped for the standby. If `content`
    /// is `Known`, it is left out, except in response to [`ReplicaRefusal::NeedsKey`].
    pub object: Object,
    pub content: ReplicaContent,
    /// Whether to replace the data if the standby has the version already. Otherwise only tags, ACL and lock change.
    pub damaged: bool,
}

/// The stored bytes of a version, which are encrypted if the version is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaContent {
    /// None: the standby is expected to have them, or the version is empty or a delete marker.
    Known,
    Body(NewBody),
    /// The concatenated parts of an unencrypted upload that is owned by [`STAGING`](crate::migration::STAGING). They must be
    /// numbered from 1 without a gap, and need not match the object's own parts.
    Parts(UploadId),
}

impl ReplicaWrite {
    pub fn version(&self) -> Option<&ReplicaVersion> {
        match &self.step {
            ReplicaStep::Newest(version) => version.as_ref(),
            ReplicaStep::Older(version) => Some(version),
            ReplicaStep::Absent(_) | ReplicaStep::Moved { .. } => None,
        }
    }

    /// Whether the step is [`ReplicaStep::Moved`].
    pub fn is_move(&self) -> bool {
        matches!(self.step, ReplicaStep::Moved { .. })
    }

    /// The body that the entry carries or references.
    pub fn body(&self) -> Option<&NewBody> {
        match &self.version()?.content {
            ReplicaContent::Body(body) => Some(body),
            ReplicaContent::Known | ReplicaContent::Parts(_) => None,
        }
    }
}

/// The reason why a shard rejects a write of replication. A lock is reported as
/// [`Refusal::Locked`](crate::request::Refusal::Locked).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ReplicaRefusal {
    #[error("the bucket is not a standby")]
    NotStandby,
    #[error("the bucket does not send its changes")]
    NotSending,
    /// The primary must announce itself, and then try again.
    #[error("the standby does not know this primary, its era or its settings")]
    Unannounced,
    #[error("the standby follows a later era")]
    EraOver,
    /// The key must be read again. The standby may still lack the version.
    #[error("the standby has seen a later state of the key")]
    Stale,
    #[error("the standby does not have the version's data")]
    NeedsContent,
    #[error("the data does not have the size of the version")]
    WrongSize,
    /// The standby's gateway must wrap the data key that the standby has with the version's new key.
    #[error("the standby has the version under another key")]
    NeedsKey,
}

/// Adds changes to the feed that only replication reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyDifferences {
    pub bucket: BucketId,
    pub key: ObjectKey,
    /// At most [`PAGE_MAX`](crate::feed::PAGE_MAX).
    pub differences: Vec<Difference>,
}

/// A version that the other side lacks, has in excess, or has in another form.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    pub version: VersionId,
    /// When the version was written, in Unix milliseconds. The change that did not arrive cannot be older.
    pub modified_ms: u64,
    /// Whether the data differs although the records agree.
    pub damaged: bool,
}
