//! Chooses the instructions for the processor, and for the number of streams that still have data.

use crate::rounds::{self, Compress, Lane};
use crate::stream::{Input, Md5, compress_alone};

/// The number of streams that advance together. It is the same on every processor. Twice as many are no faster for each
/// byte, because their words and instructions no longer fit into the registers and the decoder's cache.
pub const LANES_MAX: usize = 8;
/// The number of streams that fit into the scalar registers.
const SCALAR_MAX: usize = 3;

/// Hashes several streams at once, with instructions that this processor has.
#[derive(Clone, Copy, Debug)]
pub struct Kernel {
    name: &'static str,
    /// Fewer streams are hashed in scalar registers.
    lanes_min: usize,
    compress: Compress,
}

impl Kernel {
    /// The fastest kernel that this processor supports and that passes a short self-test.
    #[inline(never)]
    pub fn detect() -> Self {
        Self::first_correct(Self::supported())
    }

    /// The name of the instruction set, such as `AVX2`.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Appends each input's pieces to its stream. This is fastest if all inputs are equally long.
    #[inline(never)]
    pub fn update(&self, mut inputs: Vec<Input<'_>>) {
        loop {
            inputs.retain_mut(|input| input.next_run().is_some());
            let Some(count) = inputs.iter_mut().take(LANES_MAX).filter_map(Input::next_run).min() else { return };
            let mut lanes: Vec<_> = inputs.iter_mut().take(LANES_MAX).map(|input| input.take(count)).collect();
            if lanes.len() < self.lanes_min { compress_scalar(&mut lanes) } else { (self.compress)(&mut lanes) }
        }
    }

    pub(crate) fn new(name: &'static str, lanes_min: usize, compress: Compress) -> Self {
        Self { name, lanes_min, compress }
    }

    /// Fastest first.
    pub(crate) fn supported() -> Vec<Self> {
        #[cfg(target_arch = "x86_64")]
        let kernels = crate::x86::kernels();
        #[cfg(all(target_arch = "aarch64", target_endian = "little", target_feature = "neon"))]
        let kernels = crate::neon::kernels();
        #[cfg(not(any(
            target_arch = "x86_64",
            all(target_arch = "aarch64", target_endian = "little", target_feature = "neon")
        )))]
        let kernels = Vec::<rounds::VectorKernel>::new();
        kernels.into_iter().map(|it| Self::new(it.name, it.lanes_min, it.compress)).chain([Self::scalar()]).collect()
    }

    pub(crate) fn first_correct(kernels: Vec<Self>) -> Self {
        kernels.into_iter().find(Self::passes_self_test).unwrap_or_else(Self::scalar)
    }

    fn scalar() -> Self {
        Self::new("scalar", 1, compress_scalar)
    }

    /// Compares the kernel with the code for one stream. The lengths differ, so every number of lanes is used.
    fn passes_self_test(&self) -> bool {
        let bytes: Vec<u8> = (0..2048_u32).map(|at| (at.wrapping_mul(0x9e37_79b9) >> 24) as u8).collect();
        let pieces: Vec<[&[u8]; 1]> =
            (0..LANES_MAX).map(|lane| [&bytes[lane..][..(lane + 2) * rounds::BLOCK]]).collect();
        let mut streams = vec![Md5::default(); LANES_MAX];
        self.update(streams.iter_mut().zip(&pieces).map(|(md5, pieces)| Input::new(md5, pieces)).collect());
        streams.into_iter().zip(pieces).all(|(md5, [piece])| md5.finish() == fast_md5::digest(piece))
    }
}

#[inline(never)]
fn compress_scalar(lanes: &mut [Lane<'_>]) {
    for lanes in lanes.chunks_mut(SCALAR_MAX) {
        match lanes {
            [lane] => compress_alone(lane.state, lane.blocks),
            [_, _] => rounds::compress::<u32, 1, 2>(lanes),
            _ => rounds::compress::<u32, 1, SCALAR_MAX>(lanes),
        }
    }
}
