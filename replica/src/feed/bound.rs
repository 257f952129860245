//! Decides what a shard's leader does about the size of its feeds. These are pure functions.
//!
//! Changes are removed when every reader has passed them and their retention has ended. Above the limit, changes that
//! are only retained go first, and then the oldest of the largest backlog. Strict readers lose nothing: their buckets
//! are paused when their backlogs take half the limit.

use holdfast_wire::feed::GapCause;
use holdfast_wire::id::BucketId;

use crate::index::command::FeedCommand;
use crate::index::feed::Feed;

/// Changes are trimmed once the oldest is this much overdue, so that one command removes many.
const TRIM_DELAY_MS: u64 = 10_000;
/// An overflow frees one part in this many of the limit beyond the excess, so that it does not recur at once.
const HEADROOM: u64 = 32;
/// Feeds that together take at most one part in this many of the limit keep their retained changes, so that one
/// bucket's backlog does not end the other buckets' listeners.
const NEGLIGIBLE: u64 = 16;

/// The command that removes a feed's changes from before `before_ms` and the rows of removed readers, if one is due.
pub fn expire(feed: &Feed, before_ms: u64) -> Option<FeedCommand> {
    let extent = feed.extent;
    let overdue = extent.first <= extent.floor || extent.first_ms.saturating_add(TRIM_DELAY_MS) < before_ms;
    // A split can leave a disabled feed without any rows. Any command then removes it.
    if (overdue && has_passed(feed, false)) || (!extent.enabled && feed.bytes() == 0) {
        return Some(FeedCommand::Trim { before_ms, bytes: u64::MAX, overflow: false });
    }
    let is_removed = |reader: &&_| feed.readers.cursors.values().all(|cursor| cursor.id != **reader);
    let reader = *feed.readers.parked.keys().find(is_removed)?;
    Some(FeedCommand::DropParked { reader, key: None, bytes: u64::MAX, cause: GapCause::Dropped })
}

/// The next command that brings the feeds within `limit` bytes, if they exceed it and anything may be removed.
pub fn overflow(feeds: &[(BucketId, Feed)], limit: u64) -> Option<(BucketId, FeedCommand)> {
    let excess =
        feeds.iter().map(|(_, feed)| feed.bytes()).sum::<u64>().checked_sub(limit).filter(|bytes| *bytes > 0)?;
    let bytes = excess + limit / HEADROOM;
    let negligible = limit / NEGLIGIBLE / feeds.len() as u64;
    let trims = |overflow| {
        let feeds = feeds.iter().filter(move |(_, feed)| has_passed(feed, overflow));
        let trim = FeedCommand::Trim { before_ms: u64::MAX, bytes, overflow };
        feeds.map(move |(bucket, feed)| (feed.extent.stored.bytes, *bucket, trim.clone()))
    };
    let parked = feeds.iter().flat_map(|(bucket, feed)| {
        feed.readers.cursors.values().filter(|cursor| !cursor.strict).map(|cursor| {
            let drop = FeedCommand::DropParked { reader: cursor.id, key: None, bytes, cause: GapCause::Overflow };
            (feed.parked(cursor.id).bytes, *bucket, drop)
        })
    });
    let largest = |candidates: &mut dyn Iterator<Item = (u64, BucketId, FeedCommand)>| {
        candidates.filter(|(size, ..)| *size > negligible).max_by_key(|(size, ..)| *size)
    };
    let (_, bucket, command) = largest(&mut trims(false)).or_else(|| largest(&mut trims(true).chain(parked)))?;
    Some((bucket, command))
}

/// A bucket's backlog for its strict readers.
#[derive(Clone, Copy, Debug)]
pub struct StrictBacklog {
    pub bucket: BucketId,
    pub bytes: u64,
    pub paused: bool,
}

/// The buckets that must be paused (`true`) or may resume (`false`). When the backlogs together take half of `limit`,
/// those with at least an even share of the remaining space are paused. They resume a tenth below that. The share
/// shrinks with that space, so buckets that fill one after another stay within the limit.
pub fn pauses(backlogs: &[StrictBacklog], limit: u64) -> Vec<(BucketId, bool)> {
    let total: u64 = backlogs.iter().map(|backlog| backlog.bytes).sum();
    let waiting = backlogs.iter().filter(|backlog| backlog.bytes > 0).count().max(1) as u64;
    let changes = backlogs.iter().filter_map(|backlog| {
        let allowed = if backlog.paused { limit / 20 * 9 } else { limit / 2 };
        let share = (2 * allowed).saturating_sub(total) / waiting;
        let paused = backlog.bytes > 0 && total >= allowed && backlog.bytes >= share;
        (paused != backlog.paused).then_some((backlog.bucket, paused))
    });
    changes.collect()
}

