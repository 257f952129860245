//! One key of a moving bucket: what its shard knows of it, and how its versions arrive.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::{Origin, Stage};
use crate::bucket::Bucket;
use crate::condition::WriteCondition;
use crate::configuration::Document;
use crate::id::{BucketId, GroupId, ObjectKey, Seq, UploadId};
use crate::object::{NewBody, Object};

/// The owner of uploads in which a move collects the parts of large objects. No client has this name, or sees them.
pub const STAGING: &str = "\0move";
/// Bits of a brought version's number that are a hash of its old id.
const ID_BITS: u32 = 44;
/// The most versions of one key that can be brought.
pub const VERSIONS_MAX: u32 = (1 << (64 - ID_BITS)) - 1;

/// The number of a brought version; `place`: among those of its key in the other store, 0 for the newest.
///
/// ```text
/// group 0 | VERSIONS_MAX - place, 20 bits | hash of the old id, 44 bits
/// ```
/// Shards begin at 1, so it is older than everything that clients write here.
pub fn seq_of(place: u32, old_id: &str) -> Seq {
    Seq { group: GroupId::ROOT, index: u64::from(VERSIONS_MAX.saturating_sub(place)) << ID_BITS | hash(old_id) }
}

/// Whether this is the number of a version that was brought with that id.
pub fn had_id(seq: Seq, old_id: &str) -> bool {
    seq.group == GroupId::ROOT && seq.index % (1 << ID_BITS) == hash(old_id)
}

fn hash(old_id: &str) -> u64 {
    xxh3_64(old_id.as_bytes()) % (1 << ID_BITS)
}

/// What a shard knows of a key. It only ever advances, so a gateway can act on what it has read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyState {
    /// The fingerprint of its versions in the other store, since the first one came.
    pub history: Option<u64>,
    /// So many of them have come, newest first. None comes twice, so none returns after it was deleted.
    pub brought: u32,
    /// All have.
    pub complete: bool,
    /// How often clients have written or deleted the current object.
    pub writes: u64,
    /// A client has replaced or deleted the version `null`: that of the other store is not wanted.
    pub null_dropped: bool,
    /// A client has changed something.
    pub changed: bool,
    /// A client has changed a retention or a legal hold.
    pub relocked: bool,
    /// A salvage has removed a version whose bytes were lost. The other store may have the last copy.
    pub lost: bool,
}

impl KeyState {
    /// Whether the shard alone says what the current object is.
    pub fn knows_current(&self) -> bool {
        self.complete || self.writes > 0 || self.brought > 0
    }

    /// Whether the version at this place in the other store is still to come; `versioned`: it is not `null`.
    pub fn awaits(&self, place: u32, versioned: bool) -> bool {
        !self.complete && place >= self.brought && (versioned || !self.null_dropped)
    }
}

/// What a bucket is to a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Standing {
    /// All its objects are here.
    Here,
    /// They arrive, in the move with this id.
    Moving(u64),
    /// They are in another store; what is left here does not count.
    Away,
}

impl Standing {
    /// By a shard's copy of the bucket.
    pub fn of(bucket: &Bucket) -> Self {
        match Origin::of(bucket) {
            Some(origin) if origin.stage.is_moving() || origin.stage == Stage::Opening => Self::Moving(origin.id),
            _ if bucket.document(Document::Elsewhere).is_some() => Self::Away,
            _ => Self::Here,
        }
    }
}

/// Which keys' states are asked for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Keys {
    /// These, in order.
    These(Vec<ObjectKey>),
    /// A page of those that have one.
    Page {
        /// Only keys with this prefix.
        prefix: String,
        /// Only behind this text.
        after: String,
        /// At most this many.
        limit: u32,
    },
}

/// States of keys. A key that nothing has happened to has none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyStates {
    /// What the bucket was at that moment.
    pub standing: Standing,
    /// In order of their keys.
    pub states: Vec<(ObjectKey, KeyState)>,
}

/// A version from the other store with its bytes, tags and locks, in one entry: it is never half here, or unprotected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bring {
    /// The bucket.
    pub bucket: BucketId,
    /// The key.
    pub key: ObjectKey,
    /// The move's id.
    pub id: u64,
    /// The fingerprint of the key's versions there.
    pub history: u64,
    /// Where it goes among the key's versions.
    pub rank: Rank,
    /// Its record, without pieces and parts, and its bytes. `None`: the key has no versions there, or this one is not wanted.
    pub version: Option<(Object, Content)>,
}

impl Bring {
    /// The bytes that the entry carries or names.
    pub fn body(&self) -> Option<&NewBody> {
        match &self.version {
            Some((_, Content::Body(body))) => Some(body),
            Some((_, Content::Parts(_))) | None => None,
        }
    }
}

/// Where a version goes among those of its key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rank {
    /// Behind all that are here.
    Behind {
        /// Its place in the other store, 0 for the newest.
        place: u32,
        /// How many there are.
        of: u32,
    },
    /// On top, as a client's write: an upload that was begun in the other store has been completed there.
    Newest {
        /// The client's.
        condition: WriteCondition,
        /// [`KeyState::writes`] when the client asked. Fetching may outlast its patience, and what it writes then is newer.
        writes: u64,
    },
}

/// The bytes of a version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Content {
    /// In one piece.
    Body(NewBody),
    /// All parts of this upload of [`STAGING`].
    Parts(UploadId),
}
