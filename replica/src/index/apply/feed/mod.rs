//! Change feeds. This file records changes and follows a bucket's settings, [`cursor`] applies the progress of senders,
//! and [`trim`] removes changes. [`settings`] and [`extension`] are the root group's part.

mod cursor;
pub mod extension;
pub mod settings;
mod trim;

use std::sync::Arc;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Versioning;
use holdfast_wire::feed::{Change, ChangeExtension, ChangeId, ChangeKind, ChangeMetadata, FeedSettings, GapCause};
use holdfast_wire::id::{BucketId, ObjectKey};
use holdfast_wire::migration::{ShardBucketState, VersionRank};
use holdfast_wire::object::Object;
use holdfast_wire::replication::{Difference, Era, READER};
use holdfast_wire::request::Write;

use super::draft::Draft;
use super::replication::timeline;
use crate::index::command::{CommandOutcome, FeedCommand};
use crate::index::feed::{Feed, StoredChange};
use crate::index::{IndexError, key};

pub fn apply(draft: &mut Draft<'_>, bucket: BucketId, command: FeedCommand) -> Result<CommandOutcome, IndexError> {
    let Some(mut feed) = draft.feed(bucket) else { return Ok(CommandOutcome::None) };
    let outcome = match command {
        FeedCommand::Advance { reader, progress } => cursor::advance(draft, bucket, &mut feed, &reader, progress)?,
        FeedCommand::Retry { reader } => cursor::retry(&mut feed, &reader),
        FeedCommand::Trim { before_ms, bytes, overflow } => {
            trim::changes(draft, bucket, &mut feed, trim::Trim { before_ms, bytes, overflow })?
        }
        FeedCommand::DropParked { reader, key, bytes, cause } => {
            trim::parked(draft, bucket, &mut feed, trim::DropParked { reader, key, bytes, cause })?
        }
        FeedCommand::Pause(paused) => {
            feed.extent.paused = paused && feed.readers.cursors.values().any(|cursor| cursor.strict);
            CommandOutcome::Done
        }
    };
    draft.put_feed(bucket, feed);
    Ok(outcome)
}

/// Adds a change to the bucket's feed, if it has one. `object` is the version that was created, changed or removed.
pub fn record(draft: &mut Draft<'_>, bucket: &Bucket, kind: ChangeKind, key: &ObjectKey, object: &Object) {
    let Some(mut feed) = draft.feed(bucket.id).filter(|feed| feed.extent.enabled) else { return };
    let change = Change {
        version: (bucket.versioning() != Versioning::Off).then(|| object.summary.version()),
        size: object.summary.size,
        etag: object.summary.etag.clone(),
        actor: draft.actor.clone(),
        extension: extend(&mut feed, bucket, draft.place.position.index, kind, object),
        ..next_change(draft, bucket, kind, key)
    };
    append(draft, bucket, feed, change);
}

/// Returns what the bucket's settings add to a change at the log index `index`, and advances the feed's position.
fn extend(
    feed: &mut Feed,
    bucket: &Bucket,
    index: u64,
    kind: ChangeKind,
    object: &Object,
) -> Option<Arc<ChangeExtension>> {
    let settings = bucket.configuration.relations.feed.as_ref().filter(|settings| settings.is_extended())?;
    let extent = &mut feed.extent;
    // The changes of one entry share a position, and differ in their numbers.
    let next = extent.position.0.map_or(0, |position| position + u64::from(extent.last != index));
    let sequence = settings.start.map(|start| start.sequence(Era::of(bucket), index, next));
    extent.position.0 = sequence.map(|sequence| sequence.position);
    let is_described = settings.metadata && !matches!(kind, ChangeKind::Removed | ChangeKind::Expired);
    let metadata = is_described.then(|| ChangeMetadata::of(object)).flatten();
    Some(Arc::new(ChangeExtension { sequence, metadata }))
}

