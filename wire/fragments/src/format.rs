//! The on-disk format of a whole copy of a blob. Pure.
//!
//! ```text
//! blocks   64 KiB each, back to back; the last may be shorter; none when the blob is empty
//! table    CRC-32C of each block, u32 LE
//! trailer  magic "HFBLOB" 0x00 0x01 | group u32 LE | block size u32 LE | blob id u128 LE | length u64 LE
//!          | created, Unix ms, u64 LE | CRC-32C u32 LE of the table and the trailer up to here
//! ```
//! The CRC of a block covers `blob id u128 LE | block number u64 LE | bytes`, so a block at the wrong offset or in
//! another blob's file fails verification.

use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire_sum::crc32c;

use super::error::Damage;
use super::sum::{self, BlockSum};

/// The size of a block in bytes.
pub const BLOCK: usize = 64 << 10;
/// The size of the trailer in bytes.
pub const TRAILER: usize = 52;
/// The size of a block's checksum in bytes.
pub const SUM: usize = 4;
/// The start of a trailer. The version follows it.
const MAGIC: [u8; 7] = *b"HFBLOB\x00";
/// The version in a copy's trailer.
const VERSION: u8 = 1;

/// The decoded trailer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlobTrailer {
    /// The group whose objects may reference the blob.
    pub group: GroupId,
    pub id: BlobId,
    /// The length of the blob in bytes.
    pub len: u64,
    /// When it was first written, Unix milliseconds; the same on every copy.
    pub created_ms: u64,
}

impl BlobTrailer {
    /// Whether the file belongs to this blob of `group`. After a split, the trailer still names the parent shard.
    pub fn names(&self, group: GroupId, id: BlobId) -> bool {
        self.id == id && self.group <= group
    }

    /// Completes `bytes`, the part of a footer that precedes the trailer.
    pub(super) fn append_to(&self, mut bytes: Vec<u8>, version: u8) -> Vec<u8> {
        bytes.extend_from_slice(&MAGIC);
        bytes.push(version);
        bytes.extend_from_slice(&self.group.0.to_le_bytes());
        bytes.extend_from_slice(&(BLOCK as u32).to_le_bytes());
        bytes.extend_from_slice(&self.id.0.to_le_bytes());
        bytes.extend_from_slice(&self.len.to_le_bytes());
        bytes.extend_from_slice(&self.created_ms.to_le_bytes());
        let sum = crc32c(&bytes);
        bytes.extend_from_slice(&sum.to_le_bytes());
        bytes
    }

    /// Decodes the trailer that ends `tail` if it has this version. The checksum is not verified.
    pub fn at_end_of(tail: &[u8], version: u8) -> Option<Self> {
        let trailer = tail.last_chunk::<TRAILER>()?;
        (trailer[..7] == MAGIC && trailer[7] == version && u32_at(trailer, 12) as usize == BLOCK).then(|| Self {
            group: GroupId(u32_at(trailer, 8)),
            id: BlobId(u128::from_le_bytes(trailer[16..32].try_into().expect("16 bytes"))),
            len: u64_at(trailer, 32),
            created_ms: u64_at(trailer, 40),
        })
    }
}

/// Whether a whole footer matches the checksum at its end.
pub(super) fn is_summed(footer: &[u8]) -> bool {
    footer.split_last_chunk::<SUM>().is_some_and(|(summed, sum)| crc32c(summed) == u32::from_le_bytes(*sum))
}

/// The checksum that `table` has for block `number`.
pub fn sum_in(table: &[u8], number: u64) -> Option<u32> {
    let at = usize::try_from(number).ok()?.checked_mul(SUM)?;
    table.get(at..)?.first_chunk().copied().map(u32::from_le_bytes)
}

/// The number of blocks in a blob of `len` bytes.
pub fn blocks(len: u64) -> u64 {
    len.div_ceil(BLOCK as u64)
}

