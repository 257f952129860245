//! One change to one key.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Actor;
use crate::id::{ObjectKey, VersionId};

/// The position of a change. A child shard continues its parent's log, so the IDs of one key only rise.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ChangeId {
    /// The log index of the entry that made the change.
    pub index: u64,
    /// The change's number among those of its entry.
    pub number: u16,
}

impl ChangeId {
    /// The `sequencer` of an S3 event: 20 hexadecimal digits that sort like the IDs.
    pub fn sequencer(self) -> String {
        format!("{:016X}{:04X}", self.index, self.number)
    }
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
}

/// A change. It holds no object data and keeps none alive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    pub id: ChangeId,
    pub kind: ChangeKind,
    /// The time of the log entry, in Unix milliseconds.
    pub time_ms: u64,
    pub key: ObjectKey,
    /// The version that was created, changed or removed; `None` if the bucket has never had versioning.
    pub version: Option<VersionId>,
    /// The size of that version in bytes; 0 for a delete marker.
    pub size: u64,
    /// Its ETag without quotes; empty for a delete marker.
    pub etag: String,
    /// `None` for lifecycle rules, operator commands, and the first writes after a feed was enabled.
    pub actor: Option<Arc<Actor>>,
}
