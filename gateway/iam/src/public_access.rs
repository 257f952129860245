//! The Block Public Access settings: how buckets store them, and what they forbid.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use s3s::dto::PublicAccessBlockConfiguration;
use serde::{Deserialize, Serialize};

/// What a bucket's public access block forbids.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
#[expect(clippy::struct_excessive_bools, reason = "S3's own four settings")]
pub struct PublicAccess {
    /// `BlockPublicAcls`: ACLs that grant anything to groups are rejected.
    pub block_public_acls: bool,
    /// `IgnorePublicAcls`: ACL grants to groups are ignored.
    pub ignore_public_acls: bool,
    /// `BlockPublicPolicy`: public policies are rejected.
    pub block_public_policy: bool,
    /// `RestrictPublicBuckets`: a public policy grants no anonymous access.
    pub restrict_public_buckets: bool,
}

impl From<PublicAccessBlockConfiguration> for PublicAccess {
    fn from(asked: PublicAccessBlockConfiguration) -> Self {
        Self {
            block_public_acls: asked.block_public_acls.unwrap_or(false),
            ignore_public_acls: asked.ignore_public_acls.unwrap_or(false),
            block_public_policy: asked.block_public_policy.unwrap_or(false),
            restrict_public_buckets: asked.restrict_public_buckets.unwrap_or(false),
        }
    }
}

impl PublicAccess {
    /// The bucket's settings, if it has any.
    pub fn set(bucket: &Bucket) -> Option<Self> {
        serde_json::from_str(bucket.document(Document::PublicAccessBlock)?).ok()
    }

    /// The effective settings of a bucket. Settings that cannot be parsed block everything.
    pub fn of(bucket: &Bucket) -> Self {
        match bucket.document(Document::PublicAccessBlock) {
            None => Self::default(),
            Some(text) => serde_json::from_str(text).unwrap_or(Self {
                block_public_acls: true,
                ignore_public_acls: true,
                block_public_policy: true,
                restrict_public_buckets: true,
            }),
        }
    }

    /// Serializes the settings for storing with a bucket.
    pub fn document(&self) -> String {
        serde_json::to_string(self).expect("four booleans are always serializable")
    }
}
