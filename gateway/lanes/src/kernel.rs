//! Chooses the instructions for the processor, and for the number of streams that still have data.

use crate::stream::{Algorithm, BLOCK, Input, Lane, Stream};

/// The number of streams that advance together. It is the same on every processor. Twice as many are no faster for each
/// byte of MD5, because their words and instructions no longer fit into the registers and the decoder's cache.
pub const LANES_MAX: usize = 8;

/// An algorithm that can advance several streams in one call.
pub trait Lockstep: Algorithm {
    /// The kernels that need special instructions and that this processor supports, fastest first.
    fn accelerated() -> Vec<Kernel<Self>>;
    /// Like [`Kernel::compress`], on every processor.
    fn compress_scalar(lanes: &mut [Lane<'_, Self>]);
}

/// The compression function of one algorithm, with one set of instructions.
#[derive(Clone, Copy, Debug)]
pub struct Kernel<A: Algorithm> {
    pub name: &'static str,
    /// Fewer streams are faster in scalar registers than in a vector that is mostly empty.
    pub lanes_min: usize,
    /// Compresses up to [`LANES_MAX`] lanes that have the same number of blocks.
    pub compress: fn(&mut [Lane<'_, A>]),
}

impl<A: Lockstep> Kernel<A> {
    /// The fastest kernel that this processor supports and that passes a short self-test.
    pub fn detect() -> Self {
        Self::first_correct(Self::supported())
    }

    /// Appends each input's pieces to its stream. This is fastest if all inputs are equally long.
    pub fn update(&self, mut inputs: Vec<Input<'_, A>>) {
        loop {
            inputs.retain_mut(|input| input.next_run().is_some());
            let Some(count) = inputs.iter_mut().take(LANES_MAX).filter_map(Input::next_run).min() else { return };
            let mut lanes: Vec<_> = inputs.iter_mut().take(LANES_MAX).map(|input| input.take(count)).collect();
            if lanes.len() < self.lanes_min { A::compress_scalar(&mut lanes) } else { (self.compress)(&mut lanes) }
        }
    }

    /// The digest of each message, which is given as its pieces.
    pub fn digests(&self, messages: &[&[&[u8]]]) -> Vec<A::Digest> {
        let mut streams = vec![Stream::default(); messages.len()];
        self.update(streams.iter_mut().zip(messages).map(|(stream, pieces)| Input::new(stream, pieces)).collect());
        streams.into_iter().map(Stream::finish).collect()
    }

    /// Fastest first.
    pub fn supported() -> Vec<Self> {
        A::accelerated().into_iter().chain([Self::scalar()]).collect()
    }

    pub fn first_correct(kernels: Vec<Self>) -> Self {
        kernels.into_iter().find(Self::passes_self_test).unwrap_or_else(Self::scalar)
    }

    /// Compares the kernel with the code for one stream. The lengths differ, so every number of lanes is used, and each
    /// for more blocks than a kernel reads ahead.
    pub fn passes_self_test(&self) -> bool {
        const STEP: usize = (LANES_MAX + 1) * BLOCK;
        let noise = (0_u32..).map(|at| (at.wrapping_mul(0x9e37_79b9) >> 24) as u8);
        let bytes: Vec<u8> = noise.take(LANES_MAX * (STEP + 1)).collect();
        let messages: Vec<[&[u8]; 1]> = (0..LANES_MAX).map(|lane| [&bytes[lane..][..(lane + 1) * STEP]]).collect();

        let digests = self.digests(&messages.iter().map(|pieces| &pieces[..]).collect::<Vec<_>>());
        digests.into_iter().zip(messages).all(|(digest, [message])| {
            let mut alone = Stream::<A>::default();
            alone.update(message);
            alone.finish() == digest
        })
    }

    fn scalar() -> Self {
        Self { name: "scalar", lanes_min: 1, compress: A::compress_scalar }
    }
}
