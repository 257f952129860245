//! The encryption metadata in the records of objects and uploads.

use std::collections::BTreeMap;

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

impl Encryption {
    /// Whether the master key is in a KMS, where its version can be retired.
    pub fn is_wrapped_by_kms(&self) -> bool {
        self.by.master().is_some_and(|master| master.version.is_some())
    }
}

/// The key that wraps an object's data key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SealedBy {
    /// The cluster's key of this name (SSE-S3).
    Ring(String),
    /// A customer-provided key (SSE-C), which is never stored.
    Customer,
    /// The cluster's key in the KMS (SSE-S3). Requires format 3.
    Transit(Box<BucketKey>),
    /// A key that the client or the bucket chose (SSE-KMS). Requires format 3.
    Kms(Box<KmsSeal>),
}

impl SealedBy {
    /// What the client or the bucket chose, if the method is SSE-KMS.
    pub fn kms(&self) -> Option<&KmsChoice> {
        match self {
            Self::Kms(seal) => Some(&seal.choice),
            Self::Ring(_) | Self::Customer | Self::Transit(_) => None,
        }
    }

    /// Whether the method is SSE-S3.
    pub fn is_sse_s3(&self) -> bool {
        matches!(self, Self::Ring(_) | Self::Transit(_))
    }

    /// The master key that is needed to read the object; `None` with SSE-C.
    pub fn master(&self) -> Option<MasterKeyVersion> {
        let of_ring = |name: &String| MasterKeyVersion { name: name.clone(), version: None };
        let of_kms = |key: &BucketKey| MasterKeyVersion { name: key.master.clone(), version: Some(key.version) };
        match self {
            Self::Customer => None,
            Self::Ring(name) => Some(of_ring(name)),
            Self::Transit(key) => Some(of_kms(key)),
            Self::Kms(seal) => match &seal.master {
                KmsMaster::Ring(name) => Some(of_ring(name)),
                KmsMaster::Transit(key) => Some(of_kms(key)),
            },
        }
    }
}

/// A key of the key ring, or one version of a key in the KMS.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MasterKeyVersion {
    pub name: String,
    /// `None` for a key of the key ring.
    pub version: Option<u32>,
}

/// An intermediate key that the KMS generated. It wraps the data keys of many objects, so that few of them need a
/// request to the KMS.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BucketKey {
    /// The name of the KMS key that encrypts it.
    pub master: String,
    /// The version of that key.
    pub version: u32,
    /// The encrypted key, as the KMS returned it.
    pub ciphertext: String,
}

/// The parameters of SSE-KMS, from a request or from the bucket's default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KmsChoice {
    /// The key's name or ARN, as it was spelled; `None` selects the cluster's default key.
    pub key_id: Option<String>,
    /// The encryption context. The data key cannot be unwrapped with another.
    pub context: BTreeMap<String, String>,
    /// The value of `x-amz-server-side-encryption-bucket-key-enabled`. It is only reported: bucket keys are always used.
    pub bucket_key: bool,
}

/// How an SSE-KMS object's data key is wrapped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KmsSeal {
    pub choice: KmsChoice,
    pub master: KmsMaster,
}

/// The key that a [`KmsChoice`] selected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KmsMaster {
    /// The key of this name in the key ring, on a cluster without a KMS.
    Ring(String),
    Transit(BucketKey),
}

/// Derives a segment's key from the object's data key. It is random for every upload attempt, so a key and nonce are
/// never reused for different plaintexts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Salt(pub u128);
