//! Lifecycle expiration. Every write updates the expiry table, so due objects are found without scanning the bucket.
//!
//! A row of the table only schedules a check. When it is due, the object is evaluated against the rules and the state
//! at that time, so a superfluous row is harmless. When the rules change, the bucket's rows are rebuilt page by page.

use std::collections::BTreeSet;

use bytes::Bytes;
use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::configuration::Versioning;
use holdfast_wire::deleted::DeletionCause;
use holdfast_wire::feed::ChangeKind;
use holdfast_wire::format::LIFECYCLE_FORMAT;
use holdfast_wire::id::{BucketId, ObjectKey, Seq, UploadId};
use holdfast_wire::lifecycle::Lifecycle;
use holdfast_wire::lock::DAY_MS;
use holdfast_wire::migration::ShardBucketState;
use holdfast_wire::object::{Object, Upload};
use holdfast_wire::replication::SiteRole;

use super::draft::Draft;
use super::newer::NewerCounter;
use super::version::{self, LocatedVersion};
use super::{feed, lock, multipart, replication};
use crate::index::IndexError;
use crate::index::command::{CommandOutcome, Expired, ExpiryRun};
use crate::index::delivery::ExpiryHolds;
use crate::index::engine::{KeySpace, behind};
use crate::index::key::{self, ExpiryKey, ExpiryKind, Suffix, Table};
use crate::index::record::{self, Reindex, UploadPosition};
use crate::index::rows::read;

/// The delay before a row is checked again while its bucket takes no writes.
const LATER_MS: u64 = 60_000;

/// The tables that hold entries which can expire, in the order in which they are reindexed.
const TABLES: [Table; 3] = [Table::Objects, Table::Versions, Table::Uploads];

fn rules(draft: &Draft<'_>, bucket: BucketId) -> Option<std::sync::Arc<Bucket>> {
    draft.bucket(bucket).filter(|bucket| in_force(bucket).is_some())
}

/// The rules that apply to a bucket. They are suspended during a migration, because a delete marker that has no local
/// versions may have versions that are not yet migrated. In a pair, only the primary applies them.
pub fn in_force(bucket: &Bucket) -> Option<&Lifecycle> {
    bucket.configuration.lifecycle.as_ref().filter(|_| {
        ShardBucketState::of(bucket) == ShardBucketState::Here
            && !matches!(SiteRole::of(bucket), Some(SiteRole::Standby))
    })
}

/// The delay before a version that waits for replication is checked again: an hour, unless tests shorten the day.
fn undelivered_ms(bucket: &Bucket) -> u64 {
    (in_force(bucket).map_or(DAY_MS, |lifecycle| lifecycle.day_ms) / 24).max(1000)
}

/// When a version is due for a lifecycle check, in Unix milliseconds.
pub fn due(lifecycle: &Lifecycle, key: &ObjectKey, object: &Object) -> Option<u64> {
    let (summary, tags) = (&object.summary, &object.detail.tags);
    match object.detail.noncurrent_ms {
        Some(since_ms) => lifecycle.noncurrent(key.as_str(), summary, tags, since_ms).map(|(due_ms, _)| due_ms).min(),
        None if summary.marker => lifecycle.marker(key.as_str(), summary),
        None => lifecycle.current(key.as_str(), summary, tags).map(|(due_ms, _)| due_ms),
    }
}

fn row(draft: &Draft<'_>, bucket: BucketId, key: &ObjectKey, object: &Object) -> Option<Suffix> {
    let home = rules(draft, bucket)?;
    let due_ms = due(home.configuration.lifecycle.as_ref()?, key, object)?;
    Some(key::expiry(due_ms, bucket, &ExpiryKind::Version(key.as_str().as_bytes().to_vec(), object.summary.seq)))
}

/// Adds the expiry row of a version that has just become current or noncurrent.
pub fn schedule(draft: &mut Draft<'_>, bucket: BucketId, key: &ObjectKey, object: &Object) {
    if let Some(row) = row(draft, bucket, key, object) {
        draft.mark(row);
    }
}

/// Removes the expiry row of a version before it is changed or removed.
pub fn unschedule(draft: &mut Draft<'_>, bucket: BucketId, key: &ObjectKey, object: &Object) {
    if let Some(row) = row(draft, bucket, key, object) {
        draft.remove(row);
    }
}

