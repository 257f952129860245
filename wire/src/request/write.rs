//! Write requests to a shard, and their outcomes.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::ObjectPin;
use crate::acl::Acl;
use crate::bucket::AckMode;
use crate::condition::{ETags, ReadCondition, UnmetCondition, WriteCondition};
use crate::deleted::Undelete;
use crate::encryption::rewrap::Rewrap;
use crate::encryption::{Encryption, Salt};
use crate::feed::Actor;
use crate::history::Rewind;
use crate::id::{BucketId, GroupId, ObjectKey, RequestId, Seq, UploadId, VersionId};
use crate::lock::{ObjectLock, Retention};
use crate::migration::IngestVersion;
use crate::object::{Attributes, Checksum, NewBody, Upload};
use crate::recovery::ReviewedAccess;
use crate::replication::{KeyDifferences, ReplicaRefusal, ReplicaWrite};
use crate::split::Split;
use crate::trailing::TrailingField;
use crate::usage::QuotaShare;

/// A write to a shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteRequest {
    pub group: GroupId,
    /// The idempotency key: a retry carries the same ID and gets the original outcome.
    pub request: RequestId,
    /// When to acknowledge; `None` uses the bucket's setting.
    pub ack: Option<AckMode>,
    /// Give up after this many milliseconds (the result is then unknown).
    pub deadline_ms: u32,
    pub write: Write,
    /// The client that sent the write. It is only stored if the bucket has a feed.
    pub actor: TrailingField<Arc<Actor>>,
    /// The object whose tags authorized the write, if any did.
    pub pin: TrailingField<Box<ObjectPin>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Write {
    /// Creates or replaces an object.
    Put(PutObject),
    /// Deletes objects or versions in one bucket. Missing ones count as deleted.
    Delete {
        bucket: BucketId,
        /// At most 1,000 keys, all in this shard.
        keys: Vec<DeleteKey>,
        /// Whether to delete versions that are retained in governance mode. The gateway has already authorized this.
        bypass_governance: bool,
    },
    /// Copies an object within the shard without moving bytes.
    Copy(CopyObject),
    /// Copies an object in the shard to a part of an upload without moving data.
    CopyPart(CopyPart),
    /// Atomically renames an object within the shard without moving data.
    Rename(RenameObject),
    /// Changes a version's metadata without touching its data.
    Amend(Amend),
    /// Starts a multipart upload.
    CreateUpload {
        bucket: BucketId,
        /// The upload; `initiated_ms` is set by the leader.
        upload: Upload,
    },
    /// Adds or replaces a part.
    PutPart(PutPart),
    /// Assembles an object from uploaded parts.
    CompleteUpload(CompleteUpload),
    /// Drops an upload and its parts.
    AbortUpload { bucket: BucketId, key: ObjectKey, upload: UploadId },
    /// Restores a removed object that is still retained.
    Undelete(Undelete),
    /// Ingests a version from the source of a migration.
    Ingest(Box<IngestVersion>),
    /// Stores or removes a version in a standby. The outcome is `Stored`, or `Deleted` if more remains to be removed.
    Replicate(Box<ReplicaWrite>),
    /// Records the findings of a replication pass.
    Differs(KeyDifferences),
    /// Replaces wrapped data keys.
    Rewrap(Rewrap),
    /// Gives keys the objects that they had at an earlier time.
    Rewind(Rewind),
    /// A rewind with one entry for each step, which decides the ACL and tags of the restored object.
    RestrictedRewind(Rewind, Vec<Option<ReviewedAccess>>),
}