/// The combined size of table and trailer for a blob of `len` bytes.
pub fn footer_len(len: u64) -> u64 {
    blocks(len).saturating_mul(SUM as u64).saturating_add(TRAILER as u64)
}

/// The length of the blob in a copy of `file_len` bytes; `None` if no copy has that size.
pub fn len_in(file_len: u64) -> Option<u64> {
    let body = file_len.checked_sub(TRAILER as u64)?;
    let blocks_in = body.div_ceil((BLOCK + SUM) as u64);
    let len = body.checked_sub(blocks_in * SUM as u64)?;
    (blocks(len) == blocks_in).then_some(len)
}

/// The checksum of block `number`.
pub fn block_sum(id: BlobId, number: u64, bytes: &[u8]) -> u32 {
    seeded(id, number).of(bytes)
}

pub(super) fn seeded(id: BlobId, number: u64) -> BlockSum {
    let mut seed = [0; 24];
    seed[..16].copy_from_slice(&id.0.to_le_bytes());
    seed[16..].copy_from_slice(&number.to_le_bytes());
    BlockSum::seeded(&seed)
}

/// Computes a blob's footer incrementally from its bytes.
pub struct FooterBuilder {
    id: BlobId,
    block: BlockSum,
    /// Bytes in the current block.
    filled: usize,
    len: u64,
    table: Vec<u8>,
}

impl FooterBuilder {
    pub fn new(id: BlobId) -> Self {
        Self { id, block: seeded(id, 0), filled: 0, len: 0, table: Vec::new() }
    }

    /// The number of bytes processed.
    pub fn len(&self) -> u64 {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Processes the next bytes.
    pub fn update(&mut self, mut bytes: &[u8]) {
        self.len += bytes.len() as u64;
        while !bytes.is_empty() {
            let (piece, rest) = bytes.split_at(bytes.len().min(BLOCK - self.filled));
            self.block.update(piece);
            self.filled += piece.len();
            bytes = rest;
            if self.filled == BLOCK {
                self.close_block();
            }
        }
    }

    fn close_block(&mut self) {
        self.table.extend_from_slice(&self.block.value().to_le_bytes());
        self.block = seeded(self.id, (self.table.len() / SUM) as u64);
        self.filled = 0;
    }

    /// Finishes the footer: the table followed by the trailer.
    pub fn footer(mut self, group: GroupId, created_ms: u64) -> Footer {
        if self.filled > 0 {
            self.close_block();
        }
        let trailer = BlobTrailer { group, id: self.id, len: self.len, created_ms };
        Footer::of(trailer, self.table)
    }
}

/// A validated footer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Footer {
    trailer: BlobTrailer,
    bytes: Vec<u8>,
}

impl Footer {
    /// `table` must have one checksum for each block.
    pub fn of(trailer: BlobTrailer, table: Vec<u8>) -> Self {
        Self { trailer, bytes: trailer.append_to(table, VERSION) }
    }

    /// Reads the footer out of the last bytes of a file of `file_len` bytes.
    ///
    /// Returns `Ok(Err(needed))` if `tail` is too short and the last `needed` bytes are required.
    pub fn parse(tail: &[u8], file_len: u64) -> Result<Result<Self, usize>, Damage> {
        let len = len_in(file_len).ok_or(Damage::CutOff)?;
        let needed = usize::try_from(footer_len(len)).map_err(|_| Damage::Footer)?;
        let Some(start) = tail.len().checked_sub(needed) else { return Ok(Err(needed)) };
        let bytes = &tail[start..];
        let trailer = BlobTrailer::at_end_of(bytes, VERSION).filter(|trailer| trailer.len == len && is_summed(bytes));
        let trailer = trailer.ok_or(Damage::Footer)?;
        Ok(Ok(Self { trailer, bytes: bytes.to_vec() }))
    }

    pub fn trailer(&self) -> &BlobTrailer {
        &self.trailer
    }

