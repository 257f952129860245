//! Queries on deleted objects that are retained for undelete.

use std::collections::BTreeSet;

use holdfast_wire::deleted::{DeletedObject, DeletedPage, DeletionCause, ListDeleted};
use holdfast_wire::id::{BucketId, ObjectKey, Seq};
use holdfast_wire::object::Object;
use holdfast_wire::recovery::UndeleteSource;

use super::engine::{KeySpace, behind};
use super::key::{self, ExpiryKey, ExpiryKind, Table};
use super::record::{self, DeletionRecord, LastChange};
use super::rows::{GroupRow, GroupRows, read};
use super::{Index, IndexError, IndexReader, apply};

/// A version under this many newer delete markers counts as superseded, so that the search is bounded.
const MARKERS_MAX: usize = 16;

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
        let versions = || rows.under(&key::versions_of(list.bucket, &key));
        let covered =
            rows.get(&key::object(list.bucket, &key))?.is_some() || is_superseded(leaving, &object, versions)?;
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

/// Whether an object that a history holds is older than one of the key's noncurrent `versions`, as after a lifecycle
/// rule has expired it. Restoring it would then not undo the key's deletion.
pub fn is_superseded<Rows: Iterator<Item = GroupRow>>(
    leaving: DeletionRecord,
    object: &Object,
    versions: impl FnOnce() -> Rows,
) -> Result<bool, IndexError> {
    if !leaving.in_history {
        return Ok(false);
    }
    for (markers, row) in versions().enumerate() {
        let (suffix, value) = row?;
        let version = read(&suffix, record::decode_summary(&value))?;
        if version.seq < object.summary.seq {
            break;
        }
        if !version.marker || markers == MARKERS_MAX {
            return Ok(true);
        }
    }
    Ok(false)
}

impl IndexReader {
    /// Whether the key's current object was restored. Without a history, an undelete takes its object out of the retained
    /// ones, so either the current object or the one that it has replaced lacks its direct predecessor.
    fn is_restored(&self, bucket: BucketId, key: &ObjectKey, current_ms: u64) -> Result<bool, IndexError> {
        if let Some(last) = self.rows().record::<LastChange>(&key::history::last_change(bucket, key))? {
            return Ok(last.restored.is_some());
        }

        let mut retained = self.rows().under(&key::deleted_of(bucket, key.as_str().as_bytes()));
        let mut successor_ms = current_ms;
        for _ in 0..2 {
            let Some((suffix, value)) = retained.next().transpose()? else { return Ok(true) };
            let (leaving, object) = read(&suffix, record::decode_deleted(&value))?;
            if leaving.why != DeletionCause::Overwritten {
                break;
            }
            if leaving.since_ms.max(object.summary.modified_ms) < successor_ms {
                return Ok(true);
            }
            successor_ms = object.summary.modified_ms;
        }
        Ok(false)
    }

    /// The retained object `seq`. Without `seq`, the newest object that is retained or behind a delete marker.
    pub fn undelete_source(
        &self,
        bucket: BucketId,
        key: &ObjectKey,
        seq: Option<Seq>,
    ) -> Result<UndeleteSource, IndexError> {
        let name = key.as_str().as_bytes();
        let current_ms = self.object(bucket, key)?.map(|current| current.summary.modified_ms);
        let is_restored = current_ms.map_or(Ok(false), |current_ms| self.is_restored(bucket, key, current_ms))?;
        let prefix = seq.map_or_else(|| key::deleted_of(bucket, name), |seq| key::deleted(bucket, name, seq));
        let retained = match self.rows().under(&prefix).next().transpose()? {
            Some((suffix, value)) => Some(read(&suffix, record::decode_deleted(&value))?.1),
            None => None,
        };

        if seq.is_none() && current_ms.is_none() {
            for row in self.rows().under(&key::versions_of(bucket, name)) {
                let (suffix, value) = row?;
                let version = read(&suffix, record::decode_object(&value))?;
                if retained.as_ref().is_some_and(|retained| retained.summary.seq > version.summary.seq) {
                    break;
                }
                if !version.summary.marker {
                    return Ok(UndeleteSource {
                        object: Some(version),
                        is_behind_marker: true,
                        current_ms,
                        is_restored,
                    });
                }
            }
        }
        Ok(UndeleteSource { object: retained, is_behind_marker: false, current_ms, is_restored })
    }
}

impl Index {
    /// A view without a half-applied entry, so that [`kept`](Self::kept) is at least as new afterwards.
    pub fn settled_reader(&self) -> IndexReader {
        let _writer = self.0.writer.lock();
        self.reader()
    }
}

/// The deletion time before which retained objects must be purged.
pub struct PurgeCutoff {
    pub before_ms: u64,
    /// Whether that frees all the requested bytes.
    pub is_enough: bool,
}

/// The cutoff with which `shards` free `bytes` together. Considers at most `limit` objects, and returns `None` if there
/// are none.
pub fn crowding(shards: &[IndexReader], bytes: u64, limit: usize) -> Result<Option<PurgeCutoff>, IndexError> {
    let mut queues: Vec<_> = shards.iter().map(|shard| oldest_first(shard.rows())).collect();
    let mut heads = BTreeSet::new();
    for (at, queue) in queues.iter_mut().enumerate() {
        heads.extend(queue.next().transpose()?.map(|head| (head, at)));
    }

    let mut freed = 0;
    let mut before_ms = None;
    for _ in 0..limit {
        let Some(((time_ms, len), at)) = heads.pop_first().filter(|_| freed < bytes) else { break };
        before_ms = Some(time_ms + 1);
        freed += len;
        heads.extend(queues[at].next().transpose()?.map(|head| (head, at)));
    }
    Ok(before_ms.map(|before_ms| PurgeCutoff { before_ms, is_enough: freed >= bytes }))
}

/// The deletion time and the stored size of each retained object.
fn oldest_first(rows: GroupRows<'_>) -> impl Iterator<Item = Result<(u64, u64), IndexError>> {
    rows.under(&key::table(Table::DeletedAt)).map(move |row| {
        let (time_ms, object) = resolve_time_row(rows, &row?.0)?;
        Ok((time_ms, apply::kept_len(&object)))
    })
}

/// The deletion time in a key of [`Table::DeletedAt`], and the retained object that the key names.
pub fn resolve_time_row(rows: GroupRows<'_>, suffix: &[u8]) -> Result<(u64, Object), IndexError> {
    let Some(ExpiryKey { time_ms, bucket, what: ExpiryKind::Version(name, seq) }) = key::read_expiry(suffix) else {
        return Err(IndexError::Corrupt { table: Table::DeletedAt as u8 });
    };
    let object = rows.retained_at(&key::deleted(bucket, &name, seq))?;
    Ok((time_ms, object.ok_or(IndexError::Corrupt { table: Table::Deleted as u8 })?))
}
