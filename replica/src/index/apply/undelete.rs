//! Undelete. Deleted or overwritten unversioned objects are retained for a while, invisible to clients. They stay in
//! [`Deleted`](key::Table::Deleted), with their data, until the leader's garbage collector purges them.
//!
//! They do not count toward the bucket's usage or quota. Restoring one is an ordinary write: it gets a new sequence
//! number, must fit into the quota, and gets the Object Lock settings of a new object.
//!
//! In a bucket with a [`history`], every removed version is retained in the same table. It then counts toward the usage,
//! stays for the history's window whatever the free space, and is copied when it is restored.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::deleted::{DeletionCause, Undelete};
use holdfast_wire::feed::ChangeKind;
use holdfast_wire::id::{BucketId, ObjectKey, Seq};
use holdfast_wire::lock::ObjectLock;
use holdfast_wire::object::{Detail, Object, Summary};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::request::{Refusal, WriteOutcome};

use super::draft::Draft;
use super::object::{modified_ms, stored};
use super::{ApplyError, copy, feed, held, history, lock, version};
use crate::index::IndexError;
use crate::index::command::CommandOutcome;
use crate::index::deleted::is_superseded;
use crate::index::key::{self, ExpiryKey, ExpiryKind, Table};
use crate::index::purged::{Purge, PurgedObject};
use crate::index::record::{self, DeletionRecord};
use crate::index::rows::read;

/// The maximum number of rows that one command purges.
pub const BATCH_SIZE: usize = 1000;

/// Retains an object that has just been removed, together with its data.
pub fn keep(
    draft: &mut Draft<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    object: &Object,
    why: DeletionCause,
) -> Result<(), IndexError> {
    let name = key.as_str().as_bytes();
    let seq = object.summary.seq;
    let in_history = history::is_on(draft, bucket) && !PlantedBug::HistoryEvicted.is_planted();

    let since_ms = if in_history { history::hold(draft, bucket, key, object)? } else { draft.place.now_ms };
    draft.put_deleted_at(key::deleted(bucket, name, seq), DeletionRecord { since_ms, why, in_history }, object);
    if !in_history {
        draft.mark(key::deleted_at(since_ms, bucket, name, seq));
        draft.recount_kept(|kept| {
            kept.objects += 1;
            kept.bytes += len(object);
        });
    }
    Ok(())
}

/// Restores a retained object.
pub fn undelete(draft: &mut Draft<'_>, bucket: &Bucket, wish: Undelete) -> Result<WriteOutcome, ApplyError> {
    let Undelete { key, seq, replace, .. } = wish;
    held(draft, bucket, &key)?;
    let bytes = key.as_str().as_bytes();
    let found = match seq {
        Some(seq) => draft.deleted_at(&key::deleted(bucket.id, bytes, seq))?,
        None => match draft.under(&key::deleted_of(bucket.id, bytes)).next().transpose().map_err(ApplyError::Failed)? {
            Some((suffix, value)) => Some(read(&suffix, record::decode_deleted(&value))?),
            None => None,
        },
    };
    let (leaving, mut object) = found.ok_or(Refusal::NotKept)?;
    let current = draft.object(bucket.id, &key)?;
    let versions = key::versions_of(bucket.id, bytes);
    if !replace && (current.is_some() || is_superseded(leaving, &object, || draft.under(&versions))?) {
        return Err(Refusal::InTheWay.into());
    }

    if leaving.in_history {
        object.detail.pieces = copy::share(draft, &object.detail.pieces)?;
    } else {
        remove(draft, bucket.id, &key, leaving, &object);
    }
    Ok(stored(bucket, restore(draft, bucket, &key, object, current)?))
}

