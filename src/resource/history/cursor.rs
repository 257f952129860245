//! How far a rewind has got. The client keeps this between requests, so no process remembers a rewind.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use holdfast_wire::history::HistoryPosition;
use holdfast_wire::id::BucketId;
use holdfast_wire::placement::HashRange;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RewindCursor {
    pub bucket: BucketId,
    pub to_ms: u64,
    /// The time of the bucket's last change before the rewind.
    pub undo_ms: u64,
    /// The parts of the hash space that are left, the next one last. There are two, unless shards were split meanwhile.
    spans: Vec<Span>,
}

/// A part of the hash space in which all changes up to one position have been handled.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Span {
    range: HashRange,
    after: Option<HistoryPosition>,
}

impl RewindCursor {
    pub fn new(bucket: BucketId, to_ms: u64, undo_ms: u64) -> Self {
        Self { bucket, to_ms, undo_ms, spans: vec![Span { range: HashRange::ALL, after: None }] }
    }

    /// A point of the shard to read next, and the position in it; `None` at the end.
    pub fn position(&self) -> Option<(u64, Option<HistoryPosition>)> {
        self.spans.last().map(|span| (span.range.first, span.after.clone()))
    }

    /// Passes a page that the shard with the range `shard` has returned for [`position`](Self::position).
    pub fn advance(&mut self, shard: HashRange, next: Option<HistoryPosition>) {
        let Some(Span { range, after }) = self.spans.pop() else { return };
        if shard.last < range.last {
            self.spans.push(Span { range: HashRange { first: shard.last + 1, ..range }, after });
        }
        if next.is_some() {
            self.spans.push(Span { range: HashRange { last: shard.last.min(range.last), ..range }, after: next });
        }
    }

    /// An estimate from 0 to 1, as if changes were spread evenly over shards and over time.
    pub fn progress(&self) -> f64 {
        let left = self.spans.iter().map(|Span { range, after }| {
            let width = range.last.saturating_sub(range.first) as f64 / u64::MAX as f64;
            let unread = after.as_ref().map_or(1.0, |after| {
                let all_ms = after.until_ms.saturating_sub(self.to_ms).max(1);
                after.until_ms.saturating_sub(after.time_ms) as f64 / all_ms as f64
            });
            width * unread
        });
        (1.0 - left.sum::<f64>()).clamp(0.0, 1.0)
    }

    pub fn encode(&self) -> String {
        URL_SAFE_NO_PAD.encode(postcard::to_vec(self).expect("a cursor is always encodable"))
    }

    pub fn decode(text: &str) -> Option<Self> {
        postcard::from_bytes(&URL_SAFE_NO_PAD.decode(text).ok()?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_halves_of_a_split_shard_continue_where_it_had_stopped() {
        let at = |time_ms| Some(HistoryPosition { until_ms: 100, time_ms, rest: vec![0] });
        let range = |first, last| HashRange { first, last };
        let mut cursor = RewindCursor::new(BucketId(1), 0, 100);

        cursor.advance(range(0, 99), at(10));
        assert_eq!(cursor.position(), Some((0, at(10))));
        cursor.advance(range(0, 49), at(20));
        cursor.advance(range(0, 49), None);
        assert_eq!(cursor.position(), Some((50, at(10))));
        assert_eq!(RewindCursor::decode(&cursor.encode()).as_ref(), Some(&cursor));

        cursor.advance(range(50, 99), None);
        assert_eq!(cursor.position(), Some((100, None)));
        cursor.advance(range(100, u64::MAX), None);
        assert_eq!((cursor.position(), cursor.progress()), (None, 1.0));
        assert_eq!(RewindCursor::decode("nonsense"), None);
    }
}
