//! The checksum of a block: the CRC-32C of a *seed*, which names the block's place, followed by its bytes. Pure.
//!
//! A CRC is linear, so the checksums of the same bytes in two places differ by a value that depends only on the seeds
//! and the length. A block that is both part of a blob and of a fragment therefore needs only one pass.

use holdfast_wire_sum::{Crc, CrcAlgorithm};

/// The polynomial of CRC-32C without its highest term. As in a CRC, the highest bit is the coefficient of x⁰.
const POLYNOMIAL: u32 = 0x82f6_3b78;
/// At index `n`, x to the power of the number of bits in 2ⁿ bytes.
const POWERS: [u32; usize::BITS as usize] = {
    let mut powers = [1 << (31 - 8); _];
    let mut n = 1;
    while n < powers.len() {
        powers[n] = multiply(powers[n - 1], powers[n - 1]);
        n += 1;
    }
    powers
};

/// The checksum of a block that is being computed.
#[derive(Clone)]
pub(super) struct BlockSum(Crc);

impl BlockSum {
    pub fn seeded(seed: &[u8]) -> Self {
        let mut crc = Crc::new(CrcAlgorithm::Crc32Iscsi);
        crc.update(seed);
        Self(crc)
    }

    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    pub fn value(&self) -> u32 {
        self.0.value() as u32
    }

    /// The checksum after `bytes`.
    pub fn of(mut self, bytes: &[u8]) -> u32 {
        self.update(bytes);
        self.value()
    }

    /// The checksum after `len` bytes, given that they take `other` to the checksum `sum`.
    pub fn derived(&self, len: usize, other: &Self, sum: u32) -> u32 {
        let bits = POWERS.iter().enumerate().take_while(|(n, _)| len >> n != 0).filter(|(n, _)| (len >> n) & 1 == 1);
        sum ^ bits.fold(self.value() ^ other.value(), |difference, (_, power)| multiply(difference, *power))
    }
}

/// Multiplies two polynomials modulo that of the CRC.
const fn multiply(mut one: u32, mut other: u32) -> u32 {
    let mut product = 0;
    while one != 0 {
        product ^= other * (one >> 31);
        other = (other >> 1) ^ (POLYNOMIAL * (other & 1));
        one <<= 1;
    }
    product
}

/// A digest of a file's tables of checksums, and thereby of its blocks, their order and their places.
pub(super) fn digest(tables: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(tables)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::fixtures::bytes;
    use crate::format::BLOCK;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn a_derived_checksum_equals_a_computed_one(
            seeds in [vec(any::<u8>(), 0..30), vec(any::<u8>(), 0..30)],
            len in prop_oneof![Just(0), Just(BLOCK), 0..BLOCK],
        ) {
            let (block, [one, other]) = (bytes(len, 1), seeds.map(|seed| BlockSum::seeded(&seed)));
            prop_assert_eq!(one.derived(len, &other, other.clone().of(&block)), one.of(&block));
        }
    }
}
