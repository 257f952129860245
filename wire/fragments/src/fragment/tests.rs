//! The arithmetic and the footers of fragments, without files.

use bytes::Bytes;
use holdfast_wire::erasure::{CodeWidth, FragmentKind, Seat};
use holdfast_wire::id::BlobId;
use proptest::prelude::*;

use super::{FragmentFooter, StoredFooter, code};
use crate::encode::{EncoderInput, EncoderPlan, FileEncoder};
use crate::fixtures::{GROUP, bytes, kind};
use crate::format::{BLOCK, FooterBuilder, TRAILER};
use crate::{BlobForm, Damage, fragment};

const ID: BlobId = BlobId(0x0123_4567_89ab_cdef_0011_2233_4455_6677);

/// The FNV-1a hashes of the fragment files of one blob, for `k` = 2, 3, 4 and each seat. A separate implementation
/// computed them from the description of the format.
const GOLDEN: [[u64; 7]; 3] = [
    [
        0x2884_6182_5abb_6f26,
        0x23df_ee7a_d621_ca8f,
        0xf565_c538_07dd_a72c,
        0x1b3a_c5fd_5e86_88ae,
        0xe083_25fe_7910_a059,
        0x08a1_040a_d7de_820a,
        0xa713_f92e_6c49_80a8,
    ],
    [
        0xd892_3333_db9e_79ce,
        0xba0a_d741_32e1_7b5b,
        0xb91a_b5cc_c2cb_dac0,
        0x0223_d7cc_9cc8_0722,
        0x0045_78cf_cf59_0baa,
        0x818d_bf80_0d25_29d2,
        0x0df2_170b_531a_34fb,
    ],
    [
        0x57c9_ab70_ec58_2310,
        0x3671_1dfe_35af_eefc,
        0x5af8_1c76_37b9_c116,
        0x96bc_5b70_6ea9_d27f,
        0xe630_f599_987f_9d0b,
        0x8900_d5b4_4bca_dda0,
        0x761a_a7b6_c213_5daa,
    ],
];

fn blocks_of(data: &Bytes) -> Vec<Bytes> {
    data.chunks(BLOCK).map(|block| data.slice_ref(block)).collect()
}

fn file_of(data: &Bytes, kind: FragmentKind) -> Vec<u8> {
    let mut sums = FooterBuilder::new(ID);
    sums.update(data);
    let copy = sums.footer(GROUP, 1234);
    let plan = EncoderPlan { trailer: *copy.trailer(), form: BlobForm::Fragment(kind), input: EncoderInput::Whole };
    let (mut encoder, mut file) = (FileEncoder::new(plan, copy.table().to_vec()).unwrap(), Vec::new());
    for stripe in blocks_of(data).chunks(usize::from(kind.k.0)) {
        file.extend_from_slice(&encoder.encode(stripe).unwrap());
    }
    [file, encoder.footer().unwrap()].concat()
}

/// Parses a file's footer as the reader does, and counts the reads.
fn parsed(file: &[u8]) -> Result<(StoredFooter, usize), Damage> {
    let (mut tail, mut reads) = (0, 0);
    loop {
        match StoredFooter::parse(&file[file.len() - tail..], file.len() as u64)? {
            Ok(footer) => return Ok((footer, reads)),
            Err(needed) => {
                assert!(needed > tail && needed <= file.len(), "it needs {needed} after {tail} of {}", file.len());
                (tail, reads) = (needed, reads + 1);
            }
        }
    }
}

/// Multiplies polynomials modulo 0x11d, bit by bit.
fn product(a: u8, b: u8) -> u8 {
    let wide = (0..8).filter(|bit| (b >> bit) & 1 == 1).fold(0u16, |sum, bit| sum ^ (u16::from(a) << bit));
    (8..15).rev().fold(wide, |rest, bit| if (rest >> bit) & 1 == 1 { rest ^ (0x11d << (bit - 8)) } else { rest }) as u8
}

#[test]
fn parity_is_the_sum_of_each_block_divided_by_seat_xor_column() {
    let quotient = |a: u8, b: u8| product(a, (1..=255).find(|inverse| product(*inverse, b) == 1).unwrap());
    for k in 2..=4 {
        // Short blocks suffice, if they are long enough for vector instructions and leave a remainder.
        let stripe: Vec<_> = (0..k).map(|j| bytes(if j + 1 == k { 70 } else { 165 }, u64::from(j) << 40)).collect();
        for seat in k..7 {
            let term = |j: u8, at: usize| quotient(stripe[usize::from(j)].get(at).copied().unwrap_or(0), seat ^ j);
            let expected: Vec<u8> = (0..165).map(|at| (0..k).fold(0, |sum, j| sum ^ term(j, at))).collect();
            assert_eq!(code::encode(kind(k, seat), &stripe), expected, "k = {k}, seat {seat}");
        }
    }
}

