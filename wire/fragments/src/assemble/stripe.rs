//! Collects the blocks of one stripe, and checks them against the checksums of the upload. Pure.

use std::ops::Range;

use bytes::Bytes;
use holdfast_wire::erasure::{CodeWidth, FragmentKind, Seat};

use super::choice::StripeNeed;
use super::outline::BlobOutline;
use crate::fragment::{self, code};

/// The blocks of a stripe that have arrived. Those of data seats have been checked, which parity cannot be.
pub(super) struct StripeShares<'a> {
    outline: &'a BlobOutline,
    k: CodeWidth,
    pub number: u64,
    /// The data seats whose blocks are to be returned.
    wanted: Range<u8>,
    shares: Vec<(Seat, Bytes)>,
}

impl<'a> StripeShares<'a> {
    /// Starts with the stripe of the first of `blocks`, which are those of the blob that remain to be read.
    pub fn new(outline: &'a BlobOutline, k: CodeWidth, blocks: &Range<u64>) -> Self {
        let width = u64::from(k.0);
        let number = blocks.start / width;
        let wanted = (blocks.start % width) as u8..(blocks.end - number * width).min(width) as u8;
        let beyond_the_end = (0..k.0).filter(|seat| outline.block_len(number * width + u64::from(*seat)) == 0);
        Self { outline, k, number, wanted, shares: beyond_the_end.map(|seat| (Seat(seat), Bytes::new())).collect() }
    }

    /// Adds a seat's block, unless it is invalid. Returns whether it is valid. `is_checked` means that the block is
    /// already known to match its checksum in the outline.
    pub fn add(&mut self, seat: Seat, block: Bytes, is_checked: bool) -> bool {
        let kind = FragmentKind { k: self.k, seat };
        let needs_check = !is_checked && seat.0 < self.k.0 && !block.is_empty();
        let valid = block.len() == fragment::block_len(self.outline.len, kind, self.number)
            && (!needs_check || self.outline.matches(self.block_number(seat), &block));
        if valid && self.share(seat).is_none() {
            self.shares.push((seat, block));
        }
        valid
    }

    /// What is needed while [`blocks`](Self::blocks) returns `None`.
    pub fn need(&self) -> StripeNeed {
        StripeNeed {
            k: self.k,
            missing: self.missing().collect(),
            present: self.shares.iter().map(|(seat, _)| *seat).collect(),
        }
    }

    /// The number in the blob of the first wanted block that has not arrived.
    pub fn first_missing(&self) -> u64 {
        self.block_number(self.missing().next().unwrap_or(Seat(self.wanted.start)))
    }

    /// The wanted blocks, checked, once they have all arrived or can be rebuilt.
    pub fn blocks(&self) -> Option<Vec<Bytes>> {
        if self.missing().next().is_none() {
            return self.wanted.clone().map(|seat| self.share(Seat(seat)).cloned()).collect();
        }
        if self.shares.len() < usize::from(self.k.0) {
            return None;
        }
        // Wrong parity shows only in the result, so each combination is tried. Normally there is just one.
        let (data, parity): (Vec<_>, Vec<_>) = self.shares.iter().cloned().partition(|(seat, _)| seat.0 < self.k.0);
        let lacking = usize::from(self.k.0) - data.len();
        (0u32..1 << parity.len()).filter(|picks| picks.count_ones() as usize == lacking).find_map(|picks| {
            let picked = parity.iter().enumerate().filter(|(bit, _)| picks & (1 << bit) != 0).map(|(_, share)| share);
            self.rebuild(&data.iter().chain(picked).cloned().collect::<Vec<_>>())
        })
    }

    fn rebuild(&self, shares: &[(Seat, Bytes)]) -> Option<Vec<Bytes>> {
        let blocks = code::rebuild(self.k, fragment::stripe_len(self.outline.len, self.k, self.number), shares)?;
        let intact = |seat: Seat| self.outline.matches(self.block_number(seat), &blocks[usize::from(seat.0)]);
        self.missing()
            .all(intact)
            .then(|| blocks[usize::from(self.wanted.start)..usize::from(self.wanted.end)].to_vec())
    }

    fn missing(&self) -> impl Iterator<Item = Seat> {
        self.wanted.clone().map(Seat).filter(|seat| self.share(*seat).is_none())
    }

    fn share(&self, seat: Seat) -> Option<&Bytes> {
        self.shares.iter().find(|(other, _)| *other == seat).map(|(_, block)| block)
    }

    fn block_number(&self, seat: Seat) -> u64 {
        self.number * u64::from(self.k.0) + u64::from(seat.0)
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::id::BlobId;

    use super::*;
    use crate::fixtures::bytes;
    use crate::format::{self, BLOCK};

    const K: CodeWidth = CodeWidth(2);

    fn stripe() -> (BlobOutline, [Bytes; 2]) {
        let (id, blocks) = (BlobId(7), [bytes(BLOCK, 1), bytes(100, 2)]);
        let sums = (0..).zip(&blocks).flat_map(|(number, block)| format::block_sum(id, number, block).to_le_bytes());
        (BlobOutline::new(id, BLOCK as u64 + 100, 0, sums.collect()), blocks)
    }

    #[test]
    fn data_blocks_are_checked_and_passed_on_without_a_copy() {
        let (outline, blocks) = stripe();
        let mut shares = StripeShares::new(&outline, K, &(1..2));
        assert!(!shares.add(Seat(1), bytes(100, 3), false));
        assert_eq!(shares.blocks(), None);
        assert!(shares.add(Seat(1), blocks[1].clone(), false));
        assert_eq!(shares.blocks().unwrap()[0].as_ptr(), blocks[1].as_ptr());
    }

    #[test]
    fn wrong_parity_yields_nothing_until_other_parity_arrives() {
        let (outline, blocks) = stripe();
        let mut shares = StripeShares::new(&outline, K, &(0..2));
        assert!(shares.add(Seat(1), blocks[1].clone(), false) && shares.add(Seat(2), vec![0; BLOCK].into(), false));
        assert_eq!(shares.blocks(), None);
        assert!(shares.add(Seat(3), code::encode(FragmentKind { k: K, seat: Seat(3) }, &blocks), false));
        assert_eq!(shares.blocks().unwrap(), blocks);
    }
}
