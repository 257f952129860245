//! The byte layout of the log.
//!
//! ```text
//! segment   batch, zeros up to a multiple of 4096, batch, zeros, …; then zeros, or old bytes in a recycled file
//! batch     records, the last one flagged; one write and one fdatasync
//! record     0  u32  CRC-32C of all that follows, xor a mask derived from the segment's generation
//!            4  u32  length of the body
//!            8  u64  number of the batch
//!           16  u32  group
//!           20  u8   kind
//!           21  u8   1 = last record of its batch
//!           22  u16  0
//!           24  body
//! ```
//!
//! All numbers are little-endian. Batches never share a page, so a page that holds synced bytes is never rewritten. The
//! mask invalidates old records when a segment file is recycled.

use std::ops::Deref;

use bytes::{Buf, BufMut};
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire_sum::crc32c;

use super::LogEntry;
use crate::file::ALIGNED;
use crate::position::{Ballot, Position};

/// The newest format this program writes and reads.
pub const VERSION: u32 = 1;
/// Batches start at multiples of this.
pub const BLOCK: u64 = 4096;
/// The size of a record header in bytes.
pub const HEADER: usize = 24;
/// The size in bytes of an entry's body without its payload.
pub const ENTRY_HEAD: usize = POSITION;
/// The maximum size of a body in bytes.
pub const BODY_MAX: usize = 1 << 30;

const POSITION: usize = 24;
const LAST: u8 = 1;

/// `len` rounded up to whole blocks.
pub fn padded(len: u64) -> u64 {
    len.next_multiple_of(BLOCK)
}

/// The value that a segment's checksums are XORed with. Generations less than 2^32 apart have different masks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mask(u32);

impl Mask {
    /// The mask of one segment. `salt` differs between logs, so that a record cannot be forged inside a payload.
    pub fn new(generation: u64, salt: u64) -> Self {
        Self((generation as u32).wrapping_mul(0x9e37_79b1) ^ salt as u32 ^ (salt >> 32) as u32)
    }
}

/// The first record of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentStart {
    /// The segment's format version.
    pub version: u32,
    /// The segment before this one; 0 if this is the first.
    pub previous: u64,
    /// The byte offset at which the previous segment ends.
    pub previous_end: u64,
    /// The last batch in the previous segment.
    pub previous_batch: u64,
    /// The file's size in bytes when the segment was started.
    pub len: u64,
}

/// A group's state at the start of a segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupCheckpoint {
    pub ballot: Option<Ballot>,
    /// The last entry purged.
    pub purged: Option<Position>,
    /// The last position known to be committed.
    pub committed: Option<Position>,
    /// The last entry, purged or not.
    pub last: Option<Position>,
    /// The index of the first entry, or the index after `last` if there are no entries.
    pub first: u64,
}

/// A decoded record body. An entry's payload is not copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordBody {
    /// Starts a segment; the restated groups follow in the same batch.
    Start(SegmentStart),
    /// Restates a group.
    Restated(GroupCheckpoint),
    /// An entry at this position; its payload fills the rest of the body.
    Entry(Position),
    Ballot(Ballot),
    /// Removes all entries after this position.
    Truncate(Option<Position>),
    /// Removes all entries up to this position.
    Purge(Position),
    /// The commit position.
    Committed(Option<Position>),
    /// The group left this node.
    Forget,
    /// Proves that everything before it was synced.
    Mark,
    /// The log was reopened. The batch number before this one is skipped, because a torn batch may have used it.
    Resume,
}

impl RecordBody {
    fn kind(&self) -> u8 {
        match self {
            RecordBody::Start(_) => 1,
            RecordBody::Restated(_) => 2,
            RecordBody::Entry(_) => 3,
            RecordBody::Ballot(_) => 4,
            RecordBody::Truncate(_) => 5,
            RecordBody::Purge(_) => 6,
            RecordBody::Committed(_) => 7,
            RecordBody::Forget => 8,
            RecordBody::Mark => 9,
            RecordBody::Resume => 10,
        }
    }

    fn put(&self, out: &mut Vec<u8>) {
        match *self {
            RecordBody::Start(start) => {
                out.put_u32_le(start.version);
                out.put_u64_le(start.previous);
                out.put_u64_le(start.previous_end);
                out.put_u64_le(start.previous_batch);
                out.put_u64_le(start.len);
            }
            RecordBody::Restated(state) => {
                out.put_u8(state.ballot.is_some() as u8);
                put_ballot(out, state.ballot.unwrap_or_default());
                for position in [state.purged, state.committed, state.last] {
                    put_optional(out, position);
                }
                out.put_u64_le(state.first);
            }
            RecordBody::Ballot(ballot) => put_ballot(out, ballot),
            RecordBody::Entry(position) | RecordBody::Purge(position) => put_position(out, position),
            RecordBody::Truncate(position) | RecordBody::Committed(position) => put_optional(out, position),
            RecordBody::Forget | RecordBody::Mark | RecordBody::Resume => {}
        }
    }