/// Writes an earlier object of a key as its newest version, for an undelete or a rewind. The new version takes over the
/// references of the object's pieces.
pub fn restore(
    draft: &mut Draft<'_>,
    bucket: &Bucket,
    key: &ObjectKey,
    object: Object,
    current: Option<Object>,
) -> Result<Object, ApplyError> {
    // The default retention is never refused.
    let lock = lock::of_new(bucket, ObjectLock::default(), draft.place.now_ms)?;
    let source = object.summary.seq;
    let seq = draft.version_seq(bucket);
    let object = Object {
        // The new modification time keeps the lifecycle rule that expired the object from expiring it again at once.
        summary: Summary { seq, modified_ms: modified_ms(draft, current.as_ref()), ..object.summary },
        detail: Detail { lock, noncurrent_ms: None, ..object.detail },
    };

    let object = version::put(draft, bucket, key, object, current)?;
    history::note_restored(draft, bucket.id, key, source)?;
    feed::record(draft, bucket, ChangeKind::Put, key, &object);
    Ok(object)
}

/// Purges retained objects that were deleted before `before_ms`.
pub fn forget(draft: &mut Draft<'_>, before_ms: u64) -> Result<CommandOutcome, IndexError> {
    let corrupt = || IndexError::Corrupt { table: Table::DeletedAt as u8 };
    let rows = draft.before().older_than(Table::DeletedAt, before_ms).take(BATCH_SIZE);
    let mut objects = Vec::new();
    for row in rows {
        let ExpiryKey { bucket, what, .. } = key::read_expiry(&row?.0).ok_or_else(corrupt)?;
        let ExpiryKind::Version(name, seq) = what else { return Err(corrupt()) };
        let key: ObjectKey = String::from_utf8(name).ok().and_then(|name| name.try_into().ok()).ok_or_else(corrupt)?;
        let found = draft.deleted_at(&key::deleted(bucket, key.as_str().as_bytes(), seq))?;
        let (leaving, object) = found.ok_or(IndexError::Corrupt { table: Table::Deleted as u8 })?;
        remove(draft, bucket, &key, leaving, &object);
        draft.release(&object.detail.pieces)?;
        objects.push(PurgedObject { bucket, key, seq, since_ms: leaving.since_ms });
    }
    draft.report_purge(Purge { now_ms: draft.place.now_ms, objects });
    Ok(CommandOutcome::Done)
}

/// Purges the newest retained object of a key. Returns whether there was one.
pub fn forget_newest(draft: &mut Draft<'_>, bucket: BucketId, key: &ObjectKey) -> Result<bool, IndexError> {
    let newest = draft.under(&key::deleted_of(bucket, key.as_str().as_bytes())).next().transpose()?;
    let Some((suffix, value)) = newest else { return Ok(false) };
    let (leaving, object) = read(&suffix, record::decode_deleted(&value))?;
    remove(draft, bucket, key, leaving, &object);
    draft.release(&object.detail.pieces).map(|()| true)
}

/// Purges the retained object with this sequence number, if there is one, and returns the number of its pieces.
pub fn forget_one(
    draft: &mut Draft<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    seq: Seq,
) -> Result<Option<usize>, IndexError> {
    let found = draft.deleted_at(&key::deleted(bucket, key.as_str().as_bytes(), seq))?;
    let Some((leaving, object)) = found else { return Ok(None) };
    remove(draft, bucket, key, leaving, &object);
    draft.release(&object.detail.pieces).map(|()| Some(object.detail.pieces.len()))
}

/// The inverse of [`keep`].
fn remove(draft: &mut Draft<'_>, bucket: BucketId, key: &ObjectKey, leaving: DeletionRecord, object: &Object) {
    let (bytes, seq) = (key.as_str().as_bytes(), object.summary.seq);
    draft.remove(key::deleted(bucket, bytes, seq));
    if leaving.in_history {
        return history::release(draft, bucket, key, object, leaving.since_ms);
    }
    draft.remove(key::deleted_at(leaving.since_ms, bucket, bytes, seq));
    draft.recount_kept(|kept| {
        kept.objects -= 1;
        kept.bytes -= len(object);
    });
}

/// The stored size of an object's data, in bytes.
pub fn len(object: &Object) -> u64 {
    object.detail.pieces.iter().map(|piece| piece.len).sum()
}
