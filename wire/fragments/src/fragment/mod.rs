//! The on-disk format of a fragment file, which has the name of its blob. Pure.
//!
//! ```text
//! blocks    the seat's block of each stripe, back to back; the last may be shorter or empty
//! table     CRC-32C of the seat's block of each stripe, even an empty one, u32 LE
//! original  the table of the copy, unchanged
//! code      k u8 | seat u8
//! trailer   that of a copy, with version 0x02; the length is the blob's, and the CRC-32C covers the whole footer
//! ```
//! The CRC of a block covers `blob id u128 LE | k u8 | seat u8 | stripe number u64 LE | bytes`. [`code`] says what a
//! seat's block is, and [`stripes`](mod@stripes) cuts an upload into such blocks.

pub mod code;
pub mod stripes;
#[cfg(test)]
mod tests;

use holdfast_wire::erasure::{CodeWidth, FragmentKind, Seat};
use holdfast_wire::id::BlobId;

use super::error::Damage;
use super::format::{self, BLOCK, BlobTrailer, Footer, SUM, TRAILER};
use super::sum::{self, BlockSum};

/// The version in a fragment's trailer.
const VERSION: u8 = 2;
/// The size of code and trailer, which together determine the size of everything else.
const ENDING: usize = 2 + TRAILER;

/// The number of stripes in a blob of `len` bytes.
pub fn stripes(len: u64, k: CodeWidth) -> u64 {
    len.div_ceil(full_stripe(k))
}

/// How many bytes of a blob of `len` bytes are in a stripe; 0 beyond the last one.
pub fn stripe_len(len: u64, k: CodeWidth, stripe: u64) -> usize {
    len.saturating_sub(stripe.saturating_mul(full_stripe(k))).min(full_stripe(k)) as usize
}

/// The length of a seat's block of a stripe. In the last stripe it is 0 for data seats beyond the blob's end.
pub fn block_len(len: u64, kind: FragmentKind, stripe: u64) -> usize {
    code::share_len(kind, stripe_len(len, kind.k, stripe))
}

/// The combined length of a seat's blocks.
pub fn blocks_len(len: u64, kind: FragmentKind) -> u64 {
    let full = len / full_stripe(kind.k);
    full * BLOCK as u64 + block_len(len, kind, full) as u64
}

/// The size of a fragment's footer.
pub fn footer_len(len: u64, k: CodeWidth) -> u64 {
    (stripes(len, k) + format::blocks(len)) * SUM as u64 + ENDING as u64
}

fn full_stripe(k: CodeWidth) -> u64 {
    u64::from(k.0.max(1)) * BLOCK as u64
}

/// The checksum of a seat's block of a stripe.
pub fn block_sum(id: BlobId, kind: FragmentKind, stripe: u64, bytes: &[u8]) -> u32 {
    seeded(id, kind, stripe).of(bytes)
}

/// The checksum of a data seat's block of a stripe, derived from `original`, the table of the copy. `None` for parity,
/// for an empty block, and if the table does not reach that far.
pub fn derived_block_sum(blob: &BlobTrailer, kind: FragmentKind, stripe: u64, original: &[u8]) -> Option<u32> {
    let number = stripe.checked_mul(kind.k.0.into())?.checked_add(code::data_column(kind)? as u64)?;
    let len = Some(block_len(blob.len, kind, stripe)).filter(|len| *len > 0)?;
    let sum = format::sum_in(original, number)?;
    Some(seeded(blob.id, kind, stripe).derived(len, &format::seeded(blob.id, number), sum))
}

fn seeded(id: BlobId, kind: FragmentKind, stripe: u64) -> BlockSum {
    let mut seed = [0; 26];
    seed[..16].copy_from_slice(&id.0.to_le_bytes());
    seed[16..18].copy_from_slice(&[kind.k.0, kind.seat.0]);
    seed[18..].copy_from_slice(&stripe.to_le_bytes());
    BlockSum::seeded(&seed)
}

