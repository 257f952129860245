//! Deleted objects that are retained and can still be undeleted.

use serde::{Deserialize, Serialize};

use crate::id::{BucketId, GroupId, ObjectKey, Seq};
use crate::trailing::TrailingField;

/// The reason why an object was removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeletionCause {
    /// It was deleted.
    Deleted,
    /// A newer write replaced it.
    Overwritten,
    /// A lifecycle rule expired it.
    Expired,
}

impl DeletionCause {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Deleted => "deleted",
            Self::Overwritten => "overwritten",
            Self::Expired => "expired",
        }
    }
}

/// A removed object that is still retained.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedObject {
    pub key: String,
    /// The sequence number of the write that created it.
    pub seq: Seq,
    /// The size in bytes, before encryption.
    pub size: u64,
    pub etag: String,
    /// When it was written, Unix milliseconds.
    pub modified_ms: u64,
    /// When it was removed, in Unix milliseconds.
    pub since_ms: u64,
    pub why: DeletionCause,
    /// Whether another object now exists under its key, or, in a history, a newer version.
    pub covered: bool,
}

/// Lists retained objects, ordered by key and then newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListDeleted {
    pub bucket: BucketId,
    /// Only keys with this prefix.
    pub prefix: String,
    /// Start after this object.
    pub after: Option<(String, Seq)>,
    /// Maximum number of entries to return.
    pub limit: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedPage {
    pub deleted: Vec<DeletedObject>,
    /// Whether more entries follow this page.
    pub more: bool,
}

/// Restores a retained object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Undelete {
    pub bucket: BucketId,
    pub key: ObjectKey,
    /// The sequence number of the object to restore; `None` selects the newest one.
    pub seq: Option<Seq>,
    /// Whether to replace an object that now exists under the key. That object is then retained instead.
    pub replace: bool,
}

/// Exact totals of the removed objects that a shard retains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetainedUsage {
    pub objects: u64,
    /// Their stored size in bytes.
    pub bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PurgedQuery {
    pub bucket: BucketId,
    pub prefix: String,
}

// For a report without gaps.
crate::needed_for_protocol!(5);

/// What a node knows about recent purges.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PurgeReport {
    pub keys: Vec<PurgedKeys>,
    /// The shards that the node has, each with the purges that it may have missed. Release 0.3.0 does not send it.
    pub gaps: TrailingField<Vec<(GroupId, Option<PurgeGap>)>>,
}

/// A replica that was built from a snapshot or a backup knows nothing of earlier purges.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PurgeGap {
    /// In Unix milliseconds.
    pub until_ms: u64,
    /// Whether that is within the undelete window.
    pub is_recent: bool,
}

/// One key, or some of the keys in a range, whose newest retained objects were recently purged.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PurgedKeys {
    pub first: String,
    pub last: String,
    /// When the last of the objects was removed, in Unix milliseconds.
    pub since_ms: u64,
    /// Whether other objects exist under the keys.
    pub covered: bool,
    /// An upper bound on the number of keys.
    pub count: u64,
    /// Whether their undelete window had ended. Otherwise they were purged early.
    pub expired: bool,
}

impl PurgedKeys {
    pub fn is_one_key(&self) -> bool {
        self.first == self.last
    }

    /// Whether the range has room for a key with this prefix.
    pub fn overlaps(&self, prefix: &str) -> bool {
        self.first.starts_with(prefix) || self.contains(prefix)
    }

    pub fn contains(&self, key: &str) -> bool {
        (self.first.as_str()..=self.last.as_str()).contains(&key)
    }
}