/// Whether every reader, or every strict one, may have passed the oldest change.
fn has_passed(feed: &Feed, strict_only: bool) -> bool {
    feed.extent.stored.rows > 0 && feed.extent.first <= feed.passed(strict_only)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::index::feed::{Amount, Cursor, FeedExtent, ReaderId, Readers};

    /// A feed with changes at the positions 10 to 20, and a reader at each of the given positions.
    fn feed(bytes: u64, readers: &[(u64, bool)]) -> Feed {
        let stored = Amount { rows: 11, bytes };
        let extent = FeedExtent { enabled: true, first: 10, first_ms: 1000, last: 20, stored, ..FeedExtent::default() };
        let cursor = |(id, (index, strict)): (u64, &(u64, bool))| {
            (id.to_string(), Cursor { id: ReaderId(id), index: *index, strict: *strict, ..Cursor::default() })
        };
        let readers = Readers { cursors: (0..).zip(readers).map(cursor).collect(), ..Readers::default() };
        Feed { extent, readers: Arc::new(readers) }
    }

    /// The bucket that is trimmed to bring the feeds within 1,600 bytes, and whether that is a gap.
    fn trimmed(feeds: impl IntoIterator<Item = Feed>) -> Option<(u64, bool)> {
        let feeds: Vec<_> = (0..).map(BucketId).zip(feeds).collect();
        overflow(&feeds, 1600).map(|(bucket, command)| match command {
            FeedCommand::Trim { overflow, .. } => (bucket.0, overflow),
            other => panic!("{other:?}"),
        })
    }

    #[test]
    fn changes_expire_only_when_every_reader_has_passed_them() {
        assert_eq!(expire(&feed(100, &[]), 1000 + TRIM_DELAY_MS), None);
        assert!(expire(&feed(100, &[(10, false)]), 99_000).is_some());
        assert_eq!(expire(&feed(100, &[(20, false), (9, false)]), 99_000), None);
    }

    #[test]
    fn retained_changes_go_before_the_largest_backlog_and_strict_ones_never() {
        let backlog = |bytes, strict| feed(bytes, &[(9, strict)]);
        assert_eq!(trimmed([backlog(1000, false), feed(600, &[])]), None);
        assert_eq!(trimmed([backlog(1500, false), feed(200, &[(15, true)])]), Some((1, false)));
        assert_eq!(trimmed([backlog(1600, false), feed(20, &[])]), Some((0, true)), "a negligible feed is spared");
        assert_eq!(trimmed([backlog(500, false), backlog(900, true), backlog(600, false)]), Some((2, true)));
        assert_eq!(trimmed([feed(2000, &[(9, false), (9, true)])]), None);
        assert_eq!(trimmed([feed(2000, &[(9, false), (20, true)])]), Some((0, true)));
    }

    #[test]
    fn parked_changes_overflow_too() {
        let mut parking = feed(50, &[(9, false)]);
        Arc::make_mut(&mut parking.readers).parked.insert(ReaderId(0), Amount { rows: 9, bytes: 2000 });
        let command = overflow(&[(BucketId(1), parking)], 1600).map(|(_, command)| command);
        assert!(matches!(command, Some(FeedCommand::DropParked { cause: GapCause::Overflow, .. })), "{command:?}");
    }

    #[test]
    fn only_the_buckets_with_large_strict_backlogs_are_paused() {
        let changes = |backlogs: &[(u64, bool)]| {
            let backlog = |(id, &(bytes, paused))| StrictBacklog { bucket: BucketId(id), bytes, paused };
            let backlogs: Vec<_> = (0..).zip(backlogs).map(backlog).collect();
            pauses(&backlogs, 1000).into_iter().map(|(bucket, paused)| (bucket.0, paused)).collect::<Vec<_>>()
        };
        assert_eq!(changes(&[(499, false)]), []);
        assert_eq!(changes(&[(495, false), (5, false)]), [(0, true)]);
        assert_eq!(changes(&[(460, true)]), []);
        assert_eq!(changes(&[(440, true), (0, true)]), [(0, false), (1, false)]);
    }

    #[test]
    fn strict_backlogs_that_fill_one_after_another_stay_within_the_limit() {
        const LIMIT: u64 = 10_000;
        let mut backlogs = Vec::new();
        for id in 0..20 {
            backlogs.push(StrictBacklog { bucket: BucketId(id), bytes: 0, paused: false });
            while let Some(growing) = backlogs.iter().position(|backlog| !backlog.paused) {
                backlogs[growing].bytes += 1;
                for (bucket, paused) in pauses(&backlogs, LIMIT) {
                    backlogs[bucket.0 as usize].paused = paused;
                }
            }
        }
        assert!(backlogs.iter().map(|backlog| backlog.bytes).sum::<u64>() < LIMIT, "{backlogs:?}");
    }
}
