//! The arithmetic of erasure coding. Pure.
//!
//! A *stripe* is `k` successive blocks of a blob. Seat `s < k` keeps block `s` of each stripe. Any other seat keeps the
//! parity `Σ block[j] / (s xor j)`, bytewise in GF(2⁸) with the polynomial 0x11d. This is a Cauchy code, so any `k`
//! seats rebuild the stripe, and no seat's block depends on the number of seats. In the last stripe, missing bytes
//! count as zeros and are not stored, and parity is as long as block 0.
//!
//! The formula is the format. The library only multiplies, with the vector instructions that it detects at run time.

use bytes::Bytes;
use holdfast_wire::erasure::{CodeWidth, FragmentKind, Seat};
use holdfast_wire::planted::PlantedBug;
use rustfs_erasure_codec::galois_8::{div, mul, mul_slice, mul_slice_xor};

use crate::format::BLOCK;

/// Blocks are combined in strips of this many bytes, so that the partial sums stay in the first-level cache.
const STRIP: usize = 4 << 10;

/// The length of a seat's block in a stripe that has `stripe_len` bytes of the blob.
pub fn share_len(kind: FragmentKind, stripe_len: usize) -> usize {
    let column = data_column(kind).unwrap_or(0);
    stripe_len.saturating_sub(column * BLOCK).min(BLOCK)
}

/// Which block of each stripe a seat keeps; `None` if it keeps parity.
pub fn data_column(kind: FragmentKind) -> Option<usize> {
    (kind.seat.0 < kind.k.0).then_some(usize::from(kind.seat.0))
}

/// Computes a seat's block of a stripe from the stripe's data blocks, of which the last stripe may have fewer than `k`.
pub fn encode(kind: FragmentKind, stripe: &[Bytes]) -> Bytes {
    if let Some(column) = data_column(kind) {
        return stripe.get(column).cloned().unwrap_or_default();
    }
    let len = stripe.first().map_or(0, Bytes::len);
    if PlantedBug::ParityZero.is_planted() {
        return vec![0; len].into();
    }
    let mut parity = combine(&weights(kind), stripe.iter(), len);
    if PlantedBug::PaddingDirty.is_planted() {
        let filled = stripe.get(usize::from(kind.k.0) - 1).map_or(0, Bytes::len);
        parity[filled..].iter_mut().for_each(|byte| *byte ^= 0x5a);
    }
    parity.into()
}

/// Whether the first block of `stripe` can be rebuilt from the `parity` of a parity seat and the other blocks. That
/// block is the longest, so every byte of the parity is tested.
pub fn rebuilds_from(kind: FragmentKind, parity: &Bytes, stripe: &[Bytes]) -> bool {
    let (Some((first, others)), mut weights) = (stripe.split_first(), weights(kind)) else { return false };
    // The formula of the parity, solved for the first block.
    let divisor = std::mem::replace(&mut weights[0], 1);
    weights.iter_mut().for_each(|weight| *weight = div(*weight, divisor));
    let (mut left, mut matches) = (&first[..], parity.len() == first.len());
    for_each_strip(&weights, std::iter::once(parity).chain(others), first.len(), |strip| {
        matches &= left.split_off(..strip.len()) == Some(strip);
    });
    matches
}

/// Rebuilds the data blocks of a stripe that has `stripe_len` bytes of the blob. The last stripe may have fewer than `k`
/// blocks, and none of those returned is empty. Blocks of data seats are passed on without being copied.
///
/// `shares` may be in any order. Those of an invalid seat or the wrong length are ignored, and so are repeated seats. A
/// data seat that has no bytes in this stripe counts without being named. Returns `None` if that leaves fewer than `k`.
pub fn rebuild(k: CodeWidth, stripe_len: usize, shares: &[(Seat, Bytes)]) -> Option<Vec<Bytes>> {
    let (width, blocks) = (usize::from(k.0), stripe_len.div_ceil(BLOCK));
    let kind = |seat| FragmentKind { k, seat };
    let nothing = Bytes::new();
    let given = shares.iter().map(|(seat, block)| (*seat, block));
    let empty = (0..k.0).skip(blocks).map(|seat| (Seat(seat), &nothing));
    let mut usable: Vec<_> = given
        .chain(empty)
        .filter(|(seat, block)| kind(*seat).is_valid() && block.len() == share_len(kind(*seat), stripe_len))
        .collect();
    // Data seats sort first, and need no arithmetic.
    usable.sort_by_key(|(seat, _)| *seat);
    usable.dedup_by_key(|(seat, _)| *seat);
    let chosen = usable.get(..width).filter(|_| blocks <= width)?;
    let inverse = invert(chosen.iter().map(|(seat, _)| weights(kind(*seat))).collect())?;
    let block = |(column, row): (u8, &Vec<u8>)| match chosen.iter().find(|(seat, _)| seat.0 == column) {
        Some((_, block)) => Bytes::clone(block),
        None => combine(row, chosen.iter().map(|(_, block)| *block), share_len(kind(Seat(column)), stripe_len)).into(),
    };
    Some((0..k.0).zip(&inverse).take(blocks).map(block).collect())
}

/// The factor of each data block in a seat's block.
fn weights(kind: FragmentKind) -> Vec<u8> {
    let weight = |column| match data_column(kind) {
        Some(_) => u8::from(column == kind.seat.0),
        None => div(1, kind.seat.0 ^ column),
    };
    (0..kind.k.0).map(weight).collect()
}

/// The first `len` bytes of the weighted sum of `blocks`, each padded with zeros.
fn combine<'a>(weights: &[u8], blocks: impl Iterator<Item = &'a Bytes> + Clone, len: usize) -> Vec<u8> {
    let mut sum = Vec::with_capacity(len);
    for_each_strip(weights, blocks, len, |strip| sum.extend_from_slice(strip));
    sum
}

/// Passes what [`combine`] returns to `take`, strip by strip.
fn for_each_strip<'a>(
    weights: &[u8],
    blocks: impl Iterator<Item = &'a Bytes> + Clone,
    len: usize,
    mut take: impl FnMut(&[u8]),
) {
    let mut scratch = [0; STRIP];
    for start in (0..len).step_by(STRIP) {
        let sum = &mut scratch[..STRIP.min(len - start)];
        for (number, (weight, block)) in weights.iter().zip(blocks.clone()).enumerate() {
            let term = &block[block.len().min(start)..block.len().min(start + sum.len())];
            let (covered, padded) = sum.split_at_mut(term.len());
            if number == 0 {
                mul_slice(*weight, term, covered);
                padded.fill(0);
            } else {
                mul_slice_xor(*weight, term, covered);
            }
        }
        take(sum);
    }
}

/// Inverts a square matrix by Gauss-Jordan elimination; `None` if it is singular.
fn invert(mut rows: Vec<Vec<u8>>) -> Option<Vec<Vec<u8>>> {
    let size = rows.len();
    for (number, row) in rows.iter_mut().enumerate() {
        row.extend((0..size).map(|column| u8::from(column == number)));
    }
    for column in 0..size {
        let found = (column..size).find(|row| rows[*row][column] != 0)?;
        rows.swap(column, found);
        let pivot: Vec<u8> = rows[column].iter().map(|cell| div(*cell, rows[column][column])).collect();
        for row in &mut rows {
            let factor = row[column];
            row.iter_mut().zip(&pivot).for_each(|(cell, above)| *cell ^= mul(factor, *above));
        }
        rows[column] = pivot;
    }
    Some(rows.into_iter().map(|mut row| row.split_off(size)).collect())
}
