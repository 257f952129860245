//! The keys of the tables of replication.

use holdfast_wire::id::{BucketId, BucketName};
use holdfast_wire::replication::{PairScope, RunId};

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

/// The key of a run in [`Table::Timeline`] that has ended. The present run has the key of the table itself.
pub fn ended_run(id: RunId) -> Suffix {
    suffix(Table::Timeline, &[&id.index.to_be_bytes()])
}

/// The prefix of a scope's keys in [`Table::Witnessed`].
pub fn witnessed_in(scope: PairScope) -> Suffix {
    match scope {
        PairScope::Site => suffix(Table::Witnessed, &[&[0]]),
        PairScope::Bucket(bucket) => suffix(Table::Witnessed, &[&[1], &bucket.0.to_be_bytes()]),
    }
}

/// The key in [`Table::Witnessed`] for the partner's shard whose range begins at `point`.
pub fn witnessed(scope: PairScope, point: u64) -> Suffix {
    [&witnessed_in(scope)[..], &point.to_be_bytes()].concat()
}