impl Write {
    /// The bucket it is for.
    pub fn bucket(&self) -> BucketId {
        match self {
            Self::Put(put) => put.bucket,
            Self::Delete { bucket, .. } | Self::CreateUpload { bucket, .. } | Self::AbortUpload { bucket, .. } => {
                *bucket
            }
            Self::Copy(copy) => copy.bucket,
            Self::CopyPart(copy) => copy.bucket,
            Self::Rename(rename) => rename.bucket,
            Self::Amend(amend) => amend.bucket,
            Self::PutPart(part) => part.bucket,
            Self::CompleteUpload(complete) => complete.bucket,
            Self::Undelete(undelete) => undelete.bucket,
            Self::Ingest(bring) => bring.bucket,
            Self::Replicate(replica) => replica.bucket,
            Self::Differs(differences) => differences.bucket,
            Self::Rewrap(rewrap) => rewrap.bucket,
            Self::Rewind(rewind) | Self::RestrictedRewind(rewind, _) => rewind.bucket,
        }
    }

    /// The key under which it stores bytes, new or existing ones; `None` if it stores none, or under several keys.
    pub fn stored_key(&self) -> Option<&ObjectKey> {
        match self {
            Self::Put(put) => Some(&put.key),
            Self::Copy(copy) => Some(&copy.key),
            Self::CopyPart(copy) => Some(&copy.key),
            Self::Rename(rename) => Some(&rename.key),
            Self::PutPart(part) => Some(&part.key),
            Self::CompleteUpload(complete) => Some(&complete.key),
            Self::Undelete(undelete) => Some(&undelete.key),
            Self::Ingest(bring) => Some(&bring.key),
            Self::Replicate(replica) => replica.version().map(|_| &replica.key),
            Self::Differs(_) | Self::Rewrap(_) | Self::Rewind(_) | Self::RestrictedRewind(..) => None,
            Self::Delete { .. } | Self::Amend(_) | Self::CreateUpload { .. } | Self::AbortUpload { .. } => None,
        }
    }

    /// The wrapped data key that the write stores, if any. A rewrap has several, and is not covered.
    pub fn seal(&self) -> Option<&Encryption> {
        match self {
            Self::Put(put) => put.attributes.seal.as_ref(),
            Self::Copy(copy) => copy.attributes.seal.as_ref(),
            Self::CreateUpload { upload, .. } => upload.attributes.seal.as_ref(),
            Self::Ingest(ingest) => ingest.version.as_ref().and_then(|(object, _)| object.detail.seal.as_ref()),
            Self::Replicate(replica) => replica.version().and_then(|version| version.object.detail.seal.as_ref()),
            Self::Delete { .. } | Self::Rename(_) | Self::Amend(_) | Self::Undelete(_) | Self::Differs(_) => None,
            Self::PutPart(_) | Self::CopyPart(_) | Self::CompleteUpload(_) | Self::AbortUpload { .. } => None,
            Self::Rewrap(_) | Self::Rewind(_) | Self::RestrictedRewind(..) => None,
        }
    }

    /// The new body that the write carries, if any.
    pub fn new_body(&self) -> Option<&NewBody> {
        match self {
            Self::Put(put) => Some(&put.body),
            Self::PutPart(part) => Some(&part.body),
            Self::Ingest(bring) => bring.body(),
            Self::Replicate(replica) => replica.body(),
            Self::Differs(_) | Self::Rewrap(_) | Self::Rewind(_) | Self::RestrictedRewind(..) => None,
            Self::Copy(_) | Self::CopyPart(_) | Self::Rename(_) | Self::CompleteUpload(_) | Self::Undelete(_) => None,
            Self::Delete { .. } | Self::Amend(_) | Self::CreateUpload { .. } | Self::AbortUpload { .. } => None,
        }
    }

    /// Whether the outcome depends on the current state. Such a write is never acknowledged before it is committed.
    pub fn is_conditional(&self) -> bool {
        match self {
            // Only the shard can decide whether the bucket has Object Lock.
            Self::Put(put) => !put.condition.is_none() || put.attributes.lock != ObjectLock::default(),
            Self::Delete { keys, .. } => keys.iter().any(|key| key.version.is_some() || !key.condition.is_none()),
            Self::CreateUpload { .. } => false,
            Self::Replicate(_) | Self::Differs(_) | Self::Rewrap(_) | Self::Rewind(_) | Self::RestrictedRewind(..) => {
                true
            }
            Self::Copy(_) | Self::CopyPart(_) | Self::Rename(_) | Self::Amend(_) | Self::Ingest(_) => true,
            Self::PutPart(_) | Self::CompleteUpload(_) | Self::AbortUpload { .. } | Self::Undelete(_) => true,
        }
    }
}

