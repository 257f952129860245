//! The operations that both hashes need from a register.

#![expect(clippy::needless_range_loop, reason = "the loop must unroll")]

use crate::stream::Block;

/// One 32-bit word from each of `N` streams. All operations work on each lane separately.
pub trait Words<const N: usize>: Copy {
    fn from_lanes(lanes: [u32; N]) -> Self;
    fn to_lanes(self) -> [u32; N];
    /// The 16 little-endian words of each lane's block.
    fn transpose(blocks: [&Block; N]) -> [Self; 16];
    /// Wraps around.
    fn add(self, other: Self) -> Self;
    fn and(self, other: Self) -> Self;
    fn or(self, other: Self) -> Self;
    fn xor(self, other: Self) -> Self;
    /// `bits` is from 1 to 31, and a constant after inlining.
    fn rotate_left(self, bits: u32) -> Self;
}

impl Words<1> for u32 {
    #[inline(always)]
    fn from_lanes([word]: [u32; 1]) -> Self {
        word
    }

    #[inline(always)]
    fn to_lanes(self) -> [u32; 1] {
        [self]
    }

    #[inline(always)]
    fn transpose([block]: [&Block; 1]) -> [Self; 16] {
        let mut words = [0; 16];
        for at in 0..16 {
            words[at] = Self::from_le_bytes(block.as_chunks().0[at]);
        }
        words
    }

    #[inline(always)]
    fn add(self, other: Self) -> Self {
        self.wrapping_add(other)
    }

    #[inline(always)]
    fn and(self, other: Self) -> Self {
        self & other
    }

    #[inline(always)]
    fn or(self, other: Self) -> Self {
        self | other
    }

    #[inline(always)]
    fn xor(self, other: Self) -> Self {
        self ^ other
    }

    #[inline(always)]
    fn rotate_left(self, bits: u32) -> Self {
        u32::rotate_left(self, bits)
    }
}