    fn parse(kind: u8, mut bytes: &[u8]) -> Option<Self> {
        let bytes = &mut bytes;
        let body = match kind {
            1 => RecordBody::Start(SegmentStart {
                version: bytes.try_get_u32_le().ok()?,
                previous: bytes.try_get_u64_le().ok()?,
                previous_end: bytes.try_get_u64_le().ok()?,
                previous_batch: bytes.try_get_u64_le().ok()?,
                len: bytes.try_get_u64_le().ok()?,
            }),
            2 => {
                let voted = bytes.try_get_u8().ok()? != 0;
                let ballot = get_ballot(bytes)?;
                RecordBody::Restated(GroupCheckpoint {
                    ballot: voted.then_some(ballot),
                    purged: get_optional(bytes)?,
                    committed: get_optional(bytes)?,
                    last: get_optional(bytes)?,
                    first: bytes.try_get_u64_le().ok()?,
                })
            }
            3 => RecordBody::Entry(get_position(bytes)?),
            4 => RecordBody::Ballot(get_ballot(bytes)?),
            5 => RecordBody::Truncate(get_optional(bytes)?),
            6 => RecordBody::Purge(get_position(bytes)?),
            7 => RecordBody::Committed(get_optional(bytes)?),
            8 => RecordBody::Forget,
            9 => RecordBody::Mark,
            10 => RecordBody::Resume,
            _ => return None,
        };
        Some(body)
    }
}

fn put_position(out: &mut Vec<u8>, position: Position) {
    out.put_u64_le(position.term);
    out.put_u64_le(position.node.0);
    out.put_u64_le(position.index);
}

fn get_position(bytes: &mut &[u8]) -> Option<Position> {
    Some(Position {
        term: bytes.try_get_u64_le().ok()?,
        node: NodeId(bytes.try_get_u64_le().ok()?),
        index: bytes.try_get_u64_le().ok()?,
    })
}

fn put_optional(out: &mut Vec<u8>, position: Option<Position>) {
    out.put_u8(position.is_some() as u8);
    put_position(out, position.unwrap_or_default());
}

fn get_optional(bytes: &mut &[u8]) -> Option<Option<Position>> {
    let there = bytes.try_get_u8().ok()? != 0;
    let position = get_position(bytes)?;
    Some(there.then_some(position))
}

fn put_ballot(out: &mut Vec<u8>, ballot: Ballot) {
    out.put_u64_le(ballot.term);
    out.put_u64_le(ballot.node.0);
    out.put_u8(ballot.committed as u8);
}

fn get_ballot(bytes: &mut &[u8]) -> Option<Ballot> {
    Some(Ballot {
        term: bytes.try_get_u64_le().ok()?,
        node: NodeId(bytes.try_get_u64_le().ok()?),
        committed: bytes.try_get_u8().ok()? != 0,
    })
}

/// The maximum size of a record without payload, including its header. Used to size batches.
pub const SMALL_RECORD: u64 = (HEADER + 101) as u64;

/// The size of an entry in the log, in bytes.
pub fn entry_bytes(payload: usize) -> u64 {
    (HEADER + ENTRY_HEAD + payload) as u64
}

/// Builds one batch in a reusable buffer.
pub struct Encoder {
    bytes: Vec<u8>,
    /// The offset of the batch in `bytes`. It is [`ALIGNED`] in memory unless the buffer had to grow.
    begin: usize,
    mask: Mask,
    batch: u64,
    open: Option<usize>,
}

impl Encoder {
    /// Starts the batch with this number, reusing `bytes`. It must stay within `room` bytes to be aligned for direct
    /// I/O.
    pub fn new(mut bytes: Vec<u8>, room: u64, mask: Mask, batch: u64) -> Self {
        bytes.clear();
        bytes.reserve(padded(room) as usize + ALIGNED);
        let begin = bytes.as_ptr().align_offset(ALIGNED);
        bytes.resize(begin, 0);
        Self { bytes, begin, mask, batch, open: None }
    }

