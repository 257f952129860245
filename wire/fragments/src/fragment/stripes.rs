//! Cuts a body into the blocks of each seat as it arrives. Pure.
//!
//! A data block is a slice of the client's chunk, and is copied only if it spans chunks. At most one stripe is held.

use bytes::{Bytes, BytesMut};
use holdfast_wire::erasure::{CodeWidth, FragmentKind, Seat};
use holdfast_wire::planted::PlantedBug;

use super::{FragmentFooter, code};
use crate::error::{BlobError, Damage};
use crate::format::{self, BLOCK, BlobTrailer, SUM};

/// Makes the blocks and the footer of each seat's fragment.
pub struct StripeCutter {
    trailer: BlobTrailer,
    k: CodeWidth,
    shares: Vec<SeatShare>,
    /// The number of bytes pushed.
    len: u64,
    /// The start of a block that spans chunks.
    partial: BytesMut,
    /// The complete blocks of the current stripe.
    stripe: Vec<Bytes>,
    /// The checksums of all complete blocks.
    original: Vec<u8>,
}

struct SeatShare {
    kind: FragmentKind,
    /// The blocks that have not been taken yet.
    blocks: Vec<Bytes>,
    /// The checksums of all its blocks so far.
    table: Vec<u8>,
}

impl StripeCutter {
    pub fn new(trailer: BlobTrailer, k: CodeWidth, seats: &[Seat]) -> Self {
        let share = |&seat| SeatShare { kind: FragmentKind { k, seat }, blocks: Vec::new(), table: Vec::new() };
        let shares = seats.iter().map(share).collect();
        Self { trailer, k, shares, len: 0, partial: BytesMut::new(), stripe: Vec::new(), original: Vec::new() }
    }

    pub fn push(&mut self, mut chunk: Bytes) -> Result<(), BlobError> {
        self.len += chunk.len() as u64;
        while !chunk.is_empty() {
            let room = BLOCK - self.partial.len();
            let piece = chunk.split_to(chunk.len().min(room));
            if piece.len() == BLOCK {
                self.add_block(piece)?;
                continue;
            }
            self.partial.reserve(room);
            self.partial.extend_from_slice(&piece);
            if piece.len() == room {
                self.close_partial()?;
            }
        }
        Ok(())
    }

    /// Encodes the last stripe, and returns the footer of each seat.
    ///
    /// # Errors
    /// [`Damage::Differs`] if the body does not have the length in the trailer.
    pub fn end(&mut self) -> Result<Vec<FragmentFooter>, BlobError> {
        let BlobTrailer { group, id, len, .. } = self.trailer;
        let corrupt = |damage| BlobError::Corrupt { group, id, damage };
        if self.len != len {
            return Err(corrupt(Damage::Differs));
        }
        if !self.partial.is_empty() {
            self.close_partial()?;
        }
        if !self.stripe.is_empty() {
            self.close_stripe()?;
        }
        let footer = |share: &SeatShare| FragmentFooter::new(self.trailer, share.kind, &share.table, &self.original);
        self.shares.iter().map(footer).collect::<Result<_, _>>().map_err(corrupt)
    }

    /// Passes each seat's position and new blocks to `take`, if there are any.
    pub fn drain(&mut self, mut take: impl FnMut(usize, &[Bytes])) {
        for (position, share) in self.shares.iter_mut().enumerate() {
            if !share.blocks.is_empty() {
                take(position, &share.blocks);
                share.blocks.clear();
            }
        }
    }

    fn close_partial(&mut self) -> Result<(), BlobError> {
        let block = std::mem::take(&mut self.partial).freeze();
        self.add_block(block)
    }

    fn add_block(&mut self, block: Bytes) -> Result<(), BlobError> {
        let number = (self.original.len() / SUM) as u64;
        self.original.extend_from_slice(&format::block_sum(self.trailer.id, number, &block).to_le_bytes());
        self.stripe.push(block);
        if self.stripe.len() == usize::from(self.k.0) { self.close_stripe() } else { Ok(()) }
    }

    fn close_stripe(&mut self) -> Result<(), BlobError> {
        for SeatShare { kind, blocks, table } in &mut self.shares {
            let (stripe, block) = ((table.len() / SUM) as u64, tested_block(&self.trailer, *kind, &self.stripe)?);
            table.extend(share_sum(&self.trailer, *kind, stripe, &block, &self.original).to_le_bytes());
            blocks.push(block);
        }
        self.stripe.clear();
        Ok(())
    }
}

/// A seat's block of a stripe. Parity is returned only if a data block can be rebuilt from it.
pub(crate) fn tested_block(blob: &BlobTrailer, kind: FragmentKind, stripe: &[Bytes]) -> Result<Bytes, BlobError> {
    let block = code::encode(kind, stripe);
    let untested = PlantedBug::ParityZero.is_planted() || PlantedBug::PaddingDirty.is_planted();
    if code::data_column(kind).is_none() && !untested && !code::rebuilds_from(kind, &block, stripe) {
        let reason = "a parity block failed its test, so memory or CPU may be faulty";
        return Err(BlobError::Unencodable { group: blob.group, id: blob.id, reason });
    }
    Ok(block)
}

/// The checksum of a seat's block of a stripe. A data block must match its checksum in `original`, and is not read again.
pub(crate) fn share_sum(blob: &BlobTrailer, kind: FragmentKind, stripe: u64, block: &[u8], original: &[u8]) -> u32 {
    let derived = super::derived_block_sum(blob, kind, stripe, original);
    derived.unwrap_or_else(|| super::block_sum(blob.id, kind, stripe, block))
}
