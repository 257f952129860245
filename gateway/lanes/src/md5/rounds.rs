//! The compression function of RFC 1321, section 3.4, for any number of streams in lockstep.
//!
//! Everything here is inlined into a function that enables the instructions of its [`Words`]. It uses plain loops,
//! because a closure would be compiled without those instructions.

#![expect(clippy::needless_range_loop, reason = "the loops index several arrays, and must unroll")]

use std::hint::black_box;

use super::Md5;
use crate::stream::{BLOCK, Lane};
use crate::words::Words;

/// The integer part of 2³² × |sin(step + 1)|.
#[rustfmt::skip]
const SINES: [u32; 64] = [
    0xd76aa478, 0xe8c7b756, 0x242070db, 0xc1bdceee, 0xf57c0faf, 0x4787c62a, 0xa8304613, 0xfd469501,
    0x698098d8, 0x8b44f7af, 0xffff5bb1, 0x895cd7be, 0x6b901122, 0xfd987193, 0xa679438e, 0x49b40821,
    0xf61e2562, 0xc040b340, 0x265e5a51, 0xe9b6c7aa, 0xd62f105d, 0x02441453, 0xd8a1e681, 0xe7d3fbc8,
    0x21e1cde6, 0xc33707d6, 0xf4d50d87, 0x455a14ed, 0xa9e3e905, 0xfcefa3f8, 0x676f02d9, 0x8d2a4c8a,
    0xfffa3942, 0x8771f681, 0x6d9d6122, 0xfde5380c, 0xa4beea44, 0x4bdecfa9, 0xf6bb4b60, 0xbebfbc70,
    0x289b7ec6, 0xeaa127fa, 0xd4ef3085, 0x04881d05, 0xd9d4d039, 0xe6db99e5, 0x1fa27cf8, 0xc4ac5665,
    0xf4292244, 0x432aff97, 0xab9423a7, 0xfc93a039, 0x655b59c3, 0x8f0ccc92, 0xffeff47d, 0x85845dd1,
    0x6fa87e4f, 0xfe2ce6e0, 0xa3014314, 0x4e0811a1, 0xf7537e82, 0xbd3af235, 0x2ad7d2bb, 0xeb86d391,
];
/// For each round, the rotations that its steps repeat.
const ROTATIONS: [[u32; 4]; 4] = [[7, 12, 17, 22], [5, 9, 14, 20], [4, 11, 16, 23], [6, 10, 15, 21]];
/// For each round, the first word of the block that it reads, and the distance to the next.
const WORD_ORDER: [(usize, usize); 4] = [(0, 1), (1, 5), (5, 3), (0, 7)];

/// Compresses the blocks of 1 to `N × GROUPS` lanes, which must all have the same number of them. The groups do not
/// depend on each other, so the processor works on one while another waits for a result.
#[inline(always)]
pub fn compress<W: Words<N>, const N: usize, const GROUPS: usize>(lanes: &mut [Lane<'_, Md5>]) {
    let count = lanes[0].blocks.len();
    assert!(lanes.len() <= N * GROUPS && lanes.iter().all(|lane| lane.blocks.len() == count));
    // Unused lanes read the blocks of the first, and their results are discarded.
    let mut blocks = [[lanes[0].blocks; N]; GROUPS];
    let mut words = [[[0; N]; 4]; GROUPS];
    for (at, lane) in lanes.iter().enumerate() {
        blocks[at / N][at % N] = lane.blocks;
        for word in 0..4 {
            words[at / N][word][at % N] = lane.state[word];
        }
    }
    let zero = W::from_lanes([0; N]);
    let mut states = [[zero; 4]; GROUPS];
    for group in 0..GROUPS {
        for word in 0..4 {
            states[group][word] = W::from_lanes(words[group][word]);
        }
    }
    for number in 0..count {
        let mut messages = [[zero; 16]; GROUPS];
        for group in 0..GROUPS {
            let mut current = [&[0; BLOCK]; N];
            for lane in 0..N {
                current[lane] = &blocks[group][lane][number];
            }
            messages[group] = W::transpose(current);
        }
        compress_block(&mut states, &messages);
    }
    for group in 0..GROUPS {
        for word in 0..4 {
            words[group][word] = states[group][word].to_lanes();
        }
    }
    for (at, lane) in lanes.iter_mut().enumerate() {
        for word in 0..4 {
            lane.state[word] = words[at / N][word][at % N];
        }
    }
}

#[inline(always)]
fn compress_block<W: Words<N>, const N: usize, const GROUPS: usize>(
    states: &mut [[W; 4]; GROUPS],
    messages: &[[W; 16]; GROUPS],
) {
    let sines = black_box(&SINES);
    let mut working = *states;
    macro_rules! steps {
        ($($number:literal)*) => {$(
            for group in 0..GROUPS {
                working[group] = step::<W, N, $number>(working[group], &messages[group], sines);
            }
        )*};
    }
    steps!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15);
    steps!(16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31);
    steps!(32 33 34 35 36 37 38 39 40 41 42 43 44 45 46 47);
    steps!(48 49 50 51 52 53 54 55 56 57 58 59 60 61 62 63);
    for group in 0..GROUPS {
        for word in 0..4 {
            states[group][word] = states[group][word].add(working[group][word]);
        }
    }
}

/// `b` is the result of the previous step, so the terms are arranged to use it as late as possible.
#[inline(always)]
fn step<W: Words<N>, const N: usize, const STEP: usize>(
    [a, b, c, d]: [W; 4],
    message: &[W; 16],
    sines: &[u32; 64],
) -> [W; 4] {
    let (first, distance) = WORD_ORDER[STEP / 16];
    let early = a.add(message[(first + distance * STEP) % 16]).add(W::from_lanes([sines[STEP]; N]));
    let ones = W::from_lanes([u32::MAX; N]);
    let sum = match STEP / 16 {
        0 => early.add(c.xor(d).and(b).xor(d)),
        // The two halves have no bit in common, so their sum is their union.
        1 => early.add(d.xor(ones).and(c)).add(d.and(b)),
        2 => early.add(c.xor(d).xor(b)),
        _ => early.add(d.xor(ones).or(b).xor(c)),
    };
    [d, sum.rotate_left(ROTATIONS[STEP / 16][STEP % 4]).add(b), b, c]
}