fn upload_row(draft: &Draft<'_>, id: UploadId, place: &UploadPosition) -> Option<Suffix> {
    let home = rules(draft, place.bucket)?;
    let due_ms = home.configuration.lifecycle.as_ref()?.upload(place.key.as_str(), place.initiated_ms)?;
    Some(key::expiry(due_ms, place.bucket, &ExpiryKind::Upload(id)))
}

/// Adds the expiry row of a new upload.
pub fn schedule_upload(draft: &mut Draft<'_>, id: UploadId, place: &UploadPosition) {
    if let Some(row) = upload_row(draft, id, place) {
        draft.mark(row);
    }
}

/// Removes the expiry row of an upload that has ended.
pub fn unschedule_upload(draft: &mut Draft<'_>, id: UploadId, place: &UploadPosition) {
    if let Some(row) = upload_row(draft, id, place) {
        draft.remove(row);
    }
}

/// Called when another version of the key has become noncurrent. Schedules the versions that `NewerNoncurrentVersions`
/// may no longer retain.
pub fn overtaken(draft: &mut Draft<'_>, bucket: BucketId, key: &ObjectKey) -> Result<(), IndexError> {
    let Some(home) = rules(draft, bucket) else { return Ok(()) };
    let Some(lifecycle) = &home.configuration.lifecycle else { return Ok(()) };
    let keeping = lifecycle.rules.iter().filter(|rule| rule.enabled && rule.filter.takes_key(key.as_str()));
    let kept: BTreeSet<usize> = keeping
        .filter_map(|rule| rule.noncurrent.map(|noncurrent| noncurrent.newer as usize))
        .filter(|newer| *newer > 0)
        .collect();
    let Some(last) = kept.last() else { return Ok(()) };
    let behind = versions_behind(draft, bucket, key, last + 1)?;
    for at in kept {
        if let Some(object) = behind.get(at) {
            schedule(draft, bucket, key, object);
        }
    }
    Ok(())
}

/// Returns at most `limit` noncurrent versions, newest first.
fn versions_behind(
    draft: &Draft<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    limit: usize,
) -> Result<Vec<Object>, IndexError> {
    let mut behind = Vec::new();
    for row in draft.under(&key::versions_of(bucket, key.as_str().as_bytes())) {
        let (suffix, value) = row?;
        let object = read(&suffix, record::decode_object(&value))?;
        if object.detail.noncurrent_ms.is_some() {
            behind.push(object);
        }
        if behind.len() == limit {
            break;
        }
    }
    Ok(behind)
}

/// Processes at most `limit` expiry rows that are due.
pub fn expire(draft: &mut Draft<'_>, limit: u32) -> Result<CommandOutcome, IndexError> {
    let rows = draft.before().older_than(Table::Expiry, draft.place.now_ms.saturating_add(1)).take(limit as usize);
    let rows = rows.map(|row| Ok(row?.0)).collect::<Result<Vec<_>, IndexError>>()?;
    let more = rows.len() == limit as usize;
    expire_rows(draft, rows, more)
}

/// Processes the first rows of each run that is due.
pub fn expire_runs(draft: &mut Draft<'_>, runs: &[ExpiryRun]) -> Result<CommandOutcome, IndexError> {
    let mut rows = Vec::new();
    for run in runs.iter().filter(|run| run.due_ms <= draft.place.now_ms) {
        for row in draft.before().under(&key::expiry_run(run.due_ms, run.bucket)).take(run.limit as usize) {
            rows.push(row?.0);
        }
    }
    expire_rows(draft, rows, true)
}

