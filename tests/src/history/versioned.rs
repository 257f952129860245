//! Operations on a versioned bucket, where every change adds or removes a version and nothing is overwritten.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// One operation on one key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Versioned {
    /// Each client performs one operation at a time.
    pub client: u32,
    pub key: String,
    pub op: Op,
    /// Nanoseconds since the run's start.
    pub start: u64,
    /// Nanoseconds since the run's start, or [`NEVER`](super::NEVER) for a change with unknown outcome.
    pub end: u64,
    pub outcome: Outcome,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Op {
    /// Puts an object, the newest version from then on.
    Put {
        /// Unique over the run.
        write: u64,
        /// The ETag without quotes, which is unique to this write.
        etag: String,
    },
    /// Deletes without a version: puts a delete marker.
    Mark,
    /// Permanently deletes the version with this id.
    Remove(String),
    /// Reads the version with this id, or the newest.
    Read(Option<String>),
    /// Lists all versions.
    List,
}

/// What is known of an operation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Outcome {
    /// The id of the version that a put or a delete made.
    Made(String),
    /// A removal was acknowledged.
    Removed,
    Saw(Shown),
    Listed(Listing),
    /// The operation certainly had no effect and returned no information.
    Failed(String),
    /// The operation may or may not have taken effect.
    Unknown(String),
}

/// The result of a read.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Shown {
    /// No such key, or no such version.
    Nothing,
    Marker,
    Object {
        /// The id of its version.
        version: String,
        /// Its ETag without quotes.
        etag: String,
        /// Why the body failed verification.
        fault: Option<String>,
    },
}

/// All versions of a key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Listing {
    /// Version ids and ETags without quotes of the objects, newest first.
    pub objects: Vec<(String, String)>,
    /// Version ids of the delete markers, newest first.
    pub markers: Vec<String>,
    /// The ids of the versions marked `IsLatest`.
    pub latest: Vec<String>,
}

impl Versioned {
    /// Whether it was an acknowledged change.
    pub fn acknowledged(&self) -> bool {
        matches!(self.outcome, Outcome::Made(_) | Outcome::Removed)
    }
}

/// By key, in order of start.
pub fn by_key(records: &[Versioned]) -> BTreeMap<&str, Vec<&Versioned>> {
    let mut keys = BTreeMap::<&str, Vec<&Versioned>>::new();
    for record in records {
        keys.entry(&record.key).or_default().push(record);
    }
    keys.values_mut().for_each(|records| records.sort_by_key(|record| (record.start, record.end)));
    keys
}