#[test]
fn any_k_of_seven_seats_rebuild_a_stripe_and_fewer_do_not() {
    let all = bytes(4 * BLOCK, 3);
    for k in 2..=4u8 {
        let borders = (1..=usize::from(k)).flat_map(|blocks| [blocks * BLOCK - 1, blocks * BLOCK, blocks * BLOCK + 1]);
        for len in borders.chain([1]).filter(|len| *len <= usize::from(k) * BLOCK) {
            let stripe = blocks_of(&all.slice(..len));
            let shares: Vec<_> = (0..7).map(|seat| (Seat(seat), code::encode(kind(k, seat), &stripe))).collect();
            for seats in (0..1u8 << 7).filter(|seats| seats.count_ones() == u32::from(k)) {
                let mut some: Vec<_> =
                    shares.iter().rev().filter(|(seat, _)| (seats >> seat.0) & 1 == 1).cloned().collect();
                let rebuilt = code::rebuild(CodeWidth(k), len, &some);
                assert!(rebuilt.as_ref() == Some(&stripe), "k = {k}, {len} bytes, seats {seats:07b}");
                if stripe.len() == usize::from(k) {
                    some[0] = some[1].clone();
                    assert!(code::rebuild(CodeWidth(k), len, &some).is_none(), "one seat counted twice");
                }
            }
        }
    }
}

#[test]
fn a_block_of_the_wrong_length_or_seat_does_not_count() {
    let stripe = blocks_of(&bytes(BLOCK + 9, 1));
    let parity = code::encode(kind(2, 2), &stripe);
    for wrong in [(Seat(2), parity.slice(1..)), (Seat(7), parity)] {
        assert!(code::rebuild(CodeWidth(2), BLOCK + 9, &[(Seat(0), stripe[0].clone()), wrong]).is_none());
    }
}

#[test]
fn the_test_of_a_parity_block_covers_its_padding() {
    let stripe = blocks_of(&bytes(BLOCK + 9, 1));
    let parity = code::encode(kind(3, 5), &stripe);
    assert!(code::rebuilds_from(kind(3, 5), &parity, &stripe));
    for at in [0, BLOCK - 1] {
        let mut wrong = parity.to_vec();
        wrong[at] ^= 1;
        assert!(!code::rebuilds_from(kind(3, 5), &wrong.into(), &stripe), "byte {at}");
    }
}

#[test]
fn known_fragments_stay_as_they_are() {
    let data = bytes(5 * BLOCK + 1000, 1);
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    for (k, hashes) in (2..).zip(GOLDEN) {
        for (seat, known) in (0..).zip(hashes) {
            let hash = file_of(&data, kind(k, seat)).iter().fold(0xcbf2_9ce4_8422_2325, step);
            assert_eq!(hash, known, "the format on disk changed for k = {k}, seat {seat}");
        }
    }
}

#[test]
fn a_footer_is_found_at_every_length_and_a_copys_in_one_read() {
    let all = bytes(4 * BLOCK + 1, 1);
    // The fragments of the blobs just below one block have sizes that no copy has.
    for len in [0, 1, BLOCK - 5, BLOCK - 3, BLOCK, BLOCK + 1, 2 * BLOCK, 3 * BLOCK - 1, 4 * BLOCK + 1] {
        let data = all.slice(..len);
        let mut sums = FooterBuilder::new(ID);
        sums.update(&data);
        let copy = sums.footer(GROUP, 1234);
        assert_eq!(parsed(&[&data[..], copy.bytes()].concat()), Ok((StoredFooter::Copy(copy.clone()), 1)));
        for kind in [kind(2, 0), kind(2, 1), kind(3, 2), kind(4, 6)] {
            let file = file_of(&data, kind);
            let Ok((StoredFooter::Fragment(footer), _)) = parsed(&file) else { panic!("{len} bytes, {kind:?}") };
            assert_eq!((footer.kind(), footer.trailer(), footer.original()), (kind, copy.trailer(), copy.table()));
            assert_eq!((file.len() - footer.bytes().len()) as u64, fragment::blocks_len(len as u64, kind));
        }
    }
}

#[test]
fn every_byte_of_a_footer_is_protected() {
    let mut file = file_of(&bytes(2 * BLOCK + 5, 1), kind(2, 3));
    let footer = fragment::footer_len(2 * BLOCK as u64 + 5, CodeWidth(2)) as usize;
    assert_eq!(footer, 2 * 4 + 3 * 4 + 2 + TRAILER);
    for at in file.len() - footer..file.len() {
        file[at] ^= 1;
        assert!(parsed(&file).is_err(), "byte {at}");
        file[at] ^= 1;
    }
    assert!(parsed(&file).is_ok() && parsed(&file[1..]).is_err());
}

proptest! {
    #[test]
    fn a_footer_of_any_code_and_length_needs_no_more_than_its_file(
        code in (0..6u8, 0..9u8),
        len in prop_oneof![any::<u64>(), Just(u64::MAX), 0..999u64],
        file_len in prop_oneof![any::<u64>(), 0..999u64],
    ) {
        let mut tail = file_of(&Bytes::new(), kind(2, 0));
        tail[..2].copy_from_slice(&[code.0, code.1]);
        tail[34..42].copy_from_slice(&len.to_le_bytes());
        let _ = FragmentFooter::parse(&tail);
        if let Ok(Err(needed)) = StoredFooter::parse(&tail, file_len) {
            prop_assert!(needed as u64 <= file_len);
        }
    }
}
