//! Sizes the commands of background work by looking at the rows that they will change. A command blocks its shard while
//! it is applied, and its cost follows the number of pieces that it releases, of which one object can have 10,000.

use super::IndexError;
use super::apply::BATCH_SIZE;
use super::deleted;
use super::key::{self, ExpiryKey, ExpiryKind, Table};
use super::rows::GroupRows;

/// A batch ends with the row that brings it to this many pieces.
pub const PIECES: usize = 2000;

/// How many of the expiry rows that are due at `now_ms` one command may handle, at most `limit`.
pub fn expiry(rows: GroupRows<'_>, now_ms: u64, limit: u32) -> Result<u32, IndexError> {
    let (mut count, mut pieces) = (0, 0);
    for row in rows.older_than(Table::Expiry, now_ms.saturating_add(1)) {
        count += 1;
        pieces += pieces_of_expiry(rows, &row?.0)?;
        if count == limit || pieces >= PIECES {
            break;
        }
    }
    Ok(count)
}

/// The number of pieces that an expiry row may release.
pub fn pieces_of_expiry(rows: GroupRows<'_>, suffix: &[u8]) -> Result<usize, IndexError> {
    let corrupt = IndexError::Corrupt { table: Table::Expiry as u8 };
    let ExpiryKey { bucket, what, .. } = key::read_expiry(suffix).ok_or(corrupt)?;
    Ok(match what {
        ExpiryKind::Upload(id) => rows.under(&key::by_upload(Table::Parts, id)).take(PIECES).count(),
        ExpiryKind::Version(name, seq) => match pieces_at(rows, &key::version(bucket, &name, seq))? {
            Some(pieces) => pieces,
            None => pieces_at(rows, &key::object(bucket, &name))?.unwrap_or(0),
        },
    })
}

fn pieces_at(rows: GroupRows<'_>, suffix: &[u8]) -> Result<Option<usize>, IndexError> {
    Ok(rows.object_at(suffix)?.map(|object| object.detail.pieces.len()))
}

/// The time before which one command may forget up to `limit` deleted objects, at most `before_ms`; `None` if there are
/// none. Objects that were deleted in the same millisecond cannot be separated.
pub fn forget(rows: GroupRows<'_>, before_ms: u64, limit: usize) -> Result<Option<u64>, IndexError> {
    let (mut end_ms, mut pieces) = (None, 0);
    for row in rows.older_than(Table::DeletedAt, before_ms).take(limit.min(BATCH_SIZE)) {
        let (time_ms, object) = deleted::resolve_time_row(rows, &row?.0)?;
        end_ms = Some(time_ms + 1);
        pieces += object.detail.pieces.len();
        if pieces >= PIECES {
            break;
        }
    }
    Ok(end_ms)
}