    fn begin(&mut self, group: GroupId, kind: u8) -> usize {
        self.seal(0);
        let start = self.bytes.len();
        self.bytes.put_u64_le(0);
        self.bytes.put_u64_le(self.batch);
        self.bytes.put_u32_le(group.0);
        self.bytes.put_u32_le(kind.into());
        self.open = Some(start);
        start
    }

    fn seal(&mut self, flags: u8) {
        let Some(start) = self.open.take() else { return };
        let len = (self.bytes.len() - start - HEADER) as u32;
        self.bytes[start + 4..start + 8].copy_from_slice(&len.to_le_bytes());
        self.bytes[start + 21] = flags;
        let sum = crc32c(&self.bytes[start + 4..]) ^ self.mask.0;
        self.bytes[start..start + 4].copy_from_slice(&sum.to_le_bytes());
    }

    /// Adds a record without payload.
    pub fn put(&mut self, group: GroupId, body: RecordBody) {
        self.begin(group, body.kind());
        body.put(&mut self.bytes);
    }

    /// Adds an entry and returns its offset in the batch. This is the only copy that the log makes of a payload.
    pub fn put_entry(&mut self, group: GroupId, entry: &LogEntry) -> usize {
        let body = RecordBody::Entry(entry.position);
        let start = self.begin(group, body.kind());
        body.put(&mut self.bytes);
        self.bytes.extend_from_slice(&entry.payload);
        start - self.begin
    }

    /// Finishes the batch and pads it to whole blocks. It is empty if nothing was added.
    pub fn finish(mut self) -> EncodedBatch {
        self.seal(LAST);
        let len = padded((self.bytes.len() - self.begin) as u64) as usize;
        self.bytes.resize(self.begin + len, 0);
        EncodedBatch { bytes: self.bytes, begin: self.begin }
    }
}

/// A finished batch.
pub struct EncodedBatch {
    bytes: Vec<u8>,
    begin: usize,
}

impl EncodedBatch {
    /// Returns the buffer for reuse.
    pub fn into_buffer(self) -> Vec<u8> {
        self.bytes
    }
}

impl Deref for EncodedBatch {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[self.begin..]
    }
}

/// A record's fixed part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordHeader {
    /// The length of the body in bytes.
    pub len: usize,
    /// The batch that the record belongs to.
    pub batch: u64,
    pub group: GroupId,
    /// Whether this is the last record of its batch.
    pub last: bool,
    kind: u8,
}

impl RecordHeader {
    /// Parses the header at the start of `bytes`, if it is plausible. It cannot be trusted before [`verify`].
    pub fn peek(bytes: &[u8]) -> Option<Self> {
        let mut rest = bytes.get(4..HEADER)?;
        let header = Self {
            len: rest.get_u32_le() as usize,
            batch: rest.get_u64_le(),
            group: GroupId(rest.get_u32_le()),
            kind: rest.get_u8(),
            last: rest.get_u8() & LAST != 0,
        };
        let plausible = (1..=10).contains(&header.kind) && bytes[21] <= LAST && rest.get_u16_le() == 0;
        (plausible && header.len <= BODY_MAX).then_some(header)
    }
}

