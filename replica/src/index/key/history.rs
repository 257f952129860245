//! The keys of [`Table::History`], [`Table::LastChanges`] and [`Table::Activity`].

use holdfast_wire::id::{BucketId, GroupId, ObjectKey, Seq};

use super::{BEFORE_KEY, Suffix, Table, suffix};

/// The bytes before the subject in a key of [`Table::History`]: table, bucket and time.
pub const BEFORE_SUBJECT: usize = BEFORE_KEY + 8;

const CHANGE: u8 = 0;
const RETAINED: u8 = 1;

/// A row of [`Table::History`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryKey {
    pub time_ms: u64,
    pub key: ObjectKey,
    /// The retained object that is erased together with this row; `None` if the row is a change of the key.
    pub retained: Option<Seq>,
}

/// A key of [`Table::Activity`], or the first key of [`Table::History`] that is not older than this.
pub fn at(table: Table, bucket: BucketId, time_ms: u64) -> Suffix {
    suffix(table, &[&bucket.0.to_be_bytes(), &time_ms.to_be_bytes()])
}

/// The key of a change in [`Table::History`].
pub fn change(bucket: BucketId, time_ms: u64, key: &ObjectKey) -> Suffix {
    suffix(Table::History, &[&bucket.0.to_be_bytes(), &time_ms.to_be_bytes(), &[CHANGE], key.as_str().as_bytes()])
}

/// The key of a retained object in [`Table::History`].
pub fn retained(bucket: BucketId, time_ms: u64, key: &[u8], seq: Seq) -> Suffix {
    let start = at(Table::History, bucket, time_ms);
    [&start[..], &[RETAINED], &seq.group.0.to_be_bytes(), &seq.index.to_be_bytes(), key].concat()
}

/// A key of [`Table::LastChanges`].
pub fn last_change(bucket: BucketId, key: &ObjectKey) -> Suffix {
    suffix(Table::LastChanges, &[&bucket.0.to_be_bytes(), key.as_str().as_bytes()])
}

/// The time in a key of [`Table::History`] or [`Table::Activity`].
pub fn read_time(suffix: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(*suffix.get(BEFORE_KEY..)?.first_chunk()?))
}

/// The inverse of [`change`] and [`retained`].
pub fn read(suffix: &[u8]) -> Option<HistoryKey> {
    let (kind, rest) = suffix.get(BEFORE_SUBJECT..)?.split_first()?;
    let (retained, name) = match *kind {
        CHANGE => (None, rest),
        RETAINED => {
            let (group, rest) = rest.split_first_chunk::<4>()?;
            let (index, name) = rest.split_first_chunk::<8>()?;
            (Some(Seq { group: GroupId(u32::from_be_bytes(*group)), index: u64::from_be_bytes(*index) }), name)
        }
        _ => return None,
    };
    let key = std::str::from_utf8(name).ok()?.parse().ok()?;
    Some(HistoryKey { time_ms: read_time(suffix)?, key, retained })
}
