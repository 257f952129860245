//! SHA-256 with SHA instructions, for two streams at a time.
//!
//! The instruction for two rounds needs the result of the one before, and most processors can start another meanwhile.
//! The 16 registers that these instructions can use have no room for a third stream.

use std::arch::x86_64::{
    __m128i, _mm_add_epi32, _mm_alignr_epi8, _mm_set_epi64x, _mm_sha256msg1_epu32, _mm_sha256msg2_epu32,
    _mm_sha256rnds2_epu32, _mm_shuffle_epi8, _mm_shuffle_epi32,
};
use std::mem::transmute;

use crate::sha256::Sha256;
use crate::sha256::rounds::ROOTS;
use crate::stream::{Algorithm, Block, Lane};

/// The working variables, in the two registers that the instructions expect. The first letter is the highest word.
#[derive(Clone, Copy)]
struct State {
    abef: __m128i,
    cdgh: __m128i,
}

/// The last 16 words of a message schedule.
type Schedule = [__m128i; 4];

/// Compresses lanes that have the same number of blocks.
#[target_feature(enable = "sha,ssse3")]
pub fn compress(lanes: &mut [Lane<'_, Sha256>]) {
    let (pairs, rest) = lanes.as_chunks_mut();
    for [first, second] in pairs {
        let mut states = [State::of(first.state), State::of(second.state)];
        for at in 0..first.blocks.len() {
            compress_blocks(&mut states, [&first.blocks[at], &second.blocks[at]]);
        }

        *first.state = states[0].words();
        *second.state = states[1].words();
    }

    for lane in rest {
        Sha256::compress_alone(lane.state, lane.blocks);
    }
}

#[inline]
#[target_feature(enable = "sha,ssse3")]
fn compress_blocks(states: &mut [State; 2], blocks: [&Block; 2]) {
    let mut working = *states;
    let mut schedules = [first_words(blocks[0]), first_words(blocks[1])];

    macro_rules! four_rounds {
        ($($step:literal)*) => {$(
            let roots = vector(ROOTS.as_chunks().0[$step]);
            for lane in 0..2 {
                if $step >= 4 {
                    schedules[lane][$step % 4] = next_words::<$step>(&schedules[lane]);
                }

                let terms = _mm_add_epi32(schedules[lane][$step % 4], roots);
                let State { abef, cdgh } = &mut working[lane];
                *cdgh = _mm_sha256rnds2_epu32(*cdgh, *abef, terms);
                *abef = _mm_sha256rnds2_epu32(*abef, *cdgh, _mm_shuffle_epi32::<0b1110>(terms));
            }
        )*};
    }
    four_rounds!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15);

    for lane in 0..2 {
        states[lane].abef = _mm_add_epi32(states[lane].abef, working[lane].abef);
        states[lane].cdgh = _mm_add_epi32(states[lane].cdgh, working[lane].cdgh);
    }
}

#[inline]
#[target_feature(enable = "ssse3")]
fn first_words(block: &Block) -> Schedule {
    // SAFETY: both types are 64 bytes, of which every value is valid.
    let mut schedule = unsafe { transmute::<Block, Schedule>(*block) };
    let big_endian = _mm_set_epi64x(0x0c0d_0e0f_0809_0a0b, 0x0405_0607_0001_0203);
    for words in &mut schedule {
        *words = _mm_shuffle_epi8(*words, big_endian);
    }
    schedule
}

/// The next four words of a schedule whose oldest four are at `STEP % 4`.
#[inline]
#[target_feature(enable = "sha,ssse3")]
fn next_words<const STEP: usize>(schedule: &Schedule) -> __m128i {
    let newest = schedule[(STEP + 3) % 4];
    let early = _mm_sha256msg1_epu32(schedule[STEP % 4], schedule[(STEP + 1) % 4]);
    let middle = _mm_alignr_epi8::<4>(newest, schedule[(STEP + 2) % 4]);
    _mm_sha256msg2_epu32(_mm_add_epi32(early, middle), newest)
}

impl State {
    fn of(&[a, b, c, d, e, f, g, h]: &[u32; 8]) -> Self {
        Self { abef: vector([f, e, b, a]), cdgh: vector([h, g, d, c]) }
    }

    fn words(self) -> [u32; 8] {
        // SAFETY: both types are 32 bytes, of which every value is valid.
        let [f, e, b, a, h, g, d, c] = unsafe { transmute::<[__m128i; 2], [u32; 8]>([self.abef, self.cdgh]) };
        [a, b, c, d, e, f, g, h]
    }
}

#[inline(always)]
fn vector(words: [u32; 4]) -> __m128i {
    // SAFETY: both types are 16 bytes, of which every value is valid.
    unsafe { transmute::<[u32; 4], __m128i>(words) }
}