/// Computes a fragment's footer incrementally from the seat's blocks, followed by the table of the copy.
pub struct FragmentFooterBuilder {
    trailer: BlobTrailer,
    kind: FragmentKind,
    block: BlockSum,
    /// The number of bytes processed, of blocks and beyond.
    taken: u64,
    table: Vec<u8>,
    original: Vec<u8>,
}

impl FragmentFooterBuilder {
    pub fn new(trailer: BlobTrailer, kind: FragmentKind) -> Self {
        Self { trailer, kind, block: seeded(trailer.id, kind, 0), taken: 0, table: Vec::new(), original: Vec::new() }
    }

    /// Processes the next bytes, and returns those that belong to the blocks.
    pub fn update<'a>(&mut self, bytes: &'a [u8]) -> &'a [u8] {
        let left = blocks_len(self.trailer.len, self.kind).saturating_sub(self.taken);
        let (blocks, original) = bytes.split_at(left.min(bytes.len() as u64) as usize);
        let mut rest = blocks;
        while !rest.is_empty() {
            let room = BLOCK - (self.taken % BLOCK as u64) as usize;
            let (piece, after) = rest.split_at(rest.len().min(room));
            self.block.update(piece);
            self.taken += piece.len() as u64;
            rest = after;
            if piece.len() == room {
                self.close_block();
            }
        }
        self.taken += original.len() as u64;
        if self.taken <= self.expected() {
            self.original.extend_from_slice(original);
        }
        blocks
    }

    /// Finishes the footer; [`Damage::Differs`] if there were too few or too many bytes.
    pub fn footer(mut self) -> Result<FragmentFooter, Damage> {
        if self.taken != self.expected() {
            return Err(Damage::Differs);
        }
        // The last block is short or empty.
        if self.closed() < stripes(self.trailer.len, self.kind.k) {
            self.close_block();
        }
        FragmentFooter::new(self.trailer, self.kind, &self.table, &self.original)
    }

    fn expected(&self) -> u64 {
        blocks_len(self.trailer.len, self.kind).saturating_add(format::blocks(self.trailer.len) * SUM as u64)
    }

    fn closed(&self) -> u64 {
        (self.table.len() / SUM) as u64
    }

    fn close_block(&mut self) {
        self.table.extend_from_slice(&self.block.value().to_le_bytes());
        self.block = seeded(self.trailer.id, self.kind, self.closed());
    }
}

/// A validated footer of a fragment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FragmentFooter {
    trailer: BlobTrailer,
    kind: FragmentKind,
    bytes: Vec<u8>,
}

impl FragmentFooter {
    /// Builds the footer from the checksums of the seat's blocks and those of the copy.
    ///
    /// # Errors
    /// [`Damage::Footer`] if no shard calls for such a fragment, or a table does not fit the blob's length.
    pub fn new(trailer: BlobTrailer, kind: FragmentKind, table: &[u8], original: &[u8]) -> Result<Self, Damage> {
        if original.len() as u64 != format::blocks(trailer.len) * SUM as u64 {
            return Err(Damage::Footer);
        }
        Self::parse(&trailer.append_to([table, original, &[kind.k.0, kind.seat.0]].concat(), VERSION))
    }

    /// Parses exactly what [`bytes`](Self::bytes) returns. The trailer's checksum covers both tables.
    pub fn parse(bytes: &[u8]) -> Result<Self, Damage> {
        let (trailer, kind) = ending(bytes).ok_or(Damage::Footer)?;
        if bytes.len() as u64 != footer_len(trailer.len, kind.k) || !format::is_summed(bytes) {
            return Err(Damage::Footer);
        }
        Ok(Self { trailer, kind, bytes: bytes.to_vec() })
    }

    pub fn trailer(&self) -> &BlobTrailer {
        &self.trailer
    }

    pub fn kind(&self) -> FragmentKind {
        self.kind
    }

    /// The number of stripes.
    pub fn stripes(&self) -> u64 {
        stripes(self.trailer.len, self.kind.k)
    }

