//! Measures the backlogs of a shard's readers.

use holdfast_wire::feed::{FeedStatus, Gap, ParkedChange, ReaderStatus};
use holdfast_wire::id::BucketId;
use holdfast_wire::placement::HashRange;
use holdfast_wire::replication::READER;

use super::{Cursor, Feed};
use crate::index::rows::read;
use crate::index::site::bucket_with_feed;
use crate::index::{Index, IndexError, IndexReader, key, record};

/// A backlog of up to this many changes is counted. A longer one is computed from ordinals, which is exact unless it
/// reaches back to before a split.
const COUNTED_MAX: u64 = 500;
/// More findings than a pass keeps open at a time.
const SKIPPED_MAX: usize = 12_000;

impl Index {
    /// The state of the enabled feeds, or of `only` one, at the time `now_ms` and without the errors of senders. Also
    /// returns the range that it covers.
    pub fn feed_statuses(
        &self,
        only: Option<BucketId>,
        now_ms: u64,
    ) -> Result<(HashRange, Vec<FeedStatus>), IndexError> {
        self.statuses_of_feeds(only.map_or_else(|| self.feed_candidates(), |id| vec![id]), now_ms)
    }

    /// Like [`feed_statuses`](Self::feed_statuses), for the feeds of these buckets.
    pub fn statuses_of_feeds(
        &self,
        buckets: Vec<BucketId>,
        now_ms: u64,
    ) -> Result<(HashRange, Vec<FeedStatus>), IndexError> {
        let (reader, mut statuses) = (self.reader(), Vec::new());
        for id in buckets {
            let Some((bucket, Some(feed))) = bucket_with_feed(reader.rows(), id)? else { continue };
            let readers = feed.readers.cursors.iter().map(|cursor| reader.reader_status(id, &feed, cursor, now_ms));
            statuses.push(FeedStatus {
                bucket: id,
                name: bucket.name.to_string(),
                changes: feed.extent.stored.rows,
                bytes: feed.bytes(),
                refusing: feed.extent.paused,
                last: feed.extent.last,
                last_difference: feed.extent.last_difference,
                readers: readers.collect::<Result<_, _>>()?,
            });
        }
        Ok((reader.range().unwrap_or(HashRange::ALL), statuses))
    }
}

impl IndexReader {
    fn reader_status(
        &self,
        bucket: BucketId,
        feed: &Feed,
        (name, cursor): (&String, &Cursor),
        now_ms: u64,
    ) -> Result<ReaderStatus, IndexError> {
        let (stored, parked) = (feed.extent.stored, feed.parked(cursor.id));
        let mut changes = feed.changes(self.rows(), bucket, cursor.index);
        let first = changes.next().transpose()?.map(|(first, _)| first);
        let backlog = first.as_ref().map_or(0, |first| {
            let computed = (feed.extent.recorded - first.ordinal).min(stored.rows);
            if computed <= COUNTED_MAX { 1 + changes.count() as u64 } else { computed }
        });
        let oldest_ms = match name == READER {
            true => {
                let first_ms = first.map(|first| first.change.time_ms);
                let difference_ms = first_ms.and(feed.extent.oldest_difference_after(cursor));
                [first_ms, difference_ms, self.oldest_parked(bucket, feed, cursor)?].into_iter().flatten().min()
            }
            false => None,
        };
        Ok(ReaderStatus {
            name: name.clone(),
            strict: cursor.strict,
            cursor: cursor.index,
            round: cursor.round,
            oldest_ms,
            backlog,
            backlog_bytes: backlog * (stored.bytes / stored.rows.max(1)) + parked.bytes,
            lag_ms: self.oldest_write(bucket, feed, cursor)?.map_or(0, |time_ms| now_ms.saturating_sub(time_ms)),
            parked: parked.rows,
            parked_for_ms: if parked.rows > 0 { now_ms.saturating_sub(cursor.parked_since_ms) } else { 0 },
            lost: cursor.lost,
            gap: cursor.gap.map(|gap| Gap { time_ms: if gap.time_ms == 0 { now_ms } else { gap.time_ms }, ..gap }),
            error: None,
        })
    }

    /// The time of the backlog's first change that is not a finding of a pass, whose time says nothing about the feed.
    fn oldest_write(&self, bucket: BucketId, feed: &Feed, cursor: &Cursor) -> Result<Option<u64>, IndexError> {
        for (skipped, row) in feed.changes(self.rows(), bucket, cursor.index).enumerate() {
            let change = row?.0.change;
            if !change.kind.is_difference() || skipped == SKIPPED_MAX {
                return Ok(Some(change.time_ms));
            }
        }
        Ok(None)
    }

    /// A time that none of the reader's parked changes precedes.
    fn oldest_parked(&self, bucket: BucketId, feed: &Feed, cursor: &Cursor) -> Result<Option<u64>, IndexError> {
        match feed.parked(cursor.id).rows {
            0 => Ok(None),
            1..=COUNTED_MAX => {
                let mut oldest_ms = u64::MAX;
                for row in self.rows().under(&key::feed::parked_of(bucket, cursor.id, None)) {
                    let (suffix, value) = row?;
                    oldest_ms = oldest_ms.min(read::<ParkedChange>(&suffix, record::decode(&value))?.change.time_ms);
                }
                Ok(Some(oldest_ms))
            }
            _ => Ok(Some(cursor.parked_oldest_ms)),
        }
    }
}
