//! One stream: its state between pieces, the division of pieces into blocks, and the final padding.

use std::fmt::Debug;

/// The length of a block in bytes.
pub const BLOCK: usize = 64;

pub type Block = [u8; BLOCK];

/// A hash function that is padded like MD5.
pub trait Algorithm: Copy + Debug {
    type State: Copy + Debug;
    type Digest: PartialEq + Debug;

    const INITIAL: Self::State;

    /// Compresses with a library's code for one stream, which runs on every processor.
    fn compress_alone(state: &mut Self::State, blocks: &[Block]);
    /// The end of the padding: the length of the stream in bits.
    fn encode_len(bits: u64) -> [u8; 8];
    fn encode_digest(state: Self::State) -> Self::Digest;
}

/// The state of one stream, and its next blocks.
pub struct Lane<'a, A: Algorithm> {
    pub state: &'a mut A::State,
    pub blocks: &'a [Block],
}

/// The hash of a stream so far. It can be advanced alone and by any kernel, in any order.
#[derive(Clone, Debug)]
pub struct Stream<A: Algorithm> {
    state: A::State,
    /// The length of the stream in bytes. The last `len % BLOCK` of them are in `partial`, and not yet in `state`.
    len: u64,
    partial: Block,
}

impl<A: Algorithm> Default for Stream<A> {
    fn default() -> Self {
        Self { state: A::INITIAL, len: 0, partial: [0; BLOCK] }
    }
}

impl<A: Algorithm> Stream<A> {
    /// Appends `bytes` without a kernel.
    pub fn update(&mut self, bytes: &[u8]) {
        let blocks = self.accept(bytes);
        A::compress_alone(&mut self.state, blocks);
    }

    /// Returns the digest.
    pub fn finish(mut self) -> A::Digest {
        let bits = A::encode_len(self.len.wrapping_mul(8));
        self.update(&[0x80]);
        let zeros = (2 * BLOCK - bits.len() - self.partial_len()) % BLOCK;
        self.update(&[0; BLOCK][..zeros]);
        self.update(&bits);
        A::encode_digest(self.state)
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
                A::compress_alone(&mut self.state, &[self.partial]);
            }
            bytes = rest;
        }
        let (blocks, tail) = bytes.as_chunks();
        self.partial[..tail.len()].copy_from_slice(tail);
        blocks
    }
}

/// A stream, and the pieces to append to it.
pub struct Input<'a, A: Algorithm> {
    stream: &'a mut Stream<A>,
    /// The blocks of the current piece that are not yet compressed.
    blocks: &'a [Block],
    pieces: &'a [&'a [u8]],
}

impl<'a, A: Algorithm> Input<'a, A> {
    /// The pieces may have any length and alignment.
    pub fn new(stream: &'a mut Stream<A>, pieces: &'a [&'a [u8]]) -> Self {
        Self { stream, blocks: &[], pieces }
    }

    /// The number of contiguous blocks that come next, or `None` when all pieces have been appended.
    pub fn next_run(&mut self) -> Option<usize> {
        while self.blocks.is_empty() {
            self.blocks = self.stream.accept(self.pieces.split_off_first()?);
        }
        Some(self.blocks.len())
    }

    /// Hands out the next `count` blocks of the current run, which the caller must compress.
    pub fn take(&mut self, count: usize) -> Lane<'_, A> {
        let (blocks, rest) = self.blocks.split_at(count);
        self.blocks = rest;
        Lane { state: &mut self.stream.state, blocks }
    }
}
