//! The choice of how a new bucket's keys are spread over the shards.

use clap::ValueEnum;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::placement::Placement;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How a bucket's keys are spread over the shards. It cannot be changed later.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum BucketPlacement {
    /// Keep the keys of a top-level directory together
    #[default]
    Root,
    /// Spread all keys over all shards; every listing then queries all of them, and RenameObject rarely works
    Key,
}

impl BucketPlacement {
    pub fn of(bucket: &Bucket) -> Self {
        match bucket.placement {
            Placement::RootDirectory | Placement::Nested { .. } => Self::Root,
            Placement::WholeKey => Self::Key,
        }
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Root => "root",
            Self::Key => "key",
        }
    }

    /// The inverse of [`as_str`](Self::as_str).
    pub fn parse(text: &str) -> Option<Self> {
        [Self::Root, Self::Key].into_iter().find(|placement| placement.as_str() == text)
    }

    /// Explains that an existing bucket has another placement than this; `None` if it has this one.
    pub fn mismatch(self, bucket: &Bucket) -> Option<String> {
        let actual = Self::of(bucket);
        (actual != self).then(|| {
            format!("bucket {} already exists with the placement {}, which cannot change", bucket.name, actual.as_str())
        })
    }
}

impl From<BucketPlacement> for Placement {
    fn from(placement: BucketPlacement) -> Self {
        match placement {
            BucketPlacement::Root => Self::RootDirectory,
            BucketPlacement::Key => Self::WholeKey,
        }
    }
}
