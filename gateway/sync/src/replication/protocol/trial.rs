//! The messages with which a primary tries its standby.

use holdfast_wire::id::{ObjectKey, Seq};
use holdfast_wire::placement::HashRange;
use serde::{Deserialize, Serialize};

/// The most bytes of one version that a sample reads. Both sites must use the same.
pub const SAMPLE_BYTES: u64 = 1 << 20;

/// Up to [`SAMPLE_BYTES`] of a version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SampleRange {
    pub key: ObjectKey,
    pub seq: Seq,
    /// The offset in the plaintext.
    pub first: u64,
}

/// What is equal at both sites if a sample is. It reveals nothing about the plaintext of an encrypted version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SampleFingerprint {
    /// See [`Object::digest`](holdfast_wire::object::Object::digest).
    pub record: u64,
    /// The hash of the stored bytes.
    pub data: u64,
    /// The number of bytes that were read, before encryption.
    pub len: u64,
}

/// The result of trying the master keys of one page of records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyTrials {
    pub unusable: Vec<UnusableKey>,
    /// The range of the shard that was read.
    pub range: HashRange,
    /// The position after which the shard's next page begins; `None` at the end.
    pub next: Option<Vec<u8>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnusableKey {
    /// The name of the master key.
    pub name: String,
    /// An object that needs it.
    pub example: ObjectKey,
    pub reason: String,
}
