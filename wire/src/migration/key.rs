//! Per-key state of a bucket that is being migrated, and how its versions are ingested.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::{MigrationOrigin, MigrationStage};
use crate::bucket::Bucket;
use crate::condition::WriteCondition;
use crate::id::{BucketId, GroupId, ObjectKey, Seq, UploadId, VersionId};
use crate::object::{NewBody, Object};

/// The owner of the uploads in which a migration stages the parts of large objects. No client can have this name or see
/// these uploads.
pub const STAGING: &str = "\0move";
/// The number of bits in an ingested version's sequence number that hold a hash of its source version ID.
const ID_BITS: u32 = 44;
/// Maximum number of versions of one key that can be migrated.
pub const VERSIONS_MAX: u32 = (1 << (64 - ID_BITS)) - 1;

/// Returns the sequence number of an ingested version. `place` is its position among the key's versions in the source,
/// 0 for the newest.
///
/// ```text
/// group 0 | VERSIONS_MAX - place, 20 bits | hash of the old id, 44 bits
/// ```
/// Shard IDs start at 1, so the result is older than any local write.
pub fn seq_of(place: u32, old_id: &str) -> Seq {
    Seq { group: GroupId::ROOT, index: u64::from(VERSIONS_MAX.saturating_sub(place)) << ID_BITS | hash(old_id) }
}

/// Whether `seq` belongs to a version that was ingested with this source version ID.
pub fn had_id(seq: Seq, old_id: &str) -> bool {
    seq.group == GroupId::ROOT && seq.index % (1 << ID_BITS) == hash(old_id)
}

/// Parses the version ID of an ingested version; `None` for any other ID.
pub fn ingested_seq(id: &str) -> Option<Seq> {
    match id.parse() {
        Ok(VersionId::Of(seq)) if seq.group == GroupId::ROOT => Some(seq),
        _ => None,
    }
}

fn hash(old_id: &str) -> u64 {
    xxh3_64(old_id.as_bytes()) % (1 << ID_BITS)
}

/// A shard's migration state for a key. It only ever advances, so a gateway can act on what it has read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyState {
    /// The fingerprint of the key's versions in the source, set when the first one is ingested.
    pub history: Option<u64>,
    /// The number of versions ingested, newest first. None is ingested twice, so a deleted version never reappears.
    pub brought: u32,
    /// Whether all versions have been ingested.
    pub complete: bool,
    /// How often clients have written or deleted the current object.
    pub writes: u64,
    /// Whether a client has replaced or deleted the `null` version, in which case the source's must not be ingested.
    pub null_dropped: bool,
    /// A client has changed something.
    pub changed: bool,
    /// A client has changed a retention or a legal hold.
    pub relocked: bool,
    /// A salvage has removed a version whose bytes were lost. The other store may have the last copy.
    pub lost: bool,
}

impl KeyState {
    /// Whether the shard can determine the current version without consulting the source.
    pub fn knows_current(&self) -> bool {
        self.complete || self.writes > 0 || self.brought > 0
    }

    /// Whether the source's version at `place` is still to be ingested. `versioned` is false for the `null` version.
    pub fn awaits(&self, place: u32, versioned: bool) -> bool {
        !self.complete && place >= self.brought && (versioned || !self.null_dropped)
    }
}

/// Where a bucket's objects are, from a shard's point of view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShardBucketState {
    /// All objects are local.
    Here,
    /// The objects are being ingested by the migration with this ID.
    Migrating(u64),
    /// The objects are in a remote store, and any local leftovers are ignored.
    Away,
}

impl ShardBucketState {
    /// Derives it from a shard's copy of the bucket record.
    pub fn of(bucket: &Bucket) -> Self {
        match MigrationOrigin::of(bucket) {
            Some(origin) if origin.stage.is_migrating() || origin.stage == MigrationStage::Opening => {
                Self::Migrating(origin.id)
            }
            _ if bucket.is_remote() => Self::Away,
            _ => Self::Here,
        }
    }
}

/// Selects the keys whose migration state to read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeySelection {
    /// These keys, in order.
    These(Vec<ObjectKey>),
    /// A page of the keys that have a state.
    Page {
        /// Only keys with this prefix.
        prefix: String,
        /// Start after this string.
        after: String,
        /// Maximum number of entries to return.
        limit: u32,
    },
}

/// The migration states of keys. An untouched key has none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyStates {
    /// The bucket's standing at the time of the read.
    pub standing: ShardBucketState,
    /// Ordered by key.
    pub states: Vec<(ObjectKey, KeyState)>,
}

/// Ingests a source version with its data, tags and locks in one log entry, so that it is never incomplete or
/// unprotected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IngestVersion {
    pub bucket: BucketId,
    pub key: ObjectKey,
    /// The ID of the migration.
    pub id: u64,
    /// The fingerprint of the key's versions in the source.
    pub history: u64,
    pub rank: VersionRank,
    /// The version's record, without pieces and parts, and its data. `None` if the key has no versions in the source,
    /// or this version is skipped.
    pub version: Option<(Object, IngestContent)>,
}

impl IngestVersion {
    /// The body that the entry carries or references.
    pub fn body(&self) -> Option<&NewBody> {
        match &self.version {
            Some((_, IngestContent::Body(body))) => Some(body),
            Some((_, IngestContent::Parts(_))) | None => None,
        }
    }
}

/// The position of an ingested version among the versions of its key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VersionRank {
    /// Older than all local versions.
    Behind {
        /// Its position in the source, 0 for the newest.
        place: u32,
        /// The number of versions in the source.
        of: u32,
    },
    /// The newest version, like a client's write. Used when a multipart upload that began in the source was completed
    /// there.
    Newest {
        /// The condition of the client's request.
        condition: WriteCondition,
        /// [`KeyState::writes`] at the time of the request. The client may time out during the fetch, and its later
        /// writes are newer.
        writes: u64,
    },
}

/// The bytes of a version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IngestContent {
    /// A single body.
    Body(NewBody),
    /// All parts of this upload, which is owned by [`STAGING`].
    Parts(UploadId),
}
