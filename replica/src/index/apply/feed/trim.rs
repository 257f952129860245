//! Removes changes. Whatever a reader still needed is recorded as a gap in the same entry.

use holdfast_wire::feed::GapCause;
use holdfast_wire::id::{BucketId, ObjectKey};

use crate::index::IndexError;
use crate::index::apply::Draft;
use crate::index::command::CommandOutcome;
use crate::index::feed::{Amount, Feed, ReaderId};
use crate::index::key;

/// The number of rows after which a command stops. Changes are only removed by whole log entries.
const BATCH_SIZE: u64 = 1000;

/// See [`FeedCommand::Trim`](crate::index::command::FeedCommand::Trim).
pub struct Trim {
    pub before_ms: u64,
    pub bytes: u64,
    pub overflow: bool,
}

/// See [`FeedCommand::DropParked`](crate::index::command::FeedCommand::DropParked).
pub struct DropParked {
    pub reader: ReaderId,
    pub key: Option<ObjectKey>,
    pub bytes: u64,
    pub cause: GapCause,
}

pub fn changes(
    draft: &mut Draft<'_>,
    bucket: BucketId,
    feed: &mut Feed,
    trim: Trim,
) -> Result<CommandOutcome, IndexError> {
    let (passed, floor) = (feed.passed(trim.overflow), feed.extent.floor);
    let (mut removed, mut positions) = (Amount::default(), Vec::new());
    for row in feed.changes(draft.before(), bucket, 0) {
        let (stored, amount) = row?;
        let (id, time_ms) = (stored.change.id, stored.change.time_ms);
        let enough = removed.rows >= BATCH_SIZE || removed.bytes >= trim.bytes;
        let needed = id.index > passed || (id.index > floor && time_ms >= trim.before_ms);
        if positions.last() != Some(&id.index) && (enough || needed) {
            (feed.extent.first, feed.extent.first_ms) = (id.index, time_ms);
            break;
        }
        draft.remove(key::feed::change(bucket, id));
        removed = removed.plus(amount);
        positions.push(id.index);
    }
    let Some(&upto) = positions.last() else { return Ok(CommandOutcome::Done) };
    (feed.extent.floor, feed.extent.stored) = (floor.max(upto), feed.extent.stored.less(removed));
    if feed.passed(false) < upto {
        for cursor in feed.readers_mut().cursors.values_mut().filter(|cursor| cursor.index < upto) {
            let lost = positions.len() - positions.partition_point(|index| *index <= cursor.index);
            cursor.lose(lost as u64, GapCause::Overflow, draft.place.position.index, draft.place.now_ms);
            cursor.index = upto;
        }
    }
    Ok(CommandOutcome::Done)
}

pub fn parked(
    draft: &mut Draft<'_>,
    bucket: BucketId,
    feed: &mut Feed,
    DropParked { reader, key, bytes, cause }: DropParked,
) -> Result<CommandOutcome, IndexError> {
    let (before, readers) = (feed.parked(reader), feed.readers_mut());
    let cursor = readers.cursors.values_mut().find(|cursor| cursor.id == reader);
    if cause == GapCause::Overflow && cursor.as_ref().is_some_and(|cursor| cursor.strict) {
        return Ok(CommandOutcome::Dropped(0));
    }
    let mut removed = Amount::default();
    for row in draft.before().under(&key::feed::parked_of(bucket, reader, key.as_ref())) {
        let (suffix, value) = row?;
        draft.remove(suffix.to_vec());
        removed = removed.plus(Amount::of(&suffix, &value));
        if removed.rows >= BATCH_SIZE || removed.bytes >= bytes {
            break;
        }
    }
    if let Some(cursor) = cursor.filter(|_| removed.rows > 0) {
        cursor.lose(removed.rows, cause, draft.place.position.index, draft.place.now_ms);
    }
    readers.set_parked(reader, before.less(removed));
    Ok(CommandOutcome::Dropped(removed.rows))
}
