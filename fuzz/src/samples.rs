//! Values that several targets start from.

use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::feed::{Change, ChangeId, ChangeKind};
use holdfast_wire::id::BucketId;
use holdfast_wire::placement::Placement;
use holdfast_wire::replication::Era;

/// A bucket without settings.
pub fn bucket() -> Bucket {
    Bucket {
        id: BucketId(1),
        name: "bucket".parse().expect("a bucket's name"),
        owner: "me".to_owned(),
        created_ms: 1,
        revision: 1,
        state: BucketState::Active,
        placement: Placement::RootDirectory,
        tags: Vec::new(),
        configuration: Default::default(),
    }
}

/// The change that a PutObject makes.
pub fn written(key: &str) -> Change {
    Change {
        id: ChangeId::default(),
        kind: ChangeKind::Put,
        era: Era::default(),
        time_ms: 0,
        key: key.parse().expect("a valid key"),
        version: None,
        size: 0,
        etag: String::new(),
        actor: None,
        extension: None,
    }
}
