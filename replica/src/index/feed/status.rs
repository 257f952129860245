//! Measures the backlogs of a shard's readers.

use holdfast_wire::feed::{FeedStatus, Gap, ReaderStatus};
use holdfast_wire::id::BucketId;

use super::{Cursor, Feed};
use crate::index::{Index, IndexError, IndexReader};

/// A backlog of up to this many changes is counted. A longer one is computed from ordinals, which is exact unless it
/// reaches back to before a split.
const COUNTED_MAX: u64 = 500;

impl Index {
    /// The state of the enabled feeds at the time `now_ms`, without the errors of senders.
    pub fn feed_statuses(&self, now_ms: u64) -> Result<Vec<FeedStatus>, IndexError> {
        let (reader, mut statuses) = (self.reader(), Vec::new());
        for (id, _) in self.feeds() {
            let feed = Feed::load(reader.rows(), id)?.filter(|feed| feed.extent.enabled);
            let (Some(bucket), Some(feed)) = (self.bucket(id), feed) else { continue };
            let readers = feed.readers.cursors.iter().map(|cursor| reader.reader_status(id, &feed, cursor, now_ms));
            statuses.push(FeedStatus {
                bucket: id,
                name: bucket.name.to_string(),
                changes: feed.extent.stored.rows,
                bytes: feed.bytes(),
                refusing: feed.extent.paused,
                readers: readers.collect::<Result<_, _>>()?,
            });
        }
        Ok(statuses)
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
        let (backlog, lag_ms) = match changes.next().transpose()? {
            None => (0, 0),
            Some((oldest, _)) => {
                let computed = (feed.extent.recorded - oldest.ordinal).min(stored.rows);
                let backlog = if computed <= COUNTED_MAX { 1 + changes.count() as u64 } else { computed };
                (backlog, now_ms.saturating_sub(oldest.change.time_ms))
            }
        };
        Ok(ReaderStatus {
            name: name.clone(),
            strict: cursor.strict,
            backlog,
            backlog_bytes: backlog * (stored.bytes / stored.rows.max(1)) + parked.bytes,
            lag_ms,
            parked: parked.rows,
            parked_for_ms: if parked.rows > 0 { now_ms.saturating_sub(cursor.parked_since_ms) } else { 0 },
            lost: cursor.lost,
            gap: cursor.gap.map(|gap| Gap { time_ms: if gap.time_ms == 0 { now_ms } else { gap.time_ms }, ..gap }),
            error: None,
        })
    }
}