fn expire_rows(draft: &mut Draft<'_>, rows: Vec<Bytes>, more: bool) -> Result<CommandOutcome, IndexError> {
    let mut done = Expired { more, ..Expired::default() };
    let mut holds = ExpiryHolds::new(draft.before());
    let mut counter = NewerCounter::default();
    for suffix in rows {
        draft.remove(suffix.to_vec());
        let corrupt = IndexError::Corrupt { table: Table::Expiry as u8 };
        let ExpiryKey { bucket, what, .. } = key::read_expiry(&suffix).ok_or(corrupt)?;
        replication::term::settle(draft, bucket)?;
        let Some(home) = rules(draft, bucket) else { continue };
        let is_frozen = home.state == BucketState::Deleting || SiteRole::of(&home).is_some_and(|it| !it.takes_writes());
        if is_frozen || feed::is_paused(draft, bucket) {
            draft.mark(key::expiry(draft.place.now_ms + LATER_MS, bucket, &what));
            continue;
        }
        if draft.format() >= LIFECYCLE_FORMAT && holds.holds(bucket, &what)? {
            draft.mark(key::expiry(draft.place.now_ms + undelivered_ms(&home), bucket, &what));
            continue;
        }
        match what {
            ExpiryKind::Version(name, seq) => expire_version(draft, &home, name, seq, &mut counter, &mut done)?,
            ExpiryKind::Upload(id) => expire_upload(draft, &home, id, &mut done)?,
        }
    }
    Ok(CommandOutcome::Expired(done))
}

fn expire_version(
    draft: &mut Draft<'_>,
    home: &Bucket,
    name: Vec<u8>,
    seq: Seq,
    counter: &mut NewerCounter,
    done: &mut Expired,
) -> Result<(), IndexError> {
    let corrupt = || IndexError::Corrupt { table: Table::Expiry as u8 };
    let key: ObjectKey = String::from_utf8(name).ok().and_then(|name| name.try_into().ok()).ok_or_else(corrupt)?;
    let Some(lifecycle) = &home.configuration.lifecycle else { return Ok(()) };
    let now_ms = draft.place.now_ms;
    let current = draft.object(home.id, &key)?;
    if let Some(object) = current.as_ref().filter(|object| object.summary.seq == seq) {
        match due(lifecycle, &key, object) {
            Some(due_ms) if due_ms > now_ms => schedule(draft, home.id, &key, object),
            None => {}
            Some(_) => {
                done.objects += 1;
                counter.reset();
                if home.versioning() == Versioning::Off {
                    version::delete_and_retain(draft, home.id, &key, object, DeletionCause::Expired)?;
                    feed::record(draft, home, ChangeKind::Expired, &key, object);
                } else {
                    version::cover(draft, home, &key, current, DeletionCause::Expired)?;
                }
            }
        }
        return Ok(());
    }
    let suffix = key::version(home.id, key.as_str().as_bytes(), seq);
    let Some(object) = draft.object_at(&suffix)? else { return Ok(()) };
    let Some(since_ms) = object.detail.noncurrent_ms else {
        let alone = draft.under(&key::versions_of(home.id, key.as_str().as_bytes())).take(2).count() == 1;
        match due(lifecycle, &key, &object) {
            Some(due_ms) if due_ms > now_ms => schedule(draft, home.id, &key, &object),
            Some(_) if alone => {
                feed::record(draft, home, ChangeKind::Expired, &key, &object);
                version::remove(draft, home.id, &key, &LocatedVersion { object, current: false })?;
                done.markers += 1;
            }
            _ => {}
        }
        return Ok(());
    };
    // Counting beyond what any rule keeps would make the expiry of n versions quadratic.
    let rules = lifecycle.noncurrent(key.as_str(), &object.summary, &object.detail.tags, since_ms);
    let enough = rules.map(|(_, keep)| keep).max().unwrap_or(0);
    let newer = counter.count(draft, key::versions_of(home.id, key.as_str().as_bytes()), &suffix, enough)?;
    let (mut goes, mut next_ms) = (false, None::<u64>);
    for (due_ms, keep) in lifecycle.noncurrent(key.as_str(), &object.summary, &object.detail.tags, since_ms) {
        if due_ms > now_ms {
            next_ms = Some(next_ms.map_or(due_ms, |next_ms| next_ms.min(due_ms)));
        } else {
            // If there are too few newer versions, this one is scheduled again when the next becomes noncurrent.
            goes |= newer >= keep;
        }
    }
    if goes && lock::check_deletable(&object, now_ms, false).is_err() {
        let until_ms = object.detail.lock.retention.map_or(0, |retention| retention.until_ms);
        next_ms = Some(until_ms.max(now_ms + if object.detail.lock.is_held() { DAY_MS } else { 1 }));
    } else if goes {
        feed::record(draft, home, ChangeKind::Expired, &key, &object);
        version::remove_as(draft, home.id, &key, &LocatedVersion { object, current: false }, DeletionCause::Expired)?;
        done.versions += 1;
        return Ok(());
    }
    if let Some(next_ms) = next_ms {
        draft.mark(key::expiry(next_ms, home.id, &ExpiryKind::Version(key.as_str().as_bytes().to_vec(), seq)));
    }
    Ok(())
}

