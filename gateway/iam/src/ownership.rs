//! A bucket's ownership controls and its ACL. The controls determine who owns new objects and whether ACLs are enabled.

use std::str::FromStr;

use holdfast_wire::acl::Acl;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;

/// S3's Object Ownership setting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Ownership {
    /// `BucketOwnerEnforced`: the bucket owner owns every object, and ACLs are disabled.
    #[default]
    Enforced,
    /// `BucketOwnerPreferred`: the writer owns an object, unless it is written with `bucket-owner-full-control`.
    Preferred,
    /// `ObjectWriter`: the writer owns an object.
    Writer,
}

impl Ownership {
    /// The effective setting of a bucket. If its controls were deleted or it predates them, ACLs are enabled if it has
    /// an ACL. Controls that cannot be parsed disable ACLs.
    pub fn of(bucket: &Bucket) -> Self {
        match bucket.document(Document::OwnershipControls) {
            Some(text) => text.parse().unwrap_or_default(),
            None if bucket.document(Document::Acl).is_some() => Self::Writer,
            None => Self::Enforced,
        }
    }

    /// Whether ACLs are enabled.
    pub fn lists_count(self) -> bool {
        self != Self::Enforced
    }

    /// The owner of an object that `writer` wrote to a bucket of `owner`.
    pub fn shown<'a>(self, writer: &'a str, owner: &'a str) -> &'a str {
        if self.lists_count() { writer } else { owner }
    }

    /// The inverse of parsing.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Enforced => "BucketOwnerEnforced",
            Self::Preferred => "BucketOwnerPreferred",
            Self::Writer => "ObjectWriter",
        }
    }

    /// The configuration documents of a new bucket. `controls` is the setting that its creator requested, and
    /// `otherwise` is the default.
    pub fn documents(controls: Option<Self>, otherwise: Self, list: &Acl) -> Vec<(Document, String)> {
        let holds = controls.unwrap_or(otherwise);
        let list = holds.lists_count().then(|| (Document::Acl, document(list)));
        [(Document::OwnershipControls, holds.as_str().to_owned())].into_iter().chain(list).collect()
    }
}

impl FromStr for Ownership {
    type Err = UnknownOwnership;

    fn from_str(text: &str) -> Result<Self, UnknownOwnership> {
        [Self::Enforced, Self::Preferred, Self::Writer]
            .into_iter()
            .find(|known| known.as_str() == text)
            .ok_or(UnknownOwnership)
    }
}

/// The error for text that is not an Object Ownership setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected BucketOwnerEnforced, BucketOwnerPreferred or ObjectWriter")]
pub struct UnknownOwnership;

/// A bucket's ACL. One that cannot be parsed grants nothing.
pub fn list_of(bucket: &Bucket) -> Acl {
    match bucket.document(Document::Acl) {
        None => Acl::private(&bucket.owner),
        Some(text) => serde_json::from_str(text).unwrap_or_default(),
    }
}

/// Serializes an ACL for storing with a bucket.
pub fn document(list: &Acl) -> String {
    serde_json::to_string(list).expect("names and permissions are always serializable")
}
