//! Undelete. Deleted or overwritten unversioned objects are retained for a while, invisible to clients. They stay in
//! [`Deleted`](key::Table::Deleted), with their data, until the leader's garbage collector purges them.
//!
//! They do not count toward the bucket's usage or quota. Restoring one is an ordinary write: it gets a new sequence
//! number, must fit into the quota, and gets the Object Lock settings of a new object.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::deleted::{DeletionCause, Undelete};
use holdfast_wire::feed::ChangeKind;
use holdfast_wire::id::{BucketId, ObjectKey, Seq};
use holdfast_wire::lock::ObjectLock;
use holdfast_wire::object::{Detail, Object, Summary};
use holdfast_wire::request::{Refusal, WriteOutcome};

use super::draft::Draft;
use super::object::{modified_ms, stored};
use super::{ApplyError, feed, held, lock, version};
use crate::index::IndexError;
use crate::index::command::CommandOutcome;
use crate::index::engine::KeySpace;
use crate::index::key::{self, ExpiryKey, ExpiryKind, Table};
use crate::index::purged::{Purge, PurgedObject};
use crate::index::record::{self, DeletionRecord};
use crate::index::rows::read;

/// The maximum number of rows that one command purges.
pub const BATCH_SIZE: usize = 1000;

/// Retains an object that has just been deleted or overwritten, together with its data.
pub fn keep(draft: &mut Draft<'_>, bucket: BucketId, key: &ObjectKey, object: &Object, why: DeletionCause) {
    let (bytes, seq, since_ms) = (key.as_str().as_bytes(), object.summary.seq, draft.place.now_ms);
    draft.put_deleted_at(key::deleted(bucket, bytes, seq), DeletionRecord { since_ms, why }, object);
    draft.mark(key::deleted_at(since_ms, bucket, bytes, seq));
    draft.recount_kept(|kept| {
        kept.objects += 1;
        kept.bytes += len(object);
    });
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
    let (leaving, object) = found.ok_or(Refusal::NotKept)?;
    let current = draft.object(bucket.id, &key)?;
    if current.is_some() && !replace {
        return Err(Refusal::InTheWay.into());
    }
    let lock = lock::of_new(bucket, ObjectLock::default(), draft.place.now_ms)?;
    remove(draft, bucket.id, &key, leaving, &object);
    let seq = draft.version_seq(bucket);
    let object = Object {
        // The new modification time keeps the lifecycle rule that expired the object from expiring it again at once.
        summary: Summary { seq, modified_ms: modified_ms(draft, current.as_ref()), ..object.summary },
        detail: Detail { lock, noncurrent_ms: None, ..object.detail },
    };
    let object = version::put(draft, bucket, &key, object, current)?;
    feed::record(draft, bucket, ChangeKind::Put, &key, &object);
    Ok(stored(bucket, object))
}

/// Purges retained objects that were deleted before `before_ms`.
pub fn forget(draft: &mut Draft<'_>, before_ms: u64) -> Result<CommandOutcome, IndexError> {
    let corrupt = || IndexError::Corrupt { table: Table::DeletedAt as u8 };
    let to = key::timed_from(Table::DeletedAt, before_ms);
    let rows = draft.before().range(KeySpace::Records, &key::table(Table::DeletedAt), &to).take(BATCH_SIZE);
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

/// Purges the retained object with this sequence number, if there is one.
pub fn forget_one(draft: &mut Draft<'_>, bucket: BucketId, key: &ObjectKey, seq: Seq) -> Result<(), IndexError> {
    let found = draft.deleted_at(&key::deleted(bucket, key.as_str().as_bytes(), seq))?;
    let Some((leaving, object)) = found else { return Ok(()) };
    remove(draft, bucket, key, leaving, &object);
    draft.release(&object.detail.pieces)
}

/// The inverse of [`keep`].
fn remove(draft: &mut Draft<'_>, bucket: BucketId, key: &ObjectKey, leaving: DeletionRecord, object: &Object) {
    let (bytes, seq) = (key.as_str().as_bytes(), object.summary.seq);
    draft.remove(key::deleted(bucket, bytes, seq));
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
