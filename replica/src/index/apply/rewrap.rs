//! Replaces wrapped data keys by compare-and-swap. The data and everything that clients see of it stay the same, so
//! Object Lock, quotas, migrations and a bucket's replication role restrict only a change of the key ID.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::encryption::rewrap::{Rewrap, SealHolder, SealSwap, SealedRecord};
use holdfast_wire::encryption::{Encryption, SealedBy};
use holdfast_wire::format::HISTORY_FORMAT;
use holdfast_wire::object::Upload;
use holdfast_wire::replication::{Difference, SiteRole};
use holdfast_wire::request::{Deleted, Refusal, WriteOutcome};

use super::draft::Draft;
use super::version::{self, LocatedVersion};
use super::{ApplyError, feed, held, multipart};
use crate::index::key;

pub(super) fn apply(draft: &mut Draft<'_>, rewrap: &Rewrap) -> Result<WriteOutcome, ApplyError> {
    let bucket = draft.bucket(rewrap.bucket).ok_or(Refusal::NoSuchBucket)?;
    let mut keys = Vec::with_capacity(rewrap.swaps.len());
    for swap in &rewrap.swaps {
        keys.push(match swap_one(draft, &bucket, swap) {
            Ok(()) => Ok(Deleted::default()),
            Err(ApplyError::Refused(Refusal::NoSuchUpload)) => Err(Refusal::SourceChanged),
            Err(ApplyError::Refused(refusal)) => Err(refusal),
            Err(ApplyError::Failed(error)) => return Err(error.into()),
        });
    }
    Ok(WriteOutcome::Deleted { seq: draft.place.seq(), keys })
}

fn swap_one(draft: &mut Draft<'_>, bucket: &Bucket, swap: &SealSwap) -> Result<(), ApplyError> {
    let SealedRecord { key, holder, .. } = &swap.from;
    held(draft, bucket, key)?;
    if swap.changes_key_id() {
        admit_key_change(draft, bucket)?;
    }
    match *holder {
        SealHolder::Version { seq, .. } => {
            let found = version::find_by_seq(draft, bucket.id, key, seq)?;
            let LocatedVersion { mut object, current } = found.ok_or(Refusal::SourceChanged)?;
            exchange(&mut object.detail.seal, swap)?;
            draft.put_object_at(version::row(bucket.id, key, seq, current), &object);
            if swap.changes_key_id() && SiteRole::of(bucket).is_some_and(SiteRole::sends) {
                let (version, modified_ms) = (object.summary.version(), draft.place.now_ms);
                let etag = if draft.format() >= HISTORY_FORMAT { object.summary.etag } else { String::new() };
                feed::record_difference(draft, bucket, key, Difference { version, modified_ms, damaged: false }, etag);
            }
        }
        SealHolder::Deleted(seq) => {
            let row = key::deleted(bucket.id, key.as_str().as_bytes(), seq);
            let (leaving, mut object) = draft.deleted_at(&row)?.ok_or(Refusal::SourceChanged)?;
            exchange(&mut object.detail.seal, swap)?;
            draft.put_deleted_at(row, leaving, &object);
        }
        SealHolder::Upload(id) => {
            let place = multipart::open(draft, bucket, key, id)?;
            let row = key::upload(bucket.id, key.as_str(), place.initiated_ms, id);
            let mut upload: Upload = draft.record(&row)?.ok_or(Refusal::SourceChanged)?;
            exchange(&mut upload.attributes.seal, swap)?;
            draft.put(row, &upload);
        }
    }
    Ok(())
}

/// A new key ID is a change of metadata, which only a bucket that takes writes may make.
fn admit_key_change(draft: &Draft<'_>, bucket: &Bucket) -> Result<(), Refusal> {
    match SiteRole::of(bucket) {
        Some(SiteRole::Standby) => Err(Refusal::Standby),
        Some(SiteRole::Demoting) => Err(Refusal::Demoting),
        Some(SiteRole::Fenced) => Err(Refusal::Fenced),
        Some(SiteRole::Source | SiteRole::Primary) if feed::is_paused(draft, bucket.id) => Err(Refusal::BacklogFull),
        Some(SiteRole::Source | SiteRole::Primary | SiteRole::Suspended) | None => Ok(()),
    }
}

/// A wrapped key contains a random nonce, so an equal seal proves that the record still has the data key that was
/// rewrapped. The salt belongs to the data, and the method is visible to clients, so neither may change.
fn exchange(stored: &mut Option<Encryption>, SealSwap { from, to }: &SealSwap) -> Result<(), Refusal> {
    let from = &from.seal;
    let is_same_method = from.by.is_sse_s3() == to.by.is_sse_s3() && ![&from.by, &to.by].contains(&&SealedBy::Customer);
    if stored.as_ref() != Some(from) || from.salt != to.salt || !is_same_method {
        return Err(Refusal::SourceChanged);
    }
    *stored = Some(to.clone());
    Ok(())
}
