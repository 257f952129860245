//! Previews lifecycle expirations by reading the expiry table, which is ordered by time. It changes nothing and scans
//! no other table.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::due::{Due, DueKind};
use holdfast_wire::id::{ObjectKey, Seq, UploadId};
use holdfast_wire::lifecycle::Lifecycle;

use super::IndexError;
use super::apply::due_of;
use super::key::{self, ExpiryKey, ExpiryKind, Table};
use super::record::{self, UploadPosition};
use super::rows::{GroupRows, decode, read};

/// The maximum number of rows that one preview reads, including those of other buckets.
const ROWS_MAX: usize = 200_000;

/// Returns the next expirations in `bucket`, at most `limit`, and whether there are more.
pub fn page(rows: GroupRows<'_>, bucket: &Bucket, limit: u32) -> Result<(Vec<Due>, bool), IndexError> {
    let mut due = Vec::new();
    let Some(lifecycle) = &bucket.configuration.lifecycle else { return Ok((due, false)) };
    for (number, row) in rows.under(&key::table(Table::Expiry)).enumerate() {
        let suffix = row?.0;
        let corrupt = || IndexError::Corrupt { table: Table::Expiry as u8 };
        let ExpiryKey { time_ms, bucket: of, what } = key::read_expiry(&suffix).ok_or_else(corrupt)?;
        if number == ROWS_MAX || due.len() == limit as usize {
            return Ok((due, true));
        }
        if of != bucket.id {
            continue;
        }
        due.extend(scheduled(rows, bucket, lifecycle, what, time_ms)?);
    }
    Ok((due, false))
}

/// The expiration that a row calls for, if it is evaluated no earlier than `time_ms`.
pub fn scheduled(
    rows: GroupRows<'_>,
    bucket: &Bucket,
    lifecycle: &Lifecycle,
    what: ExpiryKind,
    time_ms: u64,
) -> Result<Option<Due>, IndexError> {
    match what {
        ExpiryKind::Version(name, seq) => {
            let corrupt = || IndexError::Corrupt { table: Table::Expiry as u8 };
            let name = String::from_utf8(name).map_err(|_| corrupt())?;
            let key = name.try_into().map_err(|_| corrupt())?;
            version(rows, bucket, lifecycle, &key, seq, time_ms)
        }
        ExpiryKind::Upload(id) => upload(rows, bucket, lifecycle, id, time_ms),
    }
}

/// The expiration that a version's row schedules, or `None` if the current rules and state no longer call for it.
fn version(
    rows: GroupRows<'_>,
    bucket: &Bucket,
    lifecycle: &Lifecycle,
    key: &ObjectKey,
    seq: Seq,
    time_ms: u64,
) -> Result<Option<Due>, IndexError> {
    let bytes = key.as_str().as_bytes();
    let current = rows.object_at(&key::object(bucket.id, bytes))?.filter(|object| object.summary.seq == seq);
    let is_current = current.is_some();
    let Some(found) = (match current {
        Some(found) => Some(found),
        None => rows.object_at(&key::version(bucket.id, bytes, seq))?,
    }) else {
        return Ok(None);
    };
    let Some(first_ms) = due_of(lifecycle, key, &found) else { return Ok(None) };
    let id = found.summary.version();
    let what = match found.detail.noncurrent_ms {
        _ if is_current => DueKind::Object(id),
        None if rows.under(&key::versions_of(bucket.id, bytes)).take(2).count() == 1 => DueKind::Marker(id),
        None => return Ok(None),
        Some(since_ms) => {
            let rules = lifecycle.noncurrent(key.as_str(), &found.summary, &found.detail.tags, since_ms);
            let Some(keep) = rules.map(|(_, keep)| keep).min() else { return Ok(None) };
            if newer_than(rows, bucket, bytes, seq, keep)? < keep {
                return Ok(None);
            }
            DueKind::Version(id)
        }
    };
    let due_ms = time_ms.max(first_ms);
    let held = matches!(what, DueKind::Version(_)) && found.detail.lock.holds(due_ms, false);
    Ok(Some(Due { due_ms, key: key.to_string(), what, size: found.summary.size, held }))
}

/// Counts the noncurrent versions of the key that are newer than `seq`, up to `limit`.
fn newer_than(rows: GroupRows<'_>, bucket: &Bucket, key: &[u8], seq: Seq, limit: u32) -> Result<u32, IndexError> {
    let mut newer = 0;
    for row in rows.under(&key::versions_of(bucket.id, key)) {
        let (suffix, value) = row?;
        let above = read(&suffix, record::decode_object(&value))?;
        if newer == limit || above.summary.seq == seq {
            break;
        }
        newer += u32::from(above.detail.noncurrent_ms.is_some());
    }
    Ok(newer)
}

fn upload(
    rows: GroupRows<'_>,
    bucket: &Bucket,
    lifecycle: &Lifecycle,
    id: UploadId,
    time_ms: u64,
) -> Result<Option<Due>, IndexError> {
    let place: Option<UploadPosition> = rows.record(&key::by_upload(Table::UploadIds, id))?;
    let Some(place) = place.filter(|place| place.bucket == bucket.id) else { return Ok(None) };
    let Some(first_ms) = lifecycle.upload(place.key.as_str(), place.initiated_ms) else { return Ok(None) };
    let mut size = 0;
    for row in rows.under(&key::by_upload(Table::Parts, id)) {
        let part: holdfast_wire::object::Part = decode(row)?;
        size += part.size;
    }
    let due_ms = time_ms.max(first_ms);
    Ok(Some(Due { due_ms, key: place.key.to_string(), what: DueKind::Upload(id), size, held: false }))
}
