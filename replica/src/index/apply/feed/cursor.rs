//! The progress of senders. Reports may be repeated or late, and two senders may report for one reader.

use holdfast_wire::feed::{ERROR_MAX, ParkedChange, Parking, Progress};
use holdfast_wire::id::BucketId;

use crate::index::IndexError;
use crate::index::apply::Draft;
use crate::index::command::CommandOutcome;
use crate::index::feed::{Feed, StoredChange};
use crate::index::key;

pub fn advance(
    draft: &mut Draft<'_>,
    bucket: BucketId,
    feed: &mut Feed,
    name: &str,
    progress: Progress,
) -> Result<CommandOutcome, IndexError> {
    let Some(mut cursor) = feed.readers.cursors.get(name).copied() else { return Ok(CommandOutcome::None) };
    let Progress { to, park, unpark, announced } = progress;
    let to = to.min(feed.extent.last);
    let mut parked = feed.parked(cursor.id);
    if parked.rows == 0 {
        (cursor.parked_since_ms, cursor.parked_oldest_ms) = (draft.place.now_ms, draft.place.now_ms);
    }
    for Parking { key, id, mut error } in park {
        let row = key::feed::parked(bucket, cursor.id, &key, id);
        let change = match draft.take_measured::<ParkedChange>(&row)? {
            Some((known, amount)) => {
                parked = parked.less(amount);
                if error.is_empty() {
                    error = known.error;
                }
                known.change
            }
            // Behind the cursor, another sender has delivered the change. If its row is gone, it is part of a gap or
            // has moved to a child shard, whose cursor has not passed it.
            None if id.index <= cursor.index || id.index > to => continue,
            None => match draft.record::<StoredChange>(&key::feed::change(bucket, id))? {
                Some(stored) if stored.change.key == key => stored.change,
                Some(_) | None => continue,
            },
        };
        cursor.parked_oldest_ms = cursor.parked_oldest_ms.min(change.time_ms);
        error.truncate(error.floor_char_boundary(ERROR_MAX));
        parked = parked.plus(draft.put_measured(row, &ParkedChange { change, error }));
    }
    for (key, id) in unpark {
        let taken = draft.take_measured::<ParkedChange>(&key::feed::parked(bucket, cursor.id, &key, id))?;
        parked = taken.map_or(parked, |(_, amount)| parked.less(amount));
    }
    cursor.index = cursor.index.max(to);
    if let Some(gap) = cursor.gap.as_mut().filter(|gap| Some(gap.index) == announced) {
        gap.announced = true;
        if gap.time_ms == 0 {
            gap.time_ms = draft.place.now_ms;
        }
    }
    let readers = feed.readers_mut();
    readers.set_parked(cursor.id, parked);
    readers.cursors.insert(name.to_owned(), cursor);
    Ok(CommandOutcome::Done)
}

pub fn retry(feed: &mut Feed, name: &str) -> CommandOutcome {
    let Some(cursor) = feed.readers_mut().cursors.get_mut(name) else { return CommandOutcome::None };
    cursor.retries += 1;
    CommandOutcome::Done
}