    /// The whole footer as stored in the file.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The checksums that the blob's blocks got at the upload: the table of a copy.
    pub fn original(&self) -> &[u8] {
        &self.bytes[self.table().len()..self.bytes.len() - ENDING]
    }

    /// A digest of both tables.
    pub fn digest(&self) -> u64 {
        sum::digest(&self.bytes[..self.bytes.len() - ENDING])
    }

    fn table(&self) -> &[u8] {
        &self.bytes[..self.stripes() as usize * SUM]
    }

    /// Checks the seat's block of one stripe.
    pub fn check(&self, stripe: u64, bytes: &[u8]) -> Result<(), Damage> {
        let valid = bytes.len() == block_len(self.trailer.len, self.kind, stripe)
            && format::sum_in(self.table(), stripe) == Some(block_sum(self.trailer.id, self.kind, stripe, bytes));
        valid.then_some(()).ok_or(Damage::Block(stripe))
    }

    /// Whether a block that passes [`check`](Self::check) also matches its checksum in [`original`](Self::original).
    /// `None` for parity and for an empty block, which have none there.
    pub fn agrees_with_original(&self, stripe: u64) -> Option<bool> {
        let derived = derived_block_sum(&self.trailer, self.kind, stripe, self.original())?;
        Some(format::sum_in(self.table(), stripe) == Some(derived))
    }
}

/// Decodes the code and the trailer at the end of `tail`, without verifying the checksum.
fn ending(tail: &[u8]) -> Option<(BlobTrailer, FragmentKind)> {
    let ending = tail.last_chunk::<ENDING>()?;
    let kind = FragmentKind { k: CodeWidth(ending[0]), seat: Seat(ending[1]) };
    kind.is_valid().then_some((BlobTrailer::at_end_of(ending, VERSION)?, kind))
}

/// The validated footer of a file of either form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoredFooter {
    Copy(Footer),
    Fragment(FragmentFooter),
}

impl StoredFooter {
    /// Reads the footer out of the last bytes of a file of `file_len` bytes.
    ///
    /// Returns `Ok(Err(needed))` if `tail` is too short and the last `needed` bytes are required. That is never more
    /// than the footer of a valid file of this size. The first request is for the footer of a copy, so that a copy is
    /// opened with one read.
    pub fn parse(tail: &[u8], file_len: u64) -> Result<Result<Self, usize>, Damage> {
        let Some((trailer, kind)) = ending(tail) else {
            return match Footer::parse(tail, file_len) {
                // No copy has this size, but a fragment may.
                Err(Damage::CutOff) if tail.len() < ENDING && file_len >= ENDING as u64 => Ok(Err(ENDING)),
                parsed => Ok(parsed?.map(Self::Copy)),
            };
        };
        let needed = footer_len(trailer.len, kind.k);
        if blocks_len(trailer.len, kind).checked_add(needed) != Some(file_len) {
            return Err(Damage::Footer);
        }
        let needed = usize::try_from(needed).map_err(|_| Damage::Footer)?;
        let Some(start) = tail.len().checked_sub(needed) else { return Ok(Err(needed)) };
        FragmentFooter::parse(&tail[start..]).map(|footer| Ok(Self::Fragment(footer)))
    }

    pub fn trailer(&self) -> &BlobTrailer {
        match self {
            Self::Copy(footer) => footer.trailer(),
            Self::Fragment(footer) => footer.trailer(),
        }
    }

    /// The whole footer as stored in the file.
    pub fn bytes(&self) -> &[u8] {
        match self {
            Self::Copy(footer) => footer.bytes(),
            Self::Fragment(footer) => footer.bytes(),
        }
    }

    /// The checksums that the blob's blocks got at the upload.
    pub fn original(&self) -> &[u8] {
        match self {
            Self::Copy(footer) => footer.table(),
            Self::Fragment(footer) => footer.original(),
        }
    }

    /// A digest of all checksums of blocks.
    pub fn digest(&self) -> u64 {
        match self {
            Self::Copy(footer) => footer.digest(),
            Self::Fragment(footer) => footer.digest(),
        }
    }
}