fn expire_upload(draft: &mut Draft<'_>, home: &Bucket, id: UploadId, done: &mut Expired) -> Result<(), IndexError> {
    let place = draft.record::<UploadPosition>(&key::by_upload(Table::UploadIds, id))?;
    let Some(place) = place.filter(|place| place.bucket == home.id) else { return Ok(()) };
    let lifecycle = home.configuration.lifecycle.as_ref();
    match lifecycle.and_then(|lifecycle| lifecycle.upload(place.key.as_str(), place.initiated_ms)) {
        Some(due_ms) if due_ms > draft.place.now_ms => schedule_upload(draft, id, &place),
        Some(_) => {
            multipart::abandon(draft, id, &place)?;
            done.uploads += 1;
        }
        None => {}
    }
    Ok(())
}

/// Restarts reindexing after a bucket's rules have changed, or stops it if no rules apply.
pub fn rules_changed(draft: &mut Draft<'_>, bucket: &Bucket) {
    let progress = key::bucket(Table::Reindex, bucket.id);
    match in_force(bucket) {
        Some(_) => draft.put(progress, &Reindex::default()),
        None => draft.remove(progress),
    }
}

/// Creates the expiry rows for entries that predate the rules, in pages of at most `limit` entries.
pub fn reindex(draft: &mut Draft<'_>, bucket: BucketId, limit: u32) -> Result<CommandOutcome, IndexError> {
    reindex_page(draft, bucket, limit).map(|_| CommandOutcome::Done)
}

/// Reindexes at most `limit` entries of each bucket, in whichever tables they are.
pub fn reindex_several(draft: &mut Draft<'_>, buckets: &[BucketId], limit: u32) -> Result<CommandOutcome, IndexError> {
    for bucket in buckets {
        let mut left = limit;
        while left > 0
            && let Some(count) = reindex_page(draft, *bucket, left)?
        {
            left -= count;
        }
    }
    Ok(CommandOutcome::Done)
}

/// Reindexes entries of one table, and returns their number; `None` if the bucket is done.
fn reindex_page(draft: &mut Draft<'_>, bucket: BucketId, limit: u32) -> Result<Option<u32>, IndexError> {
    replication::term::settle(draft, bucket)?;
    let progress_key = key::bucket(Table::Reindex, bucket);
    let Some(mut progress) = draft.record::<Reindex>(&progress_key)? else { return Ok(None) };
    let Some(table) = TABLES.get(usize::from(progress.table)).copied().filter(|_| rules(draft, bucket).is_some())
    else {
        draft.remove(progress_key);
        return Ok(None);
    };
    let first = key::bucket(table, bucket);
    let from = match progress.after.is_empty() {
        true => first.clone(),
        false => [&progress.after[..], &[0]].concat(),
    };
    let mut count = 0;
    for row in draft.before().range(KeySpace::Records, &from, &behind(&first)).take(limit as usize) {
        let (suffix, value) = row?;
        count += 1;
        progress.after = suffix.to_vec();
        match table {
            Table::Uploads => {
                let upload: Upload = read(&suffix, record::decode(&value))?;
                let place = UploadPosition { bucket, key: upload.key, initiated_ms: upload.initiated_ms };
                schedule_upload(draft, upload.id, &place);
            }
            _ => {
                let key = key::read_object_key(table, &suffix).ok_or(IndexError::Corrupt { table: table as u8 })?;
                let object = read(&suffix, record::decode_object(&value))?;
                schedule(draft, bucket, &key, &object);
            }
        }
    }
    if count < limit {
        progress = Reindex { table: progress.table + 1, after: Vec::new() };
    }
    draft.put(progress_key, &progress);
    Ok(Some(count))
}