/// Creates or replaces an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutObject {
    pub bucket: BucketId,
    pub key: ObjectKey,
    /// Evaluated against the current object when the entry is applied.
    pub condition: WriteCondition,
    /// The access key ID of the owner.
    pub owner: String,
    /// Headers, metadata, tags.
    pub attributes: Attributes,
    /// MD5 of the bytes in hex.
    pub etag: String,
    /// Checksum of the bytes.
    pub checksum: Option<Checksum>,
    pub body: NewBody,
}

/// One key to delete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteKey {
    pub key: ObjectKey,
    /// The version to delete permanently. `None` deletes the object, which adds a delete marker in a versioned bucket.
    pub version: Option<VersionId>,
    /// Evaluated against the specified version, or else the current object.
    pub condition: WriteCondition,
}

impl DeleteKey {
    /// Targets the current version of the key.
    pub fn current(key: ObjectKey, condition: WriteCondition) -> Self {
        Self { key, version: None, condition }
    }

    /// Keeps a key's place in a batch. It changes nothing, and is the only delete that ends with
    /// [`Refusal::NoSuchVersion`]. No client can express its condition, so older logs contain none.
    pub fn placeholder(key: ObjectKey) -> Self {
        let condition = WriteCondition { if_none_match: Some(ETags::Any), if_size: Some(0), ..Default::default() };
        Self { key, version: Some(VersionId::Of(Seq::default())), condition }
    }

    pub fn is_placeholder(&self) -> bool {
        self.version == Some(VersionId::Of(Seq::default())) && self.condition.if_none_match.is_some()
    }
}

/// Copies a whole object to a part, within a shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyPart {
    /// The target's bucket.
    pub bucket: BucketId,
    pub key: ObjectKey,
    pub upload: UploadId,
    /// The part number, from 1 to 10,000.
    pub number: u16,
    /// The source's bucket.
    pub from_bucket: BucketId,
    pub from_key: ObjectKey,
    /// The source version that the gateway saw. The write fails with [`Refusal::SourceChanged`] if it no longer exists.
    /// It must not be a multipart object, because its ETag and checksum become the part's.
    pub from_seq: Seq,
}

/// Renames an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenameObject {
    pub bucket: BucketId,
    /// The new key.
    pub key: ObjectKey,
    /// The old key.
    pub from_key: ObjectKey,
    /// Evaluated against the object that currently has the new key.
    pub condition: ReadCondition,
    /// Evaluated against the object being renamed.
    pub from_condition: ReadCondition,
}

/// Changes a version's metadata without touching its data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Amend {
    pub bucket: BucketId,
    pub key: ObjectKey,
    /// The version; `None`: the current object.
    pub version: Option<VersionId>,
    pub change: Amendment,
}

/// A change to a version's metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Amendment {
    /// Replaces the tags.
    Tags(Vec<(String, String)>),
    /// Sets or removes the retention.
    Retention {
        retention: Option<Retention>,
        /// Whether to override governance mode. The gateway has already authorized this.
        bypass_governance: bool,
    },
    /// Sets or removes the legal hold.
    LegalHold(bool),
    /// Replaces the access control list.
    Acl(Option<Acl>),
}

/// Copies an object within a shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyObject {
    /// The target's bucket.
    pub bucket: BucketId,
    pub key: ObjectKey,
    /// Evaluated against the target's current object.
    pub condition: WriteCondition,
    /// The source's bucket.
    pub from_bucket: BucketId,
    /// The source; may be the target.
    pub from_key: ObjectKey,
    /// The version of the source; `None`: the current object.
    pub from_version: Option<VersionId>,
    /// The source version that the gateway saw. The write fails with [`Refusal::SourceChanged`] if it has changed.
    pub from_seq: Seq,
    /// The access key ID of the owner.
    pub owner: String,
    /// The target's attributes. The gateway has already resolved the `COPY` and `REPLACE` directives.
    pub attributes: Attributes,
}

