//! Applies the steps of a rewind, which [`index::history`](crate::index::history) has planned. Each step is an ordinary
//! write or delete of its key, so it is recorded, causes an event and removes no locked version.

use holdfast_wire::acl::{Grant, Grantee};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::format::HISTORY_DETAIL_FORMAT;
use holdfast_wire::history::{LEAD_MAX_MS, Rewind, RewindStep};
use holdfast_wire::id::{BucketId, ObjectKey, Seq};
use holdfast_wire::object::Object;
use holdfast_wire::recovery::{AccessDigest, ObjectAccess, ReviewedAccess};
use holdfast_wire::request::{DeleteKey, Deleted, Refusal, WriteOutcome};

use super::draft::Draft;
use super::{ApplyError, copy, held, history, object, undelete, version};
use crate::index::{IndexError, key};

pub(super) fn apply(
    draft: &mut Draft<'_>,
    bucket: &Bucket,
    rewind: Rewind,
    reviews: Vec<Option<ReviewedAccess>>,
) -> Result<WriteOutcome, ApplyError> {
    // Without a history, the rewind could not be undone.
    if !history::is_on(draft, bucket.id) {
        return Err(Refusal::NoHistory.into());
    }

    let not_before_ms = rewind.undo_ms.min(draft.place.now_ms + LEAD_MAX_MS) + 1;
    let mut keys = Vec::with_capacity(rewind.steps.len());
    let mut reviews = reviews.into_iter();
    for step in rewind.steps {
        keys.push(match apply_step(draft, bucket, step, reviews.next().flatten(), not_before_ms) {
            Ok(()) => Ok(Deleted::default()),
            Err(ApplyError::Refused(refusal)) => Err(refusal),
            Err(ApplyError::Failed(error)) => return Err(error.into()),
        });
    }
    Ok(WriteOutcome::Deleted { seq: draft.place.seq(), keys })
}

fn apply_step(
    draft: &mut Draft<'_>,
    bucket: &Bucket,
    step: RewindStep,
    review: Option<ReviewedAccess>,
    not_before_ms: u64,
) -> Result<(), ApplyError> {
    held(draft, bucket, &step.key)?;
    let current = draft.object(bucket.id, &step.key)?;
    if current.as_ref().map(|object| object.summary.seq) != step.current {
        return Err(Refusal::SourceChanged.into());
    }
    let mut source = match step.target {
        Some(seq) => Some(earlier_object(draft, bucket.id, &step.key, seq)?.ok_or(Refusal::NotKept)?),
        None => None,
    };

    if let Some((source, review)) = source.as_mut().zip(review) {
        // A client may have changed tags or grants since the plan, which leaves the sequence numbers as they are.
        let current_access = current.as_ref().map(ObjectAccess::of);
        if review.basis != AccessDigest::of(&ObjectAccess::of(source), current_access.as_ref()) {
            return Err(Refusal::SourceChanged.into());
        }
        if let Some(ObjectAccess { acl, tags }) = review.restriction {
            source.detail.acl = acl;
            source.detail.tags = tags;
        }
    }
    // A step that was planned before the cluster was finalized has no review.
    if draft.format() >= HISTORY_DETAIL_FORMAT
        && source.as_ref().zip(current.as_ref()).is_some_and(|(source, current)| adds_grant(bucket, source, current))
    {
        return Err(Refusal::SourceChanged.into());
    }

    history::note(draft, bucket.id, &step.key, current.as_ref(), not_before_ms)?;
    match source {
        Some(mut source) => {
            source.detail.pieces = copy::share(draft, &source.detail.pieces)?;
            undelete::restore(draft, bucket, &step.key, source, current).map(drop)
        }
        None => object::delete_one(draft, bucket, &DeleteKey::current(step.key, Default::default()), false).map(drop),
    }
}

fn adds_grant(bucket: &Bucket, source: &Object, current: &Object) -> bool {
    let is_to_owner = |grant: &Grant| matches!(&grant.grantee, Grantee::Owner(name) if *name == source.summary.owner || *name == bucket.owner);
    let mut grants = source.detail.acl.iter().flat_map(|acl| &acl.0);
    grants.any(|grant| !is_to_owner(grant) && !ObjectAccess::of(current).includes(grant))
}

/// A noncurrent version or a retained object.
fn earlier_object(
    draft: &Draft<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    seq: Seq,
) -> Result<Option<Object>, IndexError> {
    match draft.deleted_at(&key::deleted(bucket, key.as_str().as_bytes(), seq))? {
        Some((_, object)) => Ok(Some(object)),
        None => Ok(draft.object_at(&version::row(bucket, key, seq, false))?.filter(|object| !object.summary.marker)),
    }
}
