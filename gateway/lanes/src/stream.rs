//! One stream: its state between pieces, the division of pieces into blocks, and the final padding.

use crate::rounds::{BLOCK, Block, Lane, State};

/// The MD5 of a stream so far. It can be advanced alone and by a [`Kernel`](crate::Kernel), in any order.
#[derive(Clone, Debug)]
pub struct Md5 {
    state: State,
    /// The length of the stream in bytes. The last `len % BLOCK` of them are in `partial`, and not yet in `state`.
    len: u64,
    partial: Block,
}

impl Default for Md5 {
    fn default() -> Self {
        Self { state: [0x6745_2301, 0xefcd_ab89, 0x98ba_dcfe, 0x1032_5476], len: 0, partial: [0; BLOCK] }
    }
}

impl Md5 {
    /// Appends `bytes` to this stream alone.
    #[inline(never)]
    pub fn update(&mut self, bytes: &[u8]) {
        let blocks = self.accept(bytes);
        compress_alone(&mut self.state, blocks);
    }

    /// Returns the digest.
    #[inline(never)]
    pub fn finish(mut self) -> [u8; 16] {
        let bits = self.len.wrapping_mul(8).to_le_bytes();
        self.update(&[0x80]);
        let zeros = (2 * BLOCK - bits.len() - self.partial_len()) % BLOCK;
        self.update(&[0; BLOCK][..zeros]);
        self.update(&bits);
        let mut digest = [0; 16];
        digest.copy_from_slice(self.state.map(u32::to_le_bytes).as_flattened());
        digest
    }

    fn partial_len(&self) -> usize {
        (self.len % BLOCK as u64) as usize
    }

    /// Takes both ends of `bytes`, and returns the whole blocks between them. The caller must compress those into
    /// `state` before it calls this again.
    fn accept<'a>(&mut self, mut bytes: &'a [u8]) -> &'a [Block] {
        let held = self.partial_len();
        self.len = self.len.wrapping_add(bytes.len() as u64);
        if held > 0 {
            let (head, rest) = bytes.split_at(bytes.len().min(BLOCK - held));
            self.partial[held..held + head.len()].copy_from_slice(head);
            if held + head.len() == BLOCK {
                compress_alone(&mut self.state, &[self.partial]);
            }
            bytes = rest;
        }
        let (blocks, tail) = bytes.as_chunks();
        self.partial[..tail.len()].copy_from_slice(tail);
        blocks
    }
}

/// A stream, and the pieces to append to it.
pub struct Input<'a> {
    md5: &'a mut Md5,
    /// The blocks of the current piece that are not yet compressed.
    blocks: &'a [Block],
    pieces: &'a [&'a [u8]],
}

impl<'a> Input<'a> {
    /// The pieces may have any length and alignment.
    pub fn new(md5: &'a mut Md5, pieces: &'a [&'a [u8]]) -> Self {
        Self { md5, blocks: &[], pieces }
    }

    /// The number of contiguous blocks that come next, or `None` when all pieces have been appended.
    pub(crate) fn next_run(&mut self) -> Option<usize> {
        while self.blocks.is_empty() {
            self.blocks = self.md5.accept(self.pieces.split_off_first()?);
        }
        Some(self.blocks.len())
    }

    /// Hands out the next `count` blocks of the current run, which the caller must compress.
    pub(crate) fn take(&mut self, count: usize) -> Lane<'_> {
        let (blocks, rest) = self.blocks.split_at(count);
        self.blocks = rest;
        Lane { state: &mut self.md5.state, blocks }
    }
}

/// Uses the assembly code of `fast-md5`, which is the fastest for one stream.
#[inline(never)]
pub(crate) fn compress_alone(state: &mut State, blocks: &[Block]) {
    let mut registers = *state;
    for block in blocks {
        fast_md5::transform(&mut registers, block);
    }
    *state = registers;
}
