//! The keys of [`Table::Changes`], [`Table::Parked`] and [`Table::RetiredEras`].

use holdfast_wire::feed::ChangeId;
use holdfast_wire::id::{BucketId, BucketName, ObjectKey};

use super::{BEFORE_KEY, Suffix, Table, escape, suffix};
use crate::index::feed::ReaderId;

/// A key of [`Table::Changes`].
pub fn change(bucket: BucketId, id: ChangeId) -> Suffix {
    suffix(Table::Changes, &[&bucket.0.to_be_bytes(), &id.index.to_be_bytes(), &id.number.to_be_bytes()])
}

/// The row prefix of a reader's parked changes, or of those of one key.
pub fn parked_of(bucket: BucketId, reader: ReaderId, key: Option<&ObjectKey>) -> Suffix {
    let mut suffix = suffix(Table::Parked, &[&bucket.0.to_be_bytes(), &reader.0.to_be_bytes()]);
    if let Some(key) = key {
        suffix.extend_from_slice(&escape(key.as_str().as_bytes()));
        suffix.extend_from_slice(&[0, 0]);
    }
    suffix
}

/// A key of [`Table::Parked`].
pub fn parked(bucket: BucketId, reader: ReaderId, key: &ObjectKey, id: ChangeId) -> Suffix {
    [&parked_of(bucket, reader, Some(key))[..], &id.index.to_be_bytes(), &id.number.to_be_bytes()].concat()
}

/// The reader in a key that [`parked`] made.
pub fn read_reader(suffix: &[u8]) -> Option<ReaderId> {
    Some(ReaderId(u64::from_be_bytes(*suffix.get(BEFORE_KEY..)?.first_chunk()?)))
}

/// A key of [`Table::RetiredEras`].
pub fn retired_era(name: &BucketName) -> Suffix {
    suffix(Table::RetiredEras, &[name.as_str().as_bytes()])
}
