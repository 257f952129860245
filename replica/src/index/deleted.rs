//! Queries on deleted objects that are retained for undelete.

use holdfast_wire::deleted::{DeletedObject, DeletedPage, ListDeleted};

use super::IndexError;
use super::apply;
use super::engine::{KeySpace, behind};
use super::key::{self, ExpiryKey, ExpiryKind, Table};
use super::record;
use super::rows::{GroupRows, read};

/// Lists one page of retained objects.
pub fn page(rows: GroupRows<'_>, list: &ListDeleted) -> Result<DeletedPage, IndexError> {
    let corrupt = || IndexError::Corrupt { table: Table::Deleted as u8 };
    let first = key::deleted_with(list.bucket, list.prefix.as_bytes());
    let from = match &list.after {
        Some((key, seq)) => [&key::deleted(list.bucket, key.as_bytes(), *seq)[..], &[0]].concat().max(first.clone()),
        None => first.clone(),
    };
    let mut page = DeletedPage::default();
    for row in rows.range(KeySpace::Records, &from, &behind(&first)) {
        if page.deleted.len() == list.limit as usize {
            page.more = true;
            break;
        }
        let (suffix, value) = row?;
        let key = key::read_version_key(&suffix).ok_or_else(corrupt)?;
        let (leaving, object) = read(&suffix, record::decode_deleted(&value))?;
        let covered = rows.get(&key::object(list.bucket, &key))?.is_some();
        page.deleted.push(DeletedObject {
            key: String::from_utf8(key).map_err(|_| corrupt())?,
            seq: object.summary.seq,
            size: object.summary.size,
            etag: object.summary.etag,
            modified_ms: object.summary.modified_ms,
            since_ms: leaving.since_ms,
            why: leaving.why,
            covered,
        });
    }
    Ok(page)
}

/// The deletion time before which retained objects must be purged, oldest first, to free `bytes`. Considers at most
/// `limit` objects, and returns `None` if there are none.
pub fn crowding(rows: GroupRows<'_>, bytes: u64, limit: usize) -> Result<Option<u64>, IndexError> {
    let corrupt = || IndexError::Corrupt { table: Table::DeletedAt as u8 };
    let times = key::table(Table::DeletedAt);
    let (mut freed, mut before_ms) = (0, None);
    for row in rows.range(KeySpace::Records, &times, &behind(&times)).take(limit) {
        let ExpiryKey { time_ms, bucket, what } = key::read_expiry(&row?.0).ok_or_else(corrupt)?;
        let ExpiryKind::Version(name, seq) = what else { return Err(corrupt()) };
        let suffix = key::deleted(bucket, &name, seq);
        let value = rows.get(&suffix)?.ok_or(IndexError::Corrupt { table: Table::Deleted as u8 })?;
        let (_, object) = read(&suffix, record::decode_deleted(&value))?;
        before_ms = Some(time_ms + 1);
        freed += apply::kept_len(&object);
        if freed >= bytes {
            break;
        }
    }
    Ok(before_ms)
}