/// Adds a difference to the bucket's feed. `etag` is empty for the finding of a pass; see [`Change::etag`].
pub fn record_difference(
    draft: &mut Draft<'_>,
    bucket: &Bucket,
    key: &ObjectKey,
    difference: Difference,
    etag: String,
) {
    let Some(mut feed) = draft.feed(bucket.id).filter(|feed| feed.extent.enabled) else { return };
    let kind = if difference.damaged { ChangeKind::Damaged } else { ChangeKind::Differs };
    let time_ms = difference.modified_ms.min(draft.place.now_ms);
    let change = Change { version: Some(difference.version), time_ms, etag, ..next_change(draft, bucket, kind, key) };
    let earlier_ms = feed.readers.cursors.get(READER).and_then(|cursor| feed.extent.oldest_difference_after(cursor));
    feed.extent.difference_ms = earlier_ms.map_or(time_ms, |earlier_ms| earlier_ms.min(time_ms));
    feed.extent.last_difference = change.id.index;
    append(draft, bucket, feed, change);
}

fn next_change(draft: &Draft<'_>, bucket: &Bucket, kind: ChangeKind, key: &ObjectKey) -> Change {
    let (id, time_ms) = (ChangeId { index: draft.place.position.index, number: draft.recorded }, draft.place.now_ms);
    let (era, key) = (Era::of(bucket), key.clone());
    Change { id, kind, era, time_ms, key, version: None, size: 0, etag: String::new(), actor: None, extension: None }
}

fn append(draft: &mut Draft<'_>, bucket: &Bucket, mut feed: Feed, change: Change) {
    if Era::is_used_by(bucket) {
        timeline::extend(draft);
    }

    let (id, extent) = (change.id, &mut feed.extent);
    draft.recorded += 1;
    if extent.stored.rows == 0 {
        (extent.first, extent.first_ms) = (id.index, change.time_ms);
    }
    let row = draft.put_measured(key::feed::change(bucket.id, id), &StoredChange { ordinal: extent.recorded, change });
    (extent.last, extent.recorded, extent.stored) = (id.index, extent.recorded + 1, extent.stored.plus(row));
    draft.put_feed(bucket.id, feed);
}

/// Brings a feed in line with a bucket that is about to be installed. New readers start at this entry.
pub fn configure(draft: &mut Draft<'_>, bucket: &Bucket) {
    if FeedSettings::of(bucket).is_none() {
        return disable(draft, bucket.id);
    }

    let (index, now_ms) = (draft.place.position.index, draft.place.now_ms);
    let mut feed = draft.feed(bucket.id).unwrap_or_default();
    feed.enable(index);
    let was_local = draft.bucket(bucket.id).is_some_and(|known| ShardBucketState::of(&known) != ShardBucketState::Away);
    if was_local && ShardBucketState::of(bucket) == ShardBucketState::Away {
        feed.interrupt(GapCause::MigrationAborted, index, now_ms);
    }
    feed.configure(bucket, index);
    draft.put_feed(bucket.id, feed);
}

/// Stops recording changes and removes all readers. The leader then trims what is stored.
pub fn disable(draft: &mut Draft<'_>, bucket: BucketId) {
    let Some(mut feed) = draft.feed(bucket).filter(|feed| feed.extent.enabled) else { return };
    feed.disable(draft.place.position.index);
    draft.put_feed(bucket, feed);
}

/// Whether any target has yet to get something.
pub fn has_undelivered(draft: &Draft<'_>, bucket: BucketId) -> bool {
    draft.feed(bucket).is_some_and(|feed| feed.readers.cursors.values().any(|cursor| feed.has_work_for(cursor)))
}

/// Whether a strict reader's backlog has suspended writes and lifecycle expiration.
pub fn is_paused(draft: &Draft<'_>, bucket: BucketId) -> bool {
    draft.feed(bucket).is_some_and(|feed| feed.extent.paused)
}

/// Whether a write can make a change. The others go on while a feed is paused.
pub fn may_record(write: &Write) -> bool {
    match write {
        Write::CreateUpload { .. } | Write::PutPart(_) | Write::CopyPart(_) | Write::AbortUpload { .. } => false,
        // A pass has its own limit.
        Write::Differs(_) => false,
        // A fenced bucket sends nothing, so its backlog could never make room.
        Write::Replicate(step) if step.is_move() => false,
        // Each swap that records a change checks the feed itself.
        Write::Rewrap(_) => false,
        Write::Ingest(bring) => matches!(bring.rank, VersionRank::Newest { .. }),
        Write::Put(_) | Write::Delete { .. } | Write::Copy(_) | Write::Rename(_) | Write::Amend(_) => true,
        Write::CompleteUpload(_)
        | Write::Undelete(_)
        | Write::Replicate(_)
        | Write::Rewind(_)
        | Write::RestrictedRewind(..) => true,
    }
}
