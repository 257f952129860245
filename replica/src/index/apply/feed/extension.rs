//! Root group: decides which feeds get a [`ChangeExtension`](holdfast_wire::feed::ChangeExtension), and remembers the eras
//! of deleted buckets, with which the sequencers of their successors begin.

use holdfast_wire::bucket::BucketState;
use holdfast_wire::feed::{FeedSettings, SequenceStart};
use holdfast_wire::format::EXTENDED_FEED_FORMAT;
use holdfast_wire::id::{BucketId, BucketName};
use holdfast_wire::replication::Era;
use holdfast_wire::request::RootRefusal;

use crate::index::apply::Draft;
use crate::index::command::CommandOutcome;
use crate::index::feed::FeedNeeds;
use crate::index::{IndexError, key};

/// Applies [`FeedChange::Extend`](holdfast_wire::feed::FeedChange::Extend).
pub fn extend(draft: &mut Draft<'_>, name: &BucketName) -> Result<CommandOutcome, IndexError> {
    let mut bucket = match draft.bucket_named(name) {
        Some(bucket) if bucket.state == BucketState::Active => (*bucket).clone(),
        Some(_) => return Ok(CommandOutcome::RootRefused(RootRefusal::BucketBusy)),
        None => return Ok(CommandOutcome::RootRefused(RootRefusal::NoSuchBucket)),
    };
    let Some(mut settings) = FeedSettings::of(&bucket) else { return Ok(CommandOutcome::Bucket(bucket)) };
    let needs = FeedNeeds::of(&settings, draft.remotes(), draft.root().next_bucket, draft.buckets().len());
    if !needs.are_met_by(&settings) {
        if needs.start && settings.start.is_none() {
            let era = retired_era(draft, name)?.unwrap_or_default();
            settings.start = Some(SequenceStart { era, time_ms: draft.place.now_ms.max(bucket.created_ms) });
        }
        settings.metadata = needs.metadata;
        settings.store_in(&mut bucket);
        bucket.revision += 1;
        draft.put_bucket(bucket.clone());
    }
    Ok(CommandOutcome::Bucket(bucket))
}

/// Remembers the era of a bucket that is about to be removed, if it has ever been promoted.
pub fn retire_era(draft: &mut Draft<'_>, id: BucketId) -> Result<(), IndexError> {
    if let Some(bucket) = draft.bucket(id).filter(|bucket| bucket.state == BucketState::Deleting)
        && draft.format() >= EXTENDED_FEED_FORMAT
        && Era::of(&bucket) > retired_era(draft, &bucket.name)?.unwrap_or_default()
    {
        draft.put(key::feed::retired_era(&bucket.name), &Era::of(&bucket));
    }
    Ok(())
}

/// The highest era of the deleted buckets of this name; `None` if none of them was ever promoted.
pub fn retired_era(draft: &Draft<'_>, name: &BucketName) -> Result<Option<Era>, IndexError> {
    draft.record(&key::feed::retired_era(name))
}
