//! Records the history of a bucket, and erases what has left its window.
//!
//! [`History`](Table::History) is ordered by time. It has a row for each millisecond in which a key's current object
//! changed, which names the previous object, and a row for each object that it holds in [`Deleted`](Table::Deleted).
//! [`LastChanges`](Table::LastChanges) links a key's changes, and keeps their times from going backwards.
//! [`Activity`](Table::Activity) has the running totals at the start of every second with a change.

use holdfast_wire::acl::{Grant, Grantee};
use holdfast_wire::format::HISTORY_DETAIL_FORMAT;
use holdfast_wire::history::{HistoryState, HistoryUsage, HistoryWindow, RETAINED_BYTES_MIN};
use holdfast_wire::id::{BucketId, ObjectKey, Seq};
use holdfast_wire::object::Object;
use holdfast_wire::recovery::ObjectAccess;
use holdfast_wire::trailing::OmittedField;

use super::draft::Draft;
use super::undelete::{self, BATCH_SIZE};
use crate::index::IndexError;
use crate::index::batch::PIECES;
use crate::index::command::CommandOutcome;
use crate::index::key::history::HistoryKey;
use crate::index::key::{self, Table};
use crate::index::record::{self, KeyChange, LastChange};
use crate::index::rows::read;
use crate::index::setbacks::Setbacks;

const SECOND_MS: u64 = 1000;

/// Follows the window of a bucket that is being installed or removed.
pub fn configure(draft: &mut Draft<'_>, bucket: BucketId, window: Option<HistoryWindow>) {
    let before = draft.history(bucket).unwrap_or_default();
    let mut history = HistoryState { keep_ms: window.map(HistoryWindow::ms), ..before };
    if history == before {
        return;
    }

    // What is outside the window now stays to be erased, even if the window grows again before it is.
    let now_ms = draft.place.now_ms;
    if before.keep_ms.is_none() {
        history.horizon_ms = before.horizon_ms.max(before.latest_ms).max(now_ms);
    } else if history.keep_ms.is_some() && history.keep_ms < before.keep_ms && draft.expiry().pause.is_none() {
        // A horizon would hide that the shard replaces a lost one.
        if draft.format() < HISTORY_DETAIL_FORMAT || !history.replaces_lost_shard() || history.is_due(now_ms) {
            history.horizon_ms = history.cutoff_ms(now_ms);
        }
    }
    draft.put_history(bucket, Some(history));
}

/// Whether changes of the bucket are recorded.
pub fn is_on(draft: &Draft<'_>, bucket: BucketId) -> bool {
    draft.history(bucket).is_some_and(|history| history.keep_ms.is_some())
}

/// Whether the history is part of the bucket's usage, which keeps the bucket from being deleted.
pub fn holds_objects(draft: &Draft<'_>, bucket: BucketId) -> bool {
    draft.history(bucket).is_some_and(|history| history.usage.bytes > 0)
}

/// Records that a key loses its current object.
pub fn note_removal(
    draft: &mut Draft<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    object: &Object,
) -> Result<(), IndexError> {
    if is_on(draft, bucket) {
        note(draft, bucket, key, Some(object), 0)?;
        draft.change_history(bucket, |history| history.totals.deletes += 1);
    }
    Ok(())
}

/// Records that a key is about to get a current object.
pub fn note_write(draft: &mut Draft<'_>, bucket: BucketId, key: &ObjectKey) -> Result<(), IndexError> {
    if !is_on(draft, bucket) {
        return Ok(());
    }

    // The removal of the previous object has recorded the change, but has counted it as a delete.
    let is_overwrite = draft.has_removed(&key::object(bucket, key.as_str().as_bytes()));
    if !is_overwrite {
        note(draft, bucket, key, None, 0)?;
    }
    draft.change_history(bucket, |history| {
        history.totals.writes += 1;
        history.totals.deletes = history.totals.deletes.saturating_sub(is_overwrite.into());
    });
    Ok(())
}

/// Records the ACL and tags of a current object that is about to become `after`. An ACL that only loses grants needs no
/// row, because a rewind never gives them back. A full quota therefore cannot keep an object public.
pub fn note_amendment(
    draft: &mut Draft<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    before: &Object,
    after: &Object,
) -> Result<(), IndexError> {
    if !is_on(draft, bucket) || draft.format() < HISTORY_DETAIL_FORMAT {
        return Ok(());
    }
    let access = ObjectAccess::of(before);
    let owner = Grantee::Owner(before.summary.owner.clone());
    let is_old = |grant: &Grant| grant.grantee == owner || access.includes(grant);
    if access.tags == after.detail.tags && after.detail.acl.iter().flat_map(|acl| &acl.0).all(is_old) {
        return Ok(());
    }

    let last = draft.record::<LastChange>(&key::history::last_change(bucket, key))?;
    note(draft, bucket, key, Some(before), 0)?;
    last.and_then(|last| last.restored).map_or(Ok(()), |source| note_restored(draft, bucket, key, source))
}

