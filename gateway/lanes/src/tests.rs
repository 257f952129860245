//! Every kernel that this processor supports is compared with the crates `md-5` and `sha2`.

use md5::Digest;
use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, any};
use proptest::proptest;

use crate::kernel::{Kernel, Lockstep};
use crate::md5::Md5;
use crate::sha256::Sha256;
use crate::stream::{BLOCK, Input, Stream};
use crate::{BodyDigests, Hashes, Kernels, LANES_MAX};

/// For each call, the lengths of a stream's pieces in it, and of the piece that follows without a kernel.
type Plan = Vec<(Vec<usize>, usize)>;

const CALLS: usize = 3;

trait Tested: Lockstep {
    fn expected(bytes: &[u8]) -> Self::Digest;
}

impl Tested for Md5 {
    fn expected(bytes: &[u8]) -> [u8; 16] {
        md5::Md5::digest(bytes).into()
    }
}

impl Tested for Sha256 {
    fn expected(bytes: &[u8]) -> [u8; 32] {
        sha2::Sha256::digest(bytes).into()
    }
}

fn noise(seed: u64, len: usize) -> Vec<u8> {
    let next = |state: &u64| Some(state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1));
    std::iter::successors(Some(seed), next).skip(2).map(|state| (state >> 56) as u8).take(len).collect()
}

fn assert_correct<A: Tested>(kernel: Kernel<A>, messages: &[&[u8]]) {
    let pieces: Vec<&[&[u8]]> = messages.chunks(1).collect();
    let expected: Vec<_> = messages.iter().map(|message| A::expected(message)).collect();
    let lens: Vec<_> = messages.iter().map(|message| message.len()).collect();
    assert_eq!(kernel.digests(&pieces), expected, "{}, lengths {lens:?}", kernel.name);
}

#[test]
fn a_lone_stream_is_padded_correctly_at_every_length_and_split() {
    fn check<A: Tested>() {
        let bytes = noise(1, 200);
        for len in 0..=bytes.len() {
            for split in 0..=len {
                let mut stream = Stream::<A>::default();
                stream.update(&bytes[..split]);
                stream.update(&bytes[split..len]);
                assert_eq!(stream.finish(), A::expected(&bytes[..len]), "{len} bytes, split at {split}");
            }
        }
    }
    check::<Md5>();
    check::<Sha256>();
}

#[test]
fn every_number_of_streams_is_correct_at_every_alignment() {
    fn check<A: Tested>() {
        let bytes = noise(2, 8192);
        for kernel in Kernel::<A>::supported() {
            println!("testing {}", kernel.name);
            for count in 0..=2 * LANES_MAX + 1 {
                for offset in 0..64 {
                    let messages: Vec<_> = (0..count).map(|lane| &bytes[offset + 131 * lane..][..300]).collect();
                    assert_correct(kernel, &messages);
                }
            }
        }
    }
    check::<Md5>();
    check::<Sha256>();
}

/// The lengths reach beyond two message schedules of a lone stream.
#[test]
fn every_number_of_lanes_is_correct_at_every_length() {
    fn check<A: Tested>() {
        let bytes = noise(3, 4096);
        for kernel in Kernel::<A>::supported() {
            for count in 1..=LANES_MAX {
                for len in 0..=(2 * LANES_MAX + 2) * BLOCK {
                    let messages: Vec<_> = (0..count).map(|lane| &bytes[131 * lane..][..len]).collect();
                    assert_correct(kernel, &messages);
                }
            }
        }
    }
    check::<Md5>();
    check::<Sha256>();
}

#[test]
fn the_fastest_kernels_pass_their_self_tests() {
    let kernels = Kernels::detect();
    assert_eq!(kernels.md5_name(), Kernel::<Md5>::supported()[0].name);
    assert_eq!(kernels.sha256_name(), Kernel::<Sha256>::supported()[0].name);
}

#[test]
fn a_kernel_that_fails_its_self_test_is_not_used() {
    fn check<A: Lockstep, const WIDTH: usize>() {
        let wrong_at_one_width = Kernel::<A> {
            name: "wrong",
            lanes_min: 1,
            compress: |lanes| {
                A::compress_scalar(lanes);
                if lanes.len() == WIDTH {
                    A::compress_scalar(&mut lanes[WIDTH - 1..]);
                }
            },
        };
        assert_eq!(Kernel::first_correct(vec![wrong_at_one_width]).name, "scalar");
    }
    check::<Md5, 5>();
    check::<Sha256, 1>();
    check::<Sha256, 5>();
    check::<Sha256, LANES_MAX>();
}

#[test]
fn only_the_bodies_that_request_a_sha256_get_one() {
    let is_signed = |number: usize| !number.is_multiple_of(3);
    let bodies: Vec<_> = (0..LANES_MAX + 3).map(|number| noise(number as u64, 1000 + 333 * number)).collect();
    let pieces: Vec<Vec<&[u8]>> = bodies.iter().map(|body| body.chunks(777).collect()).collect();
    let mut hashes: Vec<_> = (0..bodies.len()).map(|number| Hashes::new(is_signed(number))).collect();

    Kernels::detect().update(&mut hashes.iter_mut().zip(pieces.iter().map(Vec::as_slice)).collect::<Vec<_>>());

    for (number, (hashes, body)) in hashes.into_iter().zip(&bodies).enumerate() {
        let sha256 = is_signed(number).then(|| Sha256::expected(body));
        assert_eq!(hashes.finish(), BodyDigests { md5: Md5::expected(body), sha256 });
    }
}

fn check_plans<A: Tested>(seed: u64, plans: &[Plan]) {
    let bodies: Vec<_> = (0..plans.len()).map(|lane| noise(seed ^ lane as u64, CALLS * (3 * 700 + 100))).collect();
    for kernel in Kernel::<A>::supported() {
        let mut streams = vec![Stream::<A>::default(); plans.len()];
        let mut ends = vec![0; plans.len()];
        let mut cut = |lane: usize, len: usize| {
            ends[lane] += len;
            &bodies[lane][ends[lane] - len..ends[lane]]
        };
        for call in 0..CALLS {
            let lens = plans.iter().map(|plan| &plan[call].0).enumerate();
            let pieces: Vec<Vec<_>> =
                lens.map(|(lane, lens)| lens.iter().map(|len| cut(lane, *len)).collect()).collect();
            kernel.update(streams.iter_mut().zip(&pieces).map(|(stream, pieces)| Input::new(stream, pieces)).collect());
            for (lane, (stream, plan)) in streams.iter_mut().zip(plans).enumerate() {
                stream.update(cut(lane, plan[call].1));
            }
        }
        for ((stream, body), end) in streams.into_iter().zip(&bodies).zip(ends) {
            assert_eq!(stream.finish(), A::expected(&body[..end]), "{}", kernel.name);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    /// A stream may have no pieces in a call, so streams join and leave the lanes at any byte.
    #[test]
    fn unequal_streams_are_correct_however_they_are_cut(
        seed in any::<u64>(),
        plans in vec(vec((vec(0..700_usize, 0..4), 0..100_usize), CALLS), 1..=LANES_MAX + 4),
    ) {
        check_plans::<Md5>(seed, &plans);
        check_plans::<Sha256>(seed, &plans);
    }
}
