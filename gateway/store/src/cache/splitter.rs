//! Splits a streamed body into blocks. Pure.

use bytes::{Bytes, BytesMut};

use super::body::{Block, CacheableBody};

/// A body that is being streamed, possibly starting in the middle.
pub struct BlockSplitter {
    body: CacheableBody,
    /// The offset of the next byte.
    at: u64,
    /// The bytes so far of the current block, if it is wanted and was seen from its start.
    block: Option<BytesMut>,
}

impl BlockSplitter {
    /// Starts at byte `first` of `body`.
    pub fn new(body: CacheableBody, first: u64) -> Self {
        Self { body, at: first, block: None }
    }

    /// Consumes the next bytes and passes every complete block to `done`. `wanted` selects the blocks that are worth
    /// buffering.
    pub fn take(&mut self, mut bytes: &[u8], wanted: impl Fn(Block) -> bool, mut done: impl FnMut(Block, Bytes)) {
        while !bytes.is_empty() && self.at < self.body.len {
            let block = self.body.block_at(self.at);
            let range = block.range();
            if self.at == range.start && wanted(block) {
                self.block = Some(BytesMut::with_capacity((range.end - range.start) as usize));
            }
            let (part, rest) = bytes.split_at(bytes.len().min((range.end - self.at) as usize));
            if let Some(block) = &mut self.block {
                block.extend_from_slice(part);
            }
            (self.at, bytes) = (self.at + part.len() as u64, rest);
            if self.at == range.end
                && let Some(whole) = self.block.take()
            {
                done(block, whole.freeze());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::cache::body::{BLOCK, tests::body};

    proptest! {
        #![proptest_config(ProptestConfig { cases: 32, failure_persistence: None, ..ProptestConfig::default() })]
        #[test]
        fn blocks_are_what_came_however_it_was_cut(
            len in 1u64..3 * BLOCK,
            first in 0.0f64..1.0,
            last in 0.0f64..1.0,
            cut in 1usize..700_000,
        ) {
            let all: Vec<u8> = (0..len).map(|at| (at / 13 % 251) as u8).collect();
            let first = (len as f64 * first) as u64;
            let last = first + ((len - first) as f64 * last) as u64;
            let (mut cutter, mut blocks) = (BlockSplitter::new(body("a", len), first), Vec::new());
            for bytes in all[first as usize..last as usize].chunks(cut) {
                cutter.take(bytes, |block| block.number != 1, |block, bytes| blocks.push((block, bytes)));
            }
            for (block, bytes) in &blocks {
                let range = block.range();
                prop_assert_eq!(&bytes[..], &all[range.start as usize..range.end as usize]);
            }
            let whole = |number: &u64| {
                let range = Block { body: body("a", len), number: *number }.range();
                *number != 1 && range.start < range.end && range.start >= first && range.end <= last
            };
            let numbers: Vec<_> = blocks.iter().map(|(block, _)| block.number).collect();
            prop_assert_eq!(numbers, (0..3).filter(whole).collect::<Vec<_>>());
        }
    }
}