/// Compares the entry's time with those of the history, and with `before_ms`.
pub fn note_time(draft: &mut Draft<'_>, bucket: BucketId, before_ms: u64) -> Result<(), IndexError> {
    let now_ms = draft.place.now_ms;
    let Some(history) = draft.history(bucket).filter(|_| draft.format() >= HISTORY_DETAIL_FORMAT) else {
        return Ok(());
    };

    if history.has_undated_loss() {
        draft.change_history(bucket, |history| include(history, now_ms));
    }

    let row = key::bucket(Table::Setbacks, bucket);
    let before: Setbacks = draft.record(&row)?.unwrap_or_default();
    let after = before.at(draft.before(), bucket, &history, now_ms, before_ms)?;
    if after != before {
        draft.put(row, &after);
    }
    Ok(())
}

/// Records that a key changes from the object `before`, no earlier than `not_before_ms`. Further changes in the same
/// millisecond add no row, because no time lies between them. The history must be on.
pub fn note(
    draft: &mut Draft<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    before: Option<&Object>,
    not_before_ms: u64,
) -> Result<(), IndexError> {
    // A busy bucket pays for this only once a second.
    if draft.history(bucket).is_some_and(|history| history.latest_ms / SECOND_MS != draft.place.now_ms / SECOND_MS) {
        note_time(draft, bucket, 0)?;
    }

    let link = key::history::last_change(bucket, key);
    let last_ms = draft.record::<LastChange>(&link)?.map(|last| last.time_ms);
    let since_ms = last_ms.unwrap_or(0);
    let time_ms = draft.place.now_ms.max(since_ms).max(not_before_ms);
    draft.put(link, &LastChange { time_ms, restored: None });
    if last_ms == Some(time_ms) {
        return Ok(());
    }

    let access = (draft.format() >= HISTORY_DETAIL_FORMAT).then(|| before.map(ObjectAccess::of).unwrap_or_default());
    let change = KeyChange { before: before.map(|object| object.summary.seq), since_ms, access: OmittedField(access) };
    let added = change.usage(key);
    draft.put(key::history::change(bucket, time_ms, key), &change);
    if added.bytes > 0 {
        draft.recount(bucket, |usage| usage.bytes += added.bytes);
    }

    let Some(mut history) = draft.history(bucket) else { return Ok(()) };
    let second_ms = time_ms - time_ms % SECOND_MS;
    if history.latest_ms < second_ms {
        draft.put(key::history::at(Table::Activity, bucket, second_ms), &history.totals);
    }
    include(&mut history, time_ms);
    history.latest_ms = history.latest_ms.max(time_ms);
    history.usage = history.usage.plus(added);
    draft.put_history(bucket, Some(history));
    Ok(())
}

/// Records that the key's current object, which this entry has written, is a copy of `source`.
pub fn note_restored(draft: &mut Draft<'_>, bucket: BucketId, key: &ObjectKey, source: Seq) -> Result<(), IndexError> {
    let link = key::history::last_change(bucket, key);
    if is_on(draft, bucket)
        && let Some(last) = draft.record::<LastChange>(&link)?
    {
        draft.put(link, &LastChange { restored: Some(source), ..last });
    }
    Ok(())
}

/// Counts a removed object, and schedules its erasure. Returns the time of its removal, which is no earlier than any
/// change that names it. The history must be on.
pub fn hold(draft: &mut Draft<'_>, bucket: BucketId, key: &ObjectKey, object: &Object) -> Result<u64, IndexError> {
    let last = draft.record::<LastChange>(&key::history::last_change(bucket, key))?;
    let time_ms = last.map_or(0, |last| last.time_ms).max(draft.place.now_ms);

    draft.mark(key::history::retained(bucket, time_ms, key.as_str().as_bytes(), object.summary.seq));
    draft.recount(bucket, |usage| usage.bytes += usage_of(object).bytes);
    draft.change_history(bucket, |history| {
        history.usage = history.usage.plus(usage_of(object));
        include(history, time_ms);
    });
    Ok(time_ms)
}

