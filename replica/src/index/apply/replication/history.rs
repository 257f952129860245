//! Keeps the [`Resumptions`] of the buckets that send to a standby.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::BucketId;
use holdfast_wire::replication::{Era, Resumptions, SiteRole};

use crate::index::IndexError;
use crate::index::apply::Draft;
use crate::index::command::CommandOutcome;
use crate::index::key::{self, Table};
use crate::index::site::TermRecord;

pub fn resume(draft: &mut Draft<'_>) -> Result<CommandOutcome, IndexError> {
    super::timeline::resume(draft);

    let now_ms = draft.place.now_ms;
    let record = draft.term();
    // The members that are behind the term get their resumption when they are settled.
    if record.term.count > 0 {
        draft.put_term(TermRecord { resumed_ms: Some(now_ms), ..record });
    }

    for bucket in draft.buckets().filter(|bucket| !record.term.is_ahead_of(bucket)) {
        if SiteRole::of(bucket).is_some_and(SiteRole::sends_to_standby) {
            resume_bucket(draft, bucket, now_ms)?;
        }
    }
    Ok(CommandOutcome::Done)
}

pub(super) fn resume_bucket(draft: &mut Draft<'_>, bucket: &Bucket, time_ms: u64) -> Result<(), IndexError> {
    let Some(feed) = draft.feed(bucket.id) else { return Ok(()) };
    let row = key::bucket(Table::Resumptions, bucket.id);
    let mut resumptions: Resumptions = draft.record(&row)?.unwrap_or_default();
    resumptions.resume(Era::of(bucket), feed.extent.end(), time_ms);
    draft.put(row, &resumptions);
    Ok(())
}

/// Must be called for a new version that keeps an older version's time.
pub fn allow_time(draft: &mut Draft<'_>, bucket: BucketId, modified_ms: u64) -> Result<(), IndexError> {
    let row = key::bucket(Table::Resumptions, bucket);
    if let Some(mut resumptions) = draft.record::<Resumptions>(&row)?
        && resumptions.allow_time(modified_ms)
    {
        draft.put(row, &resumptions);
    }
    Ok(())
}

/// Must also be called for a fenced bucket, which may get back the versions that it has lost.
pub fn forget(draft: &mut Draft<'_>, bucket: BucketId) -> Result<(), IndexError> {
    let row = key::bucket(Table::Resumptions, bucket);
    if draft.has(&row)? {
        draft.remove(row);
    }
    Ok(())
}
