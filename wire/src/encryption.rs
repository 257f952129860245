//! The encryption metadata in the records of objects and uploads.

use serde::{Deserialize, Serialize};

/// How an object, or an open upload, is encrypted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Encryption {
    pub by: SealedBy,
    /// The object's data key, wrapped.
    pub wrapped: Vec<u8>,
    /// The salt of a single-part object's only segment. Parts have their own salts.
    pub salt: Salt,
}

/// The key that wraps an object's data key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SealedBy {
    /// The cluster's key of this name (SSE-S3).
    Ring(String),
    /// A customer-provided key (SSE-C), which is never stored.
    Customer,
}

/// Derives a segment's key from the object's data key. It is random for every upload attempt, so a key and nonce are
/// never reused for different plaintexts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Salt(pub u128);