/// The inverse of [`hold`].
pub fn release(draft: &mut Draft<'_>, bucket: BucketId, key: &ObjectKey, object: &Object, time_ms: u64) {
    draft.remove(key::history::retained(bucket, time_ms, key.as_str().as_bytes(), object.summary.seq));
    draft.recount(bucket, |usage| usage.bytes -= usage_of(object).bytes);
    draft.change_history(bucket, |history| history.usage = history.usage.less(usage_of(object)));
}

/// What a retained object adds to a history.
pub fn usage_of(object: &Object) -> HistoryUsage {
    HistoryUsage { objects: 1, bytes: object.summary.size.max(RETAINED_BYTES_MIN), changes: 0 }
}

fn include(history: &mut HistoryState, time_ms: u64) {
    history.oldest_ms = Some(history.oldest_ms.map_or(time_ms, |oldest_ms| oldest_ms.min(time_ms)));
}

/// Erases a limited number of the rows that have left the window, and advances the horizon past them.
pub fn trim(draft: &mut Draft<'_>, bucket: BucketId) -> Result<CommandOutcome, IndexError> {
    let Some(history) = draft.history(bucket) else { return Ok(CommandOutcome::Done) };
    let cutoff_ms = history.cutoff_ms(draft.place.now_ms);

    if draft.format() >= HISTORY_DETAIL_FORMAT && history.replaces_lost_shard() {
        // Until the loss has left the window, there is nothing to erase.
        if !history.is_due(draft.place.now_ms) {
            return Ok(CommandOutcome::Done);
        }
        draft.change_history(bucket, |history| history.horizon_ms = history.oldest_ms.unwrap_or(0));
    }

    let next_row_ms = trim_rows(draft, bucket, cutoff_ms)?;
    let next_second_ms = trim_activity(draft, bucket, cutoff_ms)?;
    let oldest_ms = next_row_ms.into_iter().chain(next_second_ms).min();

    if history.keep_ms.is_none() && oldest_ms.is_none() {
        draft.put_history(bucket, None);
        if draft.format() >= HISTORY_DETAIL_FORMAT {
            draft.remove(key::bucket(Table::Setbacks, bucket));
        }
    } else {
        draft.change_history(bucket, |history| history.oldest_ms = oldest_ms);
    }
    Ok(CommandOutcome::Done)
}

/// Returns the time of the first row that is left.
fn trim_rows(draft: &mut Draft<'_>, bucket: BucketId, cutoff_ms: u64) -> Result<Option<u64>, IndexError> {
    let corrupt = || IndexError::Corrupt { table: Table::History as u8 };
    let mut pieces = 0;
    for (count, row) in draft.before().under(&key::bucket(Table::History, bucket)).enumerate() {
        let (suffix, value) = row?;
        let HistoryKey { time_ms, key, retained } = key::history::read(&suffix).ok_or_else(corrupt)?;
        if time_ms > cutoff_ms || count == BATCH_SIZE || pieces >= PIECES {
            return Ok(Some(time_ms));
        }

        match retained {
            Some(seq) => pieces += undelete::forget_one(draft, bucket, &key, seq)?.ok_or_else(corrupt)?,
            None => forget_change(draft, bucket, &key, time_ms, &read(&suffix, record::decode(&value))?)?,
        }
        draft.change_history(bucket, |history| history.horizon_ms = history.horizon_ms.max(time_ms));
    }
    Ok(None)
}

fn forget_change(
    draft: &mut Draft<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    time_ms: u64,
    change: &KeyChange,
) -> Result<(), IndexError> {
    let freed = change.usage(key);
    draft.remove(key::history::change(bucket, time_ms, key));
    draft.change_history(bucket, |history| history.usage = history.usage.less(freed));
    if freed.bytes > 0 {
        draft.recount(bucket, |usage| usage.bytes -= freed.bytes);
    }

    let link = key::history::last_change(bucket, key);
    if draft.record::<LastChange>(&link)?.is_some_and(|last| last.time_ms == time_ms) {
        draft.remove(link);
    }
    Ok(())
}

/// Returns the time of the first row that is left. Each counts as of the end of its second.
fn trim_activity(draft: &mut Draft<'_>, bucket: BucketId, cutoff_ms: u64) -> Result<Option<u64>, IndexError> {
    for (count, row) in draft.before().under(&key::bucket(Table::Activity, bucket)).enumerate() {
        let (suffix, _) = row?;
        let second_ms = key::history::read_time(&suffix).ok_or(IndexError::Corrupt { table: Table::Activity as u8 })?;
        let time_ms = second_ms + (SECOND_MS - 1);
        if time_ms > cutoff_ms || count == BATCH_SIZE {
            return Ok(Some(time_ms));
        }
        draft.remove(suffix.to_vec());
    }
    Ok(None)
}
