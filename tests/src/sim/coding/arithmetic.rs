//! The code, computed without the product's tables or library. Pure.
//!
//! A stripe is `k` blocks. Seat `s < k` keeps block `s` of each stripe, and any other seat keeps
//! `Σ block[j] / (s xor j)` in GF(2⁸) with the polynomial 0x11d. Missing bytes count as zeros.

use holdfast_wire::erasure::FragmentKind;

use super::BLOCK;

/// The blocks that a seat keeps of a blob, back to back.
pub fn share(blob: &[u8], kind: FragmentKind) -> Vec<u8> {
    let (k, seat, mut share) = (usize::from(kind.k.0), usize::from(kind.seat.0), Vec::new());
    for stripe in blob.chunks(k * BLOCK) {
        if seat < k {
            share.extend_from_slice(stripe.chunks(BLOCK).nth(seat).unwrap_or_default());
            continue;
        }
        let mut parity = vec![0; stripe.len().min(BLOCK)];
        stripe.chunks(BLOCK).zip(weights(kind)).for_each(|(block, weight)| add(&mut parity, weight, block));
        share.append(&mut parity);
    }
    share
}

/// Solves for a blob of `len` bytes. Returns `None` unless `shares` are exactly `k` different seats of one code.
pub fn decode(len: usize, shares: &[(FragmentKind, &[u8])]) -> Option<Vec<u8>> {
    let k = shares.len();
    if k == 0 || shares.iter().any(|(kind, _)| usize::from(kind.k.0) != k) {
        return None;
    }
    // Each row is one equation: the weights of the columns, followed by their sum in all stripes.
    let (stripes, mut rows) = (len.div_ceil(k * BLOCK), Vec::new());
    for (kind, blocks) in shares {
        let padding = vec![0; (stripes * BLOCK).checked_sub(blocks.len())?];
        rows.push([&weights(*kind)[..], *blocks, &padding[..]].concat());
    }
    for column in 0..k {
        let found = (column..k).find(|row| rows[*row][column] != 0)?;
        rows.swap(column, found);
        let mut pivot = vec![0; rows[column].len()];
        add(&mut pivot, inverse(rows[column][column]), &rows[column]);
        for row in &mut rows {
            let factor = row[column];
            add(row, factor, &pivot);
        }
        rows[column] = pivot;
    }
    let blocks = (0..stripes).flat_map(|stripe| rows.iter().map(move |row| &row[k + stripe * BLOCK..][..BLOCK]));
    let mut blob = blocks.collect::<Vec<_>>().concat();
    blob.truncate(len);
    Some(blob)
}

/// The factor of each block of a stripe in a seat's block.
fn weights(kind: FragmentKind) -> Vec<u8> {
    let (k, seat) = (kind.k.0, kind.seat.0);
    (0..k).map(|column| if seat < k { u8::from(column == seat) } else { inverse(seat ^ column) }).collect()
}

/// Adds `factor` times `bytes` to the start of `sum`.
fn add(sum: &mut [u8], factor: u8, bytes: &[u8]) {
    if factor == 0 {
        return;
    }
    let products: [u8; 256] = std::array::from_fn(|byte| multiply(factor, byte as u8));
    // Iterators are several times slower in unoptimized builds.
    let (mut at, len) = (0, bytes.len());
    while at < len {
        sum[at] ^= products[bytes[at] as usize];
        at += 1;
    }
}

fn multiply(mut left: u8, mut right: u8) -> u8 {
    let mut product = 0;
    while right != 0 {
        product ^= left * (right & 1);
        left = (left << 1) ^ (0x1d * (left >> 7));
        right >>= 1;
    }
    product
}

fn inverse(of: u8) -> u8 {
    (1..=u8::MAX).find(|other| multiply(of, *other) == 1).expect("every element but zero has an inverse")
}

#[cfg(test)]
mod tests {
    use holdfast_wire::erasure::{CodeWidth, Seat};

    use super::*;
    use crate::rng::Rng;

    fn kind(k: u8, seat: u8) -> FragmentKind {
        FragmentKind { k: CodeWidth(k), seat: Seat(seat) }
    }

    #[test]
    fn parity_follows_the_formula_and_is_as_long_as_the_first_block() {
        let blob = [vec![2; BLOCK], vec![3]].concat();
        // 2 / 2 + 3 / 3 is 0, and the second block has no further bytes.
        assert!(share(&blob, kind(2, 2)) == [vec![0], vec![1; BLOCK - 1]].concat());
        assert_eq!(share(&blob, kind(2, 1)), [3]);
        assert_eq!(inverse(2), 0x8e);
    }

    #[test]
    fn only_k_different_seats_decode_a_blob() {
        let blob = Rng::new(1).bytes(4 * BLOCK + 5);
        let decoded = |k, seats: &[u8]| {
            let shares: Vec<_> = seats.iter().map(|seat| (kind(k, *seat), share(&blob, kind(k, *seat)))).collect();
            decode(blob.len(), &shares.iter().map(|(kind, blocks)| (*kind, &blocks[..])).collect::<Vec<_>>())
        };
        assert!(decoded(2, &[1, 2]).as_ref() == Some(&blob));
        assert!(decoded(4, &[5, 1, 4, 3]).as_ref() == Some(&blob));
        assert!(decoded(2, &[2, 2]).is_none(), "the same seat twice");
        assert!(decoded(3, &[0, 1]).is_none(), "too few seats");
    }
}
