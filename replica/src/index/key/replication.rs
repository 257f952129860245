//! The keys of [`Table::Marks`] and [`Table::MarksAt`], and of [`Table::SiteStage`].

use holdfast_wire::id::{BucketId, BucketName};

use super::{ExpiryKind, Suffix, Table, at_time, suffix};

/// A key of [`Table::Marks`].
pub fn mark(bucket: BucketId, key: &[u8]) -> Suffix {
    suffix(Table::Marks, &[&bucket.0.to_be_bytes(), key])
}

/// A key of [`Table::MarksAt`].
pub fn mark_at(time_ms: u64, bucket: BucketId, what: &ExpiryKind) -> Suffix {
    at_time(Table::MarksAt, time_ms, bucket, what)
}

/// A key of [`Table::SiteStage`]. The mark of the stage has the key of the table itself.
pub fn staged(name: &BucketName) -> Suffix {
    suffix(Table::SiteStage, &[name.as_str().as_bytes()])
}
