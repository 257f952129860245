//! Upcoming lifecycle expirations from the expiry index, and counters of past ones.

use serde::{Deserialize, Serialize};

use crate::id::{NodeId, UploadId, VersionId};

/// An item that a lifecycle rule will expire.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Due {
    /// When the item is next evaluated, in Unix milliseconds.
    pub due_ms: u64,
    pub key: String,
    pub what: DueKind,
    pub size: u64,
    /// Whether Object Lock still protects the item at that time, which delays its expiration.
    pub held: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DueKind {
    /// A current object: removed, or covered by a delete marker.
    Object(VersionId),
    /// A noncurrent version.
    Version(VersionId),
    /// A delete marker that is the only version of its key.
    Marker(VersionId),
    /// An open upload.
    Upload(UploadId),
}

/// One shard's upcoming expirations for a bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DuePage {
    /// Ordered by due time.
    pub due: Vec<Due>,
    /// Whether more entries follow this page.
    pub more: bool,
    /// Whether existing objects are still being added to the index after a change of rules.
    pub indexing: bool,
    /// The responding node and its lifecycle counters.
    pub done: (NodeId, LifecycleReport),
}

/// What a node has done for lifecycle rules since it started, in the groups that it led.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LifecycleReport {
    /// Current objects that were removed or covered by a delete marker.
    pub objects: u64,
    /// Noncurrent versions that were removed.
    pub versions: u64,
    /// Delete markers that were removed.
    pub markers: u64,
    /// Uploads that were aborted.
    pub uploads: u64,
    /// When an item was last evaluated, in Unix milliseconds; 0 if never.
    pub last_ms: u64,
}
