//! Every kernel that this processor supports is compared with the `md-5` crate.

use md5::Digest;
use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, any};
use proptest::{prop_assert_eq, proptest};

use crate::{Input, Kernel, LANES_MAX, Md5};

fn expected(bytes: &[u8]) -> [u8; 16] {
    md5::Md5::digest(bytes).into()
}

fn noise(seed: u64, len: usize) -> Vec<u8> {
    let next = |state: &u64| Some(state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1));
    std::iter::successors(Some(seed), next).skip(2).map(|state| (state >> 56) as u8).take(len).collect()
}

fn update(kernel: Kernel, streams: &mut [Md5], pieces: &[Vec<&[u8]>]) {
    kernel.update(streams.iter_mut().zip(pieces).map(|(md5, pieces)| Input::new(md5, pieces)).collect());
}

#[test]
fn a_lone_stream_is_padded_correctly_at_every_length_and_split() {
    let bytes = noise(1, 200);
    for len in 0..=bytes.len() {
        for split in 0..=len {
            let mut md5 = Md5::default();
            md5.update(&bytes[..split]);
            md5.update(&bytes[split..len]);
            assert_eq!(md5.finish(), expected(&bytes[..len]), "{len} bytes, split at {split}");
        }
    }
}

#[test]
fn every_number_of_streams_is_correct_at_every_alignment() {
    let bytes = noise(2, 8192);
    for kernel in Kernel::supported() {
        println!("testing {}", kernel.name());
        for count in 0..=2 * LANES_MAX + 1 {
            for offset in 0..64 {
                let pieces: Vec<_> = (0..count).map(|lane| vec![&bytes[offset + 131 * lane..][..300]]).collect();
                let mut streams = vec![Md5::default(); count];
                update(kernel, &mut streams, &pieces);
                for (md5, pieces) in streams.into_iter().zip(pieces) {
                    assert_eq!(md5.finish(), expected(pieces[0]), "{}, {count} streams at {offset}", kernel.name());
                }
            }
        }
    }
}

#[test]
fn the_fastest_kernel_passes_its_self_test() {
    assert_eq!(Kernel::detect().name(), Kernel::supported()[0].name());
}

#[test]
fn a_kernel_that_fails_its_self_test_is_not_used() {
    let wrong_at_one_width = Kernel::new("wrong", 2, |lanes| {
        let width = lanes.len();
        for lane in lanes {
            crate::stream::compress_alone(lane.state, lane.blocks);
            lane.state[3] ^= u32::from(width == 5);
        }
    });
    assert_eq!(Kernel::first_correct(vec![wrong_at_one_width]).name(), "scalar");
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    /// Each stream gets pieces of its own lengths in three calls, and a piece alone after each.
    #[test]
    fn unequal_streams_are_correct_however_they_are_cut(
        seed in any::<u64>(),
        plans in vec(vec((vec(0..700_usize, 0..4), 0..100_usize), 3), 1..=LANES_MAX + 4),
    ) {
        let bodies: Vec<_> = (0..plans.len()).map(|lane| noise(seed ^ lane as u64, 3 * (3 * 700 + 100))).collect();
        for kernel in Kernel::supported() {
            let mut streams = vec![Md5::default(); plans.len()];
            let mut ends = vec![0; plans.len()];
            let mut cut = |lane: usize, len: usize| {
                ends[lane] += len;
                &bodies[lane][ends[lane] - len..ends[lane]]
            };
            for call in 0..3 {
                let lens = plans.iter().map(|plan| &plan[call].0).enumerate();
                let pieces: Vec<_> = lens.map(|(lane, lens)| lens.iter().map(|len| cut(lane, *len)).collect()).collect();
                update(kernel, &mut streams, &pieces);
                for (lane, (md5, plan)) in streams.iter_mut().zip(&plans).enumerate() {
                    md5.update(cut(lane, plan[call].1));
                }
            }
            for ((md5, body), end) in streams.into_iter().zip(&bodies).zip(ends) {
                prop_assert_eq!(md5.finish(), expected(&body[..end]), "{}", kernel.name());
            }
        }
    }
}