/// Decodes the record that fills `bytes` exactly, if its checksum and body are valid.
pub fn verify(bytes: &[u8], mask: Mask) -> Option<(RecordHeader, RecordBody)> {
    let header = RecordHeader::peek(bytes)?;
    if bytes.len() != HEADER + header.len {
        return None;
    }
    let sum = u32::from_le_bytes(bytes[..4].try_into().expect("four bytes"));
    if crc32c(&bytes[4..]) ^ mask.0 != sum {
        return None;
    }
    Some((header, RecordBody::parse(header.kind, &bytes[HEADER..])?))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;

    fn positions() -> impl Strategy<Value = Position> {
        any::<(u64, u64, u64)>().prop_map(|(term, node, index)| Position { term, node: NodeId(node), index })
    }

    fn bodies() -> impl Strategy<Value = RecordBody> {
        let ballots = || {
            any::<(u64, u64, bool)>().prop_map(|(term, node, committed)| Ballot { term, node: NodeId(node), committed })
        };
        let maybe = || proptest::option::of(positions());
        prop_oneof![
            any::<(u32, u64, u64, u64, u64)>().prop_map(|(version, previous, previous_end, previous_batch, len)| {
                RecordBody::Start(SegmentStart { version, previous, previous_end, previous_batch, len })
            }),
            (proptest::option::of(ballots()), maybe(), maybe(), maybe(), any::<u64>()).prop_map(
                |(ballot, purged, committed, last, first)| RecordBody::Restated(GroupCheckpoint {
                    ballot,
                    purged,
                    committed,
                    last,
                    first
                })
            ),
            ballots().prop_map(RecordBody::Ballot),
            maybe().prop_map(RecordBody::Truncate),
            positions().prop_map(RecordBody::Purge),
            maybe().prop_map(RecordBody::Committed),
            Just(RecordBody::Forget),
            Just(RecordBody::Mark),
            Just(RecordBody::Resume),
        ]
    }

    proptest! {
        #[test]
        fn records_come_back(body in bodies(), group: u32, batch: u64, generation: u64, salt: u64) {
            let mask = Mask::new(generation, salt);
            let mut encoder = Encoder::new(Vec::new(), BLOCK, mask, batch);
            encoder.put(GroupId(group), body);
            let bytes = encoder.finish();
            prop_assert_eq!(bytes.len() as u64, BLOCK);
            let header = RecordHeader::peek(&bytes).unwrap();
            prop_assert!(HEADER + header.len <= SMALL_RECORD as usize);
            let record = &bytes[..HEADER + header.len];
            let (header, back) = verify(record, mask).unwrap();
            prop_assert_eq!((header.group, header.batch, header.last, back), (GroupId(group), batch, true, body));
            prop_assert_eq!(verify(record, Mask::new(generation.wrapping_add(1), salt)), None);
        }
    }

    #[test]
    fn every_flipped_bit_of_an_entry_is_seen() {
        let mask = Mask::new(7, 42);
        let position = Position { term: 3, node: NodeId(2), index: 9 };
        let mut encoder = Encoder::new(Vec::new(), BLOCK, mask, 5);
        encoder.put_entry(GroupId(1), &LogEntry { position, payload: Bytes::from_static(b"payload") });
        encoder.put(GroupId(1), RecordBody::Mark);
        let bytes = encoder.finish();
        let len = entry_bytes(7) as usize;
        let mut record = bytes[..len].to_vec();
        let (header, body) = verify(&record, mask).unwrap();
        assert_eq!((header.last, body), (false, RecordBody::Entry(position)));
        assert_eq!(&record[HEADER + ENTRY_HEAD..], b"payload");
        for bit in 0..len * 8 {
            record[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(verify(&record, mask), None, "bit {bit}");
            record[bit / 8] ^= 1 << (bit % 8);
        }
    }

    /// This holds regardless of the buffer's previous use.
    #[test]
    fn a_batch_begins_where_memory_is_aligned() {
        let mut buffer = Vec::new();
        for len in [1, 5000, 100, 300_000, 70_000] {
            let mut encoder = Encoder::new(buffer, entry_bytes(len), Mask::new(7, 42), 5);
            let payload = Bytes::from(vec![7; len]);
            let entry = LogEntry { position: Position { term: 3, node: NodeId(2), index: 9 }, payload };
            assert_eq!(encoder.put_entry(GroupId(1), &entry), 0);
            assert_eq!(encoder.put_entry(GroupId(1), &entry), entry_bytes(len) as usize);
            let batch = encoder.finish();
            // The second entry exceeded the capacity. That may have moved the batch, but must not change it.
            assert_eq!(batch.len() as u64, padded(2 * entry_bytes(len)));
            let bytes = batch[..entry_bytes(len) as usize].to_vec();
            assert!(verify(&bytes, Mask::new(7, 42)).is_some());
            let mut encoder = Encoder::new(batch.into_buffer(), 2 * entry_bytes(len), Mask::new(7, 42), 6);
            encoder.put_entry(GroupId(1), &entry);
            encoder.put_entry(GroupId(1), &entry);
            let batch = encoder.finish();
            assert_eq!(batch.as_ptr().align_offset(ALIGNED), 0);
            buffer = batch.into_buffer();
        }
    }

    #[test]
    fn the_layout_stays() {
        let mut encoder = Encoder::new(Vec::new(), BLOCK, Mask::new(1, 0), 2);
        let ballot = Ballot { term: 3, node: NodeId(4), committed: true };
        encoder.put(GroupId(5), RecordBody::Ballot(ballot));
        let expected = [
            // crc
            0x28, 0x97, 0xfa, 0x2c, // length
            17, 0, 0, 0, // batch
            2, 0, 0, 0, 0, 0, 0, 0, // group
            5, 0, 0, 0, // kind, flags, zero
            4, 1, 0, 0, // term
            3, 0, 0, 0, 0, 0, 0, 0, // node
            4, 0, 0, 0, 0, 0, 0, 0, // committed
            1,
        ];
        assert_eq!(encoder.finish()[..expected.len()], expected);
    }
}