    /// The whole footer as stored in the file.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The checksums of all blocks, as stored in the file.
    pub fn table(&self) -> &[u8] {
        &self.bytes[..self.bytes.len() - TRAILER]
    }

    /// A digest of the table.
    pub fn digest(&self) -> u64 {
        sum::digest(self.table())
    }

    /// The checksum that block `number` must have.
    pub fn sum(&self, number: u64) -> Option<u32> {
        sum_in(self.table(), number)
    }

    /// Checks whole blocks that begin with block `first`; the last may be the blob's short last one.
    pub fn check(&self, first: u64, bytes: &[u8]) -> Result<(), Damage> {
        for (number, block) in (first..).zip(bytes.chunks(BLOCK)) {
            if self.sum(number) != Some(block_sum(self.trailer.id, number, block)) {
                return Err(Damage::Block(number));
            }
        }
        Ok(())
    }
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("4 bytes"))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("8 bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const ID: BlobId = BlobId(0x0123_4567_89ab_cdef_0011_2233_4455_6677);

    fn summed(pieces: &[&[u8]]) -> Footer {
        let mut summing = FooterBuilder::new(ID);
        pieces.iter().for_each(|piece| summing.update(piece));
        summing.footer(GroupId(3), 1234)
    }

    #[test]
    fn a_known_file_stays_as_it_is() {
        let footer = summed(&[b"holdfast"]);
        let hex: String = footer.bytes().iter().map(|byte| format!("{byte:02x}")).collect();
        let known = "82efe2ea4846424c4f42000103000000000001007766554433221100efcdab8967452301\
                     0800000000000000d2040000000000001d46afd2";
        assert_eq!(hex, known, "the format on disk changed");
    }

    #[test]
    fn a_files_length_tells_the_blobs() {
        let block = BLOCK as u64;
        for len in [0, 1, block - 1, block, block + 1, 7 * block, 7 * block + 5, 5 << 30] {
            assert_eq!(len_in(len + footer_len(len)), Some(len));
        }
        assert_eq!(len_in(0), None);
        assert_eq!(len_in(TRAILER as u64 + 3), None, "a table entry with no block");
    }

    #[test]
    fn a_block_verifies_in_its_own_place_only() {
        let footer = summed(&[&[7; 2 * BLOCK]]);
        assert_ne!(footer.sum(0), footer.sum(1), "equal blocks, other places");
        assert_eq!(footer.check(0, &[7; 2 * BLOCK]), Ok(()));
        assert_eq!(footer.check(1, &[7; 2 * BLOCK]), Err(Damage::Block(2)), "there is no such block");
        assert_ne!(block_sum(ID, 0, b"x"), block_sum(BlobId(1), 0, b"x"));
    }

    proptest! {
        #[test]
        fn cuts_do_not_matter(data in prop::collection::vec(any::<u8>(), 0..3000), fill in 0..3 * BLOCK, cut in any::<prop::sample::Index>()) {
            let data = [vec![9; fill], data].concat();
            let (a, b) = data.split_at(cut.index(data.len() + 1));
            prop_assert_eq!(summed(&[&data]), summed(&[a, b]));
        }

        #[test]
        fn a_footer_parses_back_from_any_tail_that_is_long_enough(len in 0..3 * BLOCK, more in 0usize..99) {
            let data = vec![5; len];
            let footer = summed(&[&data]);
            let file = [&data[..], footer.bytes()].concat();
            let at = file.len().saturating_sub(footer.bytes().len() + more);
            prop_assert_eq!(Footer::parse(&file[at..], file.len() as u64), Ok(Ok(footer.clone())));
            let short = &file[file.len() - footer.bytes().len() + 1..];
            prop_assert_eq!(Footer::parse(short, file.len() as u64), Ok(Err(footer.bytes().len())));
        }

        #[test]
        fn parsing_is_total(tail in prop::collection::vec(any::<u8>(), 0..200), file_len in any::<u64>()) {
            let _ = Footer::parse(&tail, file_len);
        }
    }
}
