//! The compression function of FIPS 180-4, section 6.2.2, for one to eight streams in lockstep.
//!
//! The message schedule of a block does not depend on the blocks before it. Its eight lanes are therefore filled with
//! successive blocks if there are too few streams, and only the rounds leave lanes empty:
//!
//! ```text
//! streams   blocks in the schedule     passes of the rounds
//! a         a0 a1 a2 a3 a4 a5 a6 a7    8
//! a b c     a0 b0 c0 a1 b1 c1 -- --    2
//! a … h     a0 b0 c0 d0 e0 f0 g0 h0    1
//! ```
//!
//! Everything here is inlined into a function that enables the instructions of its [`Words`]. It uses plain loops,
//! because a closure would be compiled without those instructions.

#![expect(clippy::needless_range_loop, reason = "the loops index several arrays, and must unroll")]

use super::Sha256;
use crate::kernel::LANES_MAX;
use crate::stream::{BLOCK, Block, Lane};
use crate::words::Words;

const ROUNDS: usize = 64;
/// The block of a lane whose result is discarded.
const UNUSED: Block = [0; BLOCK];

/// The first 32 bits of the fractional parts of the cube roots of the first primes.
#[rustfmt::skip]
pub const ROOTS: [u32; ROUNDS] = [
    0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5,
    0xd807aa98, 0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174,
    0xe49b69c1, 0xefbe4786, 0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da,
    0x983e5152, 0xa831c66d, 0xb00327c8, 0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967,
    0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13, 0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85,
    0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819, 0xd6990624, 0xf40e3585, 0x106aa070,
    0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a, 0x5b9cca4f, 0x682e6ff3,
    0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7, 0xc67178f2,
];

/// The further operations of the message schedule.
pub trait ScheduleWords: Words<LANES_MAX> {
    /// `bits` is from 1 to 31, and a constant after inlining.
    fn shift_right(self, bits: u32) -> Self;
    fn swap_bytes(self) -> Self;
}

/// The further operations of the rounds, for processors that have an instruction for each.
pub trait RoundWords<const N: usize>: Words<N> {
    /// The bits of `set` where `self` has ones, and the others from `clear`.
    #[inline(always)]
    fn choose(self, set: Self, clear: Self) -> Self {
        set.xor(clear).and(self).xor(clear)
    }

    /// `second ^ third` is the previous round's `self ^ second`, so it costs nothing.
    #[inline(always)]
    fn majority(self, second: Self, third: Self) -> Self {
        self.xor(second).and(second.xor(third)).xor(second)
    }
}

impl RoundWords<1> for u32 {}

/// For each round and lane, the sum of the message word and the round's constant. The rounds load a whole register
/// from any lane on, so a spare row follows the last.
#[repr(align(64))]
struct Schedule([[u32; LANES_MAX]; ROUNDS + 1]);

/// Compresses the blocks of 1 to `N` lanes, which must all have the same number of them. The schedule is computed in
/// `S`, and the rounds in `W`.
#[inline(always)]
pub fn compress<S: ScheduleWords, W: RoundWords<N>, const N: usize>(lanes: &mut [Lane<'_, Sha256>]) {
    let width = lanes.len();
    let count = lanes[0].blocks.len();
    assert!(width <= N && lanes.iter().all(|lane| lane.blocks.len() == count));

    let mut state = [W::from_lanes([0; N]); 8];
    for word in 0..8 {
        let mut words = [0; N];
        for at in 0..width {
            words[at] = lanes[at].state[word];
        }
        state[word] = W::from_lanes(words);
    }

    let depth = LANES_MAX / width;
    let mut sources: [&[Block]; LANES_MAX] = [&[]; LANES_MAX];
    for at in 0..width * depth.min(count) {
        sources[at] = &lanes[at % width].blocks[at / width..];
    }

    let mut schedule = Schedule([[0; LANES_MAX]; ROUNDS + 1]);
    for first in (0..count).step_by(depth) {
        let mut blocks = [&UNUSED; LANES_MAX];
        for at in 0..LANES_MAX {
            blocks[at] = sources[at].get(first).unwrap_or(&UNUSED);
        }
        schedule.fill::<S>(blocks);
        for pass in 0..depth.min(count - first) {
            schedule.run_rounds(&mut state, pass * width);
        }
    }

    for word in 0..8 {
        let words = state[word].to_lanes();
        for at in 0..width {
            lanes[at].state[word] = words[at];
        }
    }
}

impl Schedule {
    #[inline(always)]
    fn fill<S: ScheduleWords>(&mut self, blocks: [&Block; LANES_MAX]) {
        let mut words = S::transpose(blocks);
        for at in 0..16 {
            words[at] = words[at].swap_bytes();
            self.set(at, words[at]);
        }

        for quarter in 1..ROUNDS / 16 {
            macro_rules! extend {
                ($($at:literal)*) => {$(
                    words[$at] = next_word::<S, $at>(&words);
                    self.set(16 * quarter + $at, words[$at]);
                )*};
            }
            extend!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15);
        }
    }

    #[inline(always)]
    fn set<S: ScheduleWords>(&mut self, round: usize, word: S) {
        self.0[round] = word.add(S::from_lanes([ROOTS[round]; LANES_MAX])).to_lanes();
    }

    /// Compresses into `state` the blocks that are in the lanes from `first_lane` on.
    #[inline(always)]
    fn run_rounds<W: RoundWords<N>, const N: usize>(&self, state: &mut [W; 8], first_lane: usize) {
        let terms = &self.0.as_flattened()[first_lane..][..ROUNDS * LANES_MAX];
        let mut working = *state;
        for rows in terms.as_chunks::<LANES_MAX>().0.as_chunks::<8>().0 {
            macro_rules! rounds {
                ($($at:literal)*) => {$(
                    let mut term = [0; N];
                    term.copy_from_slice(&rows[$at][..N]);
                    working = round(working, W::from_lanes(term));
                )*};
            }
            rounds!(0 1 2 3 4 5 6 7);
        }

        for word in 0..8 {
            state[word] = state[word].add(working[word]);
        }
    }
}

/// The successor of the last 16 words, of which the oldest is at `AT`.
#[inline(always)]
fn next_word<S: ScheduleWords, const AT: usize>(words: &[S; 16]) -> S {
    let early = words[(AT + 1) % 16];
    let late = words[(AT + 14) % 16];
    let sigma0 = rotate_right(early, 7).xor(rotate_right(early, 18)).xor(early.shift_right(3));
    let sigma1 = rotate_right(late, 17).xor(rotate_right(late, 19)).xor(late.shift_right(10));
    words[AT].add(sigma0).add(words[(AT + 9) % 16]).add(sigma1)
}

#[inline(always)]
fn round<W: RoundWords<N>, const N: usize>([a, b, c, d, e, f, g, h]: [W; 8], term: W) -> [W; 8] {
    let sum0 = rotate_right(a, 2).xor(rotate_right(a, 13)).xor(rotate_right(a, 22));
    let sum1 = rotate_right(e, 6).xor(rotate_right(e, 11)).xor(rotate_right(e, 25));
    let shared = h.add(term).add(e.choose(f, g)).add(sum1);
    [shared.add(a.majority(b, c)).add(sum0), a, b, c, d.add(shared), e, f, g]
}

#[inline(always)]
fn rotate_right<W: Words<N>, const N: usize>(word: W, bits: u32) -> W {
    word.rotate_left(32 - bits)
}
