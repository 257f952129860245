//! Removes a locked version from a fenced bucket after it was copied, with its lock, to another bucket.
//!
//! This is the only way in which a version leaves a bucket during its compliance retention. The copy is in another
//! shard, so the gateway verifies its data. The locks are compared here, at the entry's position and time.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::feed::ChangeKind;
use holdfast_wire::id::{ObjectKey, Seq};
use holdfast_wire::lock::ObjectLock;
use holdfast_wire::request::{Refusal, WriteOutcome};

use crate::index::apply::{ApplyError, Draft, feed, version};

/// Removes the version `seq`, if it exists. `copy` is the lock of its copy.
pub(super) fn remove(
    draft: &mut Draft<'_>,
    bucket: &Bucket,
    key: &ObjectKey,
    seq: Seq,
    copy: &ObjectLock,
) -> Result<WriteOutcome, ApplyError> {
    if let Some(found) = version::find_by_seq(draft, bucket.id, key, seq)? {
        if !found.object.detail.lock.is_covered_by(copy, draft.place.now_ms) {
            return Err(Refusal::Locked.into());
        }
        version::remove(draft, bucket.id, key, &found)?;
        feed::record(draft, bucket, ChangeKind::Removed, key, &found.object);
    }
    Ok(super::done(draft))
}