/// Adds or replaces a part.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutPart {
    pub bucket: BucketId,
    pub key: ObjectKey,
    pub upload: UploadId,
    /// The part number, from 1 to 10,000.
    pub number: u16,
    /// MD5 of the bytes in hex.
    pub etag: String,
    /// Checksum of the bytes.
    pub checksum: Option<Checksum>,
    pub body: NewBody,
    /// Set if the part is encrypted, in which case the upload must be too.
    pub salt: Option<Salt>,
}

/// Assembles an object from uploaded parts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompleteUpload {
    pub bucket: BucketId,
    pub key: ObjectKey,
    pub upload: UploadId,
    /// Evaluated against the current object.
    pub condition: WriteCondition,
    /// The part numbers in ascending order, each with the ETag that the client specified.
    pub parts: Vec<(u16, String)>,
    pub etag: String,
    /// Checksum of the whole, computed by the gateway from the parts' checksums.
    pub checksum: Option<Checksum>,
}

/// The outcome of a write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteOutcome {
    /// The object (or part, or upload) is stored.
    Stored {
        /// The write's version number.
        seq: Seq,
        /// The ETag. For a new upload, its ID from format 6 on, and empty before.
        etag: String,
        /// The modification time, in Unix milliseconds.
        modified_ms: u64,
        /// The checksum kept with it.
        checksum: Option<Checksum>,
        /// Its version id, where the bucket has versions.
        version: Option<VersionId>,
    },
    /// The outcome of a delete, with one result per key in request order, of a rewrap, with one result per swap, of a
    /// rewind, with one result per step, or of an abort, with one result.
    Deleted {
        /// The write's version number.
        seq: Seq,
        keys: Vec<Result<Deleted, Refusal>>,
    },
    /// The write was not applied.
    Refused(Refusal),
}

/// What a delete did to one key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deleted {
    /// The version that was removed, or the delete marker that was made; `None` where the bucket has no versions.
    pub version: Option<VersionId>,
    /// Whether that is a delete marker.
    pub marker: bool,
}

