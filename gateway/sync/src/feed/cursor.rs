//! The position of a client that pulls changes. Pure.
//!
//! A cursor has a log index for each hash range that can hold its prefix. It names no shard, so it outlives splits: a
//! page that covers only part of a range divides that range.
//!
//! ```text
//! text = base64url( VERSION | postcard(Cursor) | xxh3 of both, 8 bytes )
//! ```
//!
//! The checksum detects a damaged cursor. It is not a signature, because a cursor grants no access.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::{BucketId, ClusterId};
use holdfast_wire::placement::{HashRange, range_of_prefix};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

const VERSION: u8 = 1;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    cluster: ClusterId,
    bucket: BucketId,
    prefix: String,
    /// The last point of the last range.
    last: u64,
    /// The first point and the log index of each range, in ascending order. A range ends where the next begins.
    positions: Vec<(u64, u64)>,
}

/// The reason why a cursor cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CursorError {
    /// No gateway has issued it.
    Malformed,
    /// It was issued for another prefix.
    OtherPrefix,
    /// It belongs to another cluster, which includes this one before a restore.
    OtherCluster,
    /// It belongs to another bucket, possibly of the same name.
    OtherBucket,
}

impl Cursor {
    /// A cursor with one range, at index 0.
    pub fn new(cluster: ClusterId, bucket: &Bucket, prefix: &str) -> Self {
        let HashRange { first, last } = range_of_prefix(bucket.id, bucket.placement, prefix);
        Self { cluster, bucket: bucket.id, prefix: prefix.to_owned(), last, positions: vec![(first, 0)] }
    }

    /// Parses a client's cursor, which must be for the same changes as this one. Each range costs a request to a shard,
    /// so their number is limited.
    pub fn resume(&self, text: &[u8], ranges_max: usize) -> Result<Self, CursorError> {
        let cursor = Self::decode(text).ok_or(CursorError::Malformed)?;
        if cursor.cluster != self.cluster {
            return Err(CursorError::OtherCluster);
        }
        if cursor.bucket != self.bucket {
            return Err(CursorError::OtherBucket);
        }
        if cursor.prefix != self.prefix {
            return Err(CursorError::OtherPrefix);
        }
        let firsts = || cursor.positions.iter().map(|(first, _)| *first);
        let tiles = firsts().next() == Some(self.positions[0].0)
            && cursor.last == self.last
            && firsts().is_sorted_by(|one, next| one < next)
            && firsts().all(|first| first <= self.last);
        if tiles && cursor.positions.len() <= ranges_max { Ok(cursor) } else { Err(CursorError::Malformed) }
    }

    pub fn encode(&self) -> String {
        let mut bytes =
            postcard::serialize_with_flavor(self, vec![VERSION]).expect("a cursor consists of integers and a string");
        bytes.extend(xxh3_64(&bytes).to_le_bytes());
        URL_SAFE_NO_PAD.encode(bytes)
    }

    pub fn bucket(&self) -> BucketId {
        self.bucket
    }

    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Each range, with the log index up to which the client has its changes.
    pub fn positions(&self) -> impl ExactSizeIterator<Item = (HashRange, u64)> {
        self.positions.iter().enumerate().map(|(at, &(first, index))| {
            let last = self.positions.get(at + 1).map_or(self.last, |(next, _)| next - 1);
            (HashRange { first, last }, index)
        })
    }

    /// Records that the client has the changes of `range` up to `index`. `range` must lie within one of the cursor's
    /// ranges, whose other parts keep their index.
    pub fn advance(&mut self, range: HashRange, index: u64) {
        if range.last < self.last {
            self.divide(range.last + 1);
        }
        let at = self.divide(range.first);
        self.positions[at].1 = index;
    }

    /// Makes a range begin at `point`, and returns its place in the list.
    fn divide(&mut self, point: u64) -> usize {
        self.positions.binary_search_by_key(&point, |(first, _)| *first).unwrap_or_else(|at| {
            self.positions.insert(at, (point, self.positions[at - 1].1));
            at
        })
    }

    fn decode(text: &[u8]) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (content, checksum) = bytes.split_last_chunk::<8>()?;
        let fields = content.strip_prefix(&[VERSION]).filter(|_| xxh3_64(content).to_le_bytes() == *checksum)?;
        let (cursor, rest) = postcard::take_from_bytes(fields).ok()?;
        rest.is_empty().then_some(cursor)
    }
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_protocol::fixtures::bucket;
    use holdfast_wire::placement::Placement;

    use super::*;

    const CLUSTER: ClusterId = ClusterId(7);

    fn resume(cursor: &Cursor, expected: &Cursor) -> Result<Cursor, CursorError> {
        expected.resume(cursor.encode().as_bytes(), 4)
    }

    #[test]
    fn a_page_for_part_of_a_range_leaves_the_rest_where_it_was() {
        let start = Cursor::new(CLUSTER, &bucket(), "");
        let (mut cursor, range) = (start.clone(), |first, last| HashRange { first, last });
        cursor.advance(HashRange::ALL, 5);
        cursor.advance(range(10, 19), 8);
        cursor.advance(range(0, 9), 6);
        let positions: Vec<_> = cursor.positions().collect();
        assert_eq!(positions, [(range(0, 9), 6), (range(10, 19), 8), (range(20, u64::MAX), 5)]);
        assert_eq!(resume(&cursor, &start), Ok(cursor));
    }

    #[test]
    fn a_cursor_is_only_valid_for_its_cluster_bucket_and_prefix() {
        let expected = Cursor::new(CLUSTER, &bucket(), "a/");
        for (cursor, error) in [
            (Cursor::new(ClusterId(8), &bucket(), "a/"), CursorError::OtherCluster),
            (Cursor { bucket: BucketId(2), ..expected.clone() }, CursorError::OtherBucket),
            (Cursor::new(CLUSTER, &bucket(), ""), CursorError::OtherPrefix),
        ] {
            assert_eq!(resume(&cursor, &expected), Err(error));
        }
    }

    #[test]
    fn ranges_must_tile_the_range_of_the_prefix() {
        let expected = Cursor::new(CLUSTER, &Bucket { placement: Placement::Nested { arc: 0 }, ..bucket() }, "a/");
        let (first, last) = (expected.positions[0].0, expected.last);
        let with =
            |firsts: &[u64]| Cursor { positions: firsts.iter().map(|at| (*at, 1)).collect(), ..expected.clone() };
        assert!(resume(&with(&[first, last]), &expected).is_ok());
        let too_many: Vec<u64> = (first..first + 5).collect();
        for firsts in [&[][..], &[first + 1], &[first, first], &[first, last, first + 1], &[first, last + 1], &too_many]
        {
            assert_eq!(resume(&with(firsts), &expected), Err(CursorError::Malformed), "{firsts:?}");
        }
        assert_eq!(resume(&Cursor { last: last - 1, ..expected.clone() }, &expected), Err(CursorError::Malformed));
    }

    #[test]
    fn a_damaged_cursor_is_rejected() {
        let cursor = Cursor::new(CLUSTER, &bucket(), "a/");
        let text = cursor.encode().into_bytes();
        for at in 0..text.len() {
            let mut changed = text.clone();
            changed[at] = if text[at] == b'A' { b'B' } else { b'A' };
            assert_eq!(cursor.resume(&changed, 4), Err(CursorError::Malformed), "{at}");
            assert_eq!(cursor.resume(&text[..at], 4), Err(CursorError::Malformed), "{at}");
        }
    }
}
