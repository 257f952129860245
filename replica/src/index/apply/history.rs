//! Records the history of a bucket, and erases what has left its window.
//!
//! [`History`](Table::History) is ordered by time. It has a row for each millisecond in which a key's current object
//! changed, which names the previous object, and a row for each object that it holds in [`Deleted`](Table::Deleted).
//! [`LastChanges`](Table::LastChanges) links a key's changes, and keeps their times from going backwards.
//! [`Activity`](Table::Activity) has the running totals at the start of every second with a change.

use holdfast_wire::history::{HistoryState, HistoryUsage, HistoryWindow, RETAINED_BYTES_MIN};
use holdfast_wire::id::{BucketId, ObjectKey, Seq};
use holdfast_wire::object::Object;

use super::draft::Draft;
use super::undelete::{self, BATCH_SIZE};
use crate::index::IndexError;
use crate::index::batch::PIECES;
use crate::index::command::CommandOutcome;
use crate::index::key::history::HistoryKey;
use crate::index::key::{self, Table};
use crate::index::record::{KeyChange, LastChange};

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
        history.horizon_ms = history.cutoff_ms(now_ms);
    }
    draft.put_history(bucket, Some(history));
}

/// Whether changes of the bucket are recorded.
pub fn is_on(draft: &Draft<'_>, bucket: BucketId) -> bool {
    draft.history(bucket).is_some_and(|history| history.keep_ms.is_some())
}

/// Whether the history holds an object, which keeps the bucket from being deleted.
pub fn holds_objects(draft: &Draft<'_>, bucket: BucketId) -> bool {
    draft.history(bucket).is_some_and(|history| history.usage.objects > 0)
}

/// Records that a key loses its current object `seq`.
pub fn note_removal(draft: &mut Draft<'_>, bucket: BucketId, key: &ObjectKey, seq: Seq) -> Result<(), IndexError> {
    if is_on(draft, bucket) {
        note(draft, bucket, key, Some(seq), 0)?;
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

/// Records that a key changes from the object `before`, no earlier than `not_before_ms`. Further changes in the same
/// millisecond add no row, because no time lies between them. The history must be on.
pub fn note(
    draft: &mut Draft<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    before: Option<Seq>,
    not_before_ms: u64,
) -> Result<(), IndexError> {
    let link = key::history::last_change(bucket, key);
    let last_ms = draft.record::<LastChange>(&link)?.map(|last| last.time_ms);
    let since_ms = last_ms.unwrap_or(0);
    let time_ms = draft.place.now_ms.max(since_ms).max(not_before_ms);
    draft.put(link, &LastChange { time_ms, restored: None });
    if last_ms == Some(time_ms) {
        return Ok(());
    }

    draft.put(key::history::change(bucket, time_ms, key), &KeyChange { before, since_ms });
    let Some(mut history) = draft.history(bucket) else { return Ok(()) };
    let second_ms = time_ms - time_ms % SECOND_MS;
    if history.latest_ms < second_ms {
        draft.put(key::history::at(Table::Activity, bucket, second_ms), &history.totals);
    }
    include(&mut history, time_ms);
    history.latest_ms = history.latest_ms.max(time_ms);
    history.usage.changes += 1;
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

    let next_row_ms = trim_rows(draft, bucket, cutoff_ms)?;
    let next_second_ms = trim_activity(draft, bucket, cutoff_ms)?;
    let oldest_ms = next_row_ms.into_iter().chain(next_second_ms).min();

    if history.keep_ms.is_none() && oldest_ms.is_none() {
        draft.put_history(bucket, None);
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
        let (suffix, _) = row?;
        let HistoryKey { time_ms, key, retained } = key::history::read(&suffix).ok_or_else(corrupt)?;
        if time_ms > cutoff_ms || count == BATCH_SIZE || pieces >= PIECES {
            return Ok(Some(time_ms));
        }

        match retained {
            Some(seq) => pieces += undelete::forget_one(draft, bucket, &key, seq)?.ok_or_else(corrupt)?,
            None => forget_change(draft, bucket, &key, time_ms)?,
        }
        draft.change_history(bucket, |history| history.horizon_ms = history.horizon_ms.max(time_ms));
    }
    Ok(None)
}

fn forget_change(draft: &mut Draft<'_>, bucket: BucketId, key: &ObjectKey, time_ms: u64) -> Result<(), IndexError> {
    draft.remove(key::history::change(bucket, time_ms, key));
    draft.change_history(bucket, |history| history.usage.changes -= 1);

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
