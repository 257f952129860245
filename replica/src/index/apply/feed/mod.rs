//! Change feeds. This file records changes and follows a bucket's settings, [`cursor`] applies the progress of senders,
//! and [`trim`] removes changes. [`settings`] is the root group's part.

mod cursor;
pub mod settings;
mod trim;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Versioning;
use holdfast_wire::feed::{Change, ChangeId, ChangeKind, FeedSettings, GapCause, READERS_MAX};
use holdfast_wire::id::{BucketId, ObjectKey};
use holdfast_wire::moving::{ShardBucketState, VersionRank};
use holdfast_wire::object::Summary;
use holdfast_wire::request::Write;

use super::draft::Draft;
use crate::index::IndexError;
use crate::index::command::{CommandOutcome, FeedCommand};
use crate::index::feed::{Cursor, ReaderId, StoredChange};
use crate::index::key;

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

/// Adds a change to the bucket's feed, if it has one. `summary` is the version that was created, changed or removed.
pub fn record(draft: &mut Draft<'_>, bucket: &Bucket, kind: ChangeKind, key: &ObjectKey, summary: &Summary) {
    let Some(mut feed) = draft.feed(bucket.id).filter(|feed| feed.extent.enabled) else { return };
    let (id, time_ms) = (ChangeId { index: draft.place.position.index, number: draft.recorded }, draft.place.now_ms);
    draft.recorded += 1;
    let change = Change {
        id,
        kind,
        time_ms,
        key: key.clone(),
        version: (bucket.versioning() != Versioning::Off).then(|| summary.version()),
        size: summary.size,
        etag: summary.etag.clone(),
        actor: draft.actor.clone(),
    };
    let extent = &mut feed.extent;
    if extent.stored.rows == 0 {
        (extent.first, extent.first_ms) = (id.index, time_ms);
    }
    let row = draft.put_measured(key::feed::change(bucket.id, id), &StoredChange { ordinal: extent.recorded, change });
    (extent.last, extent.recorded, extent.stored) = (id.index, extent.recorded + 1, extent.stored.plus(row));
    draft.put_feed(bucket.id, feed);
}

/// Brings a feed in line with a bucket that is about to be installed. New readers start at this entry.
pub fn configure(draft: &mut Draft<'_>, bucket: &Bucket) {
    let Some(settings) = FeedSettings::of(bucket) else { return disable(draft, bucket.id) };
    let (index, now_ms) = (draft.place.position.index, draft.place.now_ms);
    let mut feed = draft.feed(bucket.id).unwrap_or_default();
    if !feed.extent.enabled {
        (feed.extent.enabled, feed.extent.floor) = (true, index);
    }
    let was_local = draft.bucket(bucket.id).is_some_and(|known| ShardBucketState::of(&known) != ShardBucketState::Away);
    if was_local && ShardBucketState::of(bucket) == ShardBucketState::Away {
        feed.interrupt(GapCause::MigrationAborted, index, now_ms);
    }
    feed.extent.paused &= settings.readers.values().any(|reader| reader.strict);
    let cursors = &mut feed.readers_mut().cursors;
    cursors.retain(|name, _| settings.readers.contains_key(name));
    for (number, (name, reader)) in settings.readers.into_iter().enumerate() {
        let id = ReaderId(index * READERS_MAX as u64 + number as u64);
        cursors.entry(name).or_insert(Cursor { id, index, ..Cursor::default() }).strict = reader.strict;
    }
    draft.put_feed(bucket.id, feed);
}

/// Stops recording changes and removes all readers. The leader then trims what is stored.
pub fn disable(draft: &mut Draft<'_>, bucket: BucketId) {
    let Some(mut feed) = draft.feed(bucket).filter(|feed| feed.extent.enabled) else { return };
    (feed.extent.enabled, feed.extent.paused, feed.extent.floor) = (false, false, draft.place.position.index);
    feed.readers_mut().cursors.clear();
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
        Write::Bring(bring) => matches!(bring.rank, VersionRank::Newest { .. }),
        Write::Put(_) | Write::Delete { .. } | Write::Copy(_) | Write::Rename(_) | Write::Amend(_) => true,
        Write::CompleteUpload(_) | Write::Undelete(_) => true,
    }
}