/// The reason why the state machine rejects a write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    #[error("no such bucket")]
    NoSuchBucket,
    /// The bucket is being deleted: try again shortly.
    #[error("the bucket is being deleted")]
    BucketFrozen,
    #[error("no such key")]
    NoSuchKey,
    /// The key has no such version.
    #[error("no such version")]
    NoSuchVersion,
    /// The version is a delete marker, which has no metadata to change.
    #[error("the version is a delete marker")]
    IsMarker,
    /// The version is under retention or a legal hold.
    #[error("the version is protected by Object Lock")]
    Locked,
    /// The write sets a retention or a legal hold, but the bucket does not have Object Lock enabled.
    #[error("the bucket does not have Object Lock enabled")]
    NoLock,
    /// An object is renamed to its own name.
    #[error("the source and destination keys are the same")]
    SameKey,
    /// The retention would already have expired.
    #[error("the retain-until date must be in the future")]
    RetentionPast,
    #[error("no such upload")]
    NoSuchUpload,
    /// A precondition does not hold.
    #[error("precondition not met: {0}")]
    Condition(UnmetCondition),
    /// The source of a copy, or a [pinned](ObjectPin) object, is not the one that the gateway saw.
    #[error("the copy source has changed")]
    SourceChanged,
    /// CompleteMultipartUpload lists a part that does not exist or has a different ETag.
    #[error("part {number} is missing or has a different ETag")]
    InvalidPart { number: u16 },
    /// CompleteMultipartUpload lists the parts out of order.
    #[error("parts are not in ascending order")]
    InvalidPartOrder,
    /// A part other than the last is smaller than 5 MiB.
    #[error("part {number} has {size} bytes, less than the minimum part size")]
    PartTooSmall { number: u16, size: u64 },
    /// The key does not belong to this shard, because the shard map has changed.
    #[error("the key belongs to another shard")]
    WrongShard,
    /// The shard's share of the bucket's quota is used up; others may have some left.
    #[error("the shard's share of the bucket's quota is used up")]
    ShareUsedUp {
        /// What the write needs.
        need: QuotaShare,
    },
    /// The bucket's quota is used up.
    #[error("the bucket's quota is exceeded")]
    QuotaExceeded,
    /// No removed object is retained for the key.
    #[error("no such deleted object is retained")]
    NotKept,
    /// An object exists under the key, and the undelete would replace it.
    #[error("an object already exists under this key")]
    InTheWay,
    /// [`WrongShard`](Self::WrongShard), from a leader that can name the shard's last split. Never stored.
    #[error("the key has moved to shard {}", .0.child)]
    Moved(Split),
    /// The bucket is remote, or its migration is being aborted.
    #[error("the bucket does not currently accept local writes")]
    Remote,
    /// The version was already ingested, is not the next one of its key, or belongs to a migration that has ended.
    #[error("the migration does not expect this version")]
    NotAwaited,
    /// The backlog of a strict target has reached its limit.
    #[error("the bucket has too many undelivered events for a strict target")]
    BacklogFull,
    #[error("the bucket is a standby, and only its primary takes writes")]
    Standby,
    /// A planned switch is under way: try again shortly.
    #[error("the bucket's writes are paused while it is demoted")]
    Demoting,
    #[error("the bucket takes no writes until an operator promotes or demotes it")]
    Fenced,
    #[error(transparent)]
    Replica(ReplicaRefusal),
    /// A process of the cluster may be too old to read the write, for this reason. Never stored.
    #[error("{0}")]
    TooEarly(String),
    #[error("the bucket has no history")]
    NoHistory,
    /// A primary has sent other data for a version that its standby has, or has retained.
    #[error("the bucket has a history, so the data of a version cannot be replaced")]
    HeldByHistory,
}

impl WriteOutcome {
    /// Iterates over the refusals of the whole write or of individual keys.
    pub fn refusals_mut(&mut self) -> impl Iterator<Item = &mut Refusal> {
        let (whole, keys) = match self {
            Self::Refused(refusal) => (Some(refusal), &mut [][..]),
            Self::Deleted { keys, .. } => (None, &mut keys[..]),
            Self::Stored { .. } => (None, &mut [][..]),
        };
        whole.into_iter().chain(keys.iter_mut().filter_map(|key| key.as_mut().err()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::Request;
    use crate::transport::{decode, encode};

    /// The request of the test, as releases without change feeds encode it.
    const WITHOUT_ACTOR: [u8; 10] = [0, 3, 7, 0, 20, 9, 1, 1, b'k', 5];

    #[test]
    fn the_actor_follows_everything_that_earlier_releases_read() {
        let write = Write::AbortUpload { bucket: BucketId(1), key: "k".parse().unwrap(), upload: UploadId(5) };
        let (group, request) = (GroupId(3), RequestId(7));
        let earlier = WriteRequest {
            group,
            request,
            ack: None,
            deadline_ms: 20,
            write,
            actor: TrailingField(None),
            pin: TrailingField(None),
        };
        assert_eq!(decode::<Request>(&WITHOUT_ACTOR), Ok(Request::Write(earlier.clone())));

        let actor = Arc::new(Actor { principal: "alice".to_owned(), ..Actor::default() });
        let current = Request::Write(WriteRequest { actor: TrailingField(Some(actor)), ..earlier });
        let encoded = encode(&current);
        assert!(encoded.starts_with(&WITHOUT_ACTOR), "{encoded:?}");
        assert_eq!(decode::<Request>(&encoded), Ok(current));
    }
}
