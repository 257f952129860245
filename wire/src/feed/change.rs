//! One change to one key.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Actor;
use crate::id::{ObjectKey, VersionId};
use crate::replication::Era;

/// The position of a change. A child shard continues its parent's log, so the IDs of one key only rise.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ChangeId {
    /// The log index of the entry that made the change.
    pub index: u64,
    /// The change's number among those of its entry.
    pub number: u16,
}

/// What happened to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeKind {
    /// An object was written or undeleted.
    Put,
    /// An object was copied or renamed to the key.
    Copied,
    /// A multipart upload was completed.
    Completed,
    /// An object, version or delete marker was removed.
    Removed,
    /// A delete marker was created.
    Covered,
    /// Like `Removed`, by a lifecycle rule.
    Expired,
    /// Like `Covered`, by a lifecycle rule.
    ExpiredCovered,
    /// The tags were replaced.
    Tagged,
    /// All tags were removed.
    Untagged,
    AclChanged,
    RetentionChanged,
    LegalHoldChanged,
    /// Nothing has changed, but a pass has found that the version differs at the destination of replication.
    Differs,
    /// Like `Differs`, if only its data differs.
    Damaged,
}

impl ChangeKind {
    /// Whether it is a finding of a pass, which only replication reads.
    pub fn is_difference(self) -> bool {
        matches!(self, Self::Differs | Self::Damaged)
    }
}

/// A change. It holds no object data and keeps none alive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    pub id: ChangeId,
    pub kind: ChangeKind,
    /// The bucket's era at the time.
    pub era: Era,
    /// The time of the log entry, in Unix milliseconds. For a difference, it is the time of the version.
    pub time_ms: u64,
    pub key: ObjectKey,
    /// The version that was created, changed or removed; `None` if the bucket has never had versioning.
    pub version: Option<VersionId>,
    /// The size of that version in bytes; 0 for a delete marker.
    pub size: u64,
    /// Its ETag without quotes; empty for a delete marker and for the finding of a pass. An expiry's marker that replaces a
    /// primary's `null` version has that version's, and the difference that a rewrap causes has the rewrapped one's.
    pub etag: String,
    /// `None` for lifecycle rules, operator commands, and the first writes after a feed was enabled.
    pub actor: Option<Arc<Actor>>,
}

impl Change {
    /// The `sequencer` of an S3 event: 20 hexadecimal digits that sort by era and then by ID.
    pub fn sequencer(&self) -> String {
        format!("{:03X}{:013X}{:04X}", self.era.0, self.id.index, self.id.number)
    }
}
