//! Cuts a body into the blocks of each seat as it arrives. Pure.
//!
//! A data block is a slice of the client's chunk, and is copied only if it spans chunks. At most one stripe is held.

use bytes::{Bytes, BytesMut};
use holdfast_wire::erasure::{CodeWidth, FragmentKind, Seat};

use crate::blob::encode::tested_block;
use crate::blob::error::BlobError;
use crate::blob::format::{self, BLOCK, BlobTrailer, SUM};

/// Makes what the writer of each fragment takes: the seat's blocks, followed by the table of the copy.
pub(in crate::blob) struct StripeCutter {
    trailer: BlobTrailer,
    k: CodeWidth,
    /// For each seat, the bytes that have not been taken yet.
    shares: Vec<(Seat, Vec<Bytes>)>,
    /// The start of a block that spans chunks.
    partial: BytesMut,
    /// The complete blocks of the current stripe.
    stripe: Vec<Bytes>,
    /// The checksums of all complete blocks.
    original: Vec<u8>,
}

impl StripeCutter {
    pub fn new(trailer: BlobTrailer, k: CodeWidth, seats: &[Seat]) -> Self {
        let shares = seats.iter().map(|seat| (*seat, Vec::new())).collect();
        Self { trailer, k, shares, partial: BytesMut::new(), stripe: Vec::new(), original: Vec::new() }
    }

    pub fn push(&mut self, mut chunk: Bytes) -> Result<(), BlobError> {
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

    /// Encodes the last stripe and appends the table.
    pub fn end(&mut self) -> Result<(), BlobError> {
        if !self.partial.is_empty() {
            self.close_partial()?;
        }
        if !self.stripe.is_empty() {
            self.close_stripe()?;
        }
        let original = Bytes::from(std::mem::take(&mut self.original));
        self.shares.iter_mut().for_each(|(_, share)| share.push(original.clone()));
        Ok(())
    }

    /// Passes each seat's position and new bytes to `take`, if there are any.
    pub fn drain(&mut self, mut take: impl FnMut(usize, &[Bytes])) {
        for (position, (_, share)) in self.shares.iter_mut().enumerate() {
            if !share.is_empty() {
                take(position, share);
                share.clear();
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
        for (seat, share) in &mut self.shares {
            share.push(tested_block(&self.trailer, FragmentKind { k: self.k, seat: *seat }, &self.stripe)?);
        }
        self.stripe.clear();
        Ok(())
    }
}
