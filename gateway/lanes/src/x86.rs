//! Eight lanes in a 256-bit register.
//!
//! AVX-512 runs the same source code. The compiler then uses its rotations, its three-input logic and its 32 registers.
//! The registers stay 256 bits wide, because wider ones lower the clock of some processors.

use std::arch::x86_64::{
    __m256i, _mm256_add_epi32, _mm256_and_si256, _mm256_loadu2_m128i, _mm256_or_si256, _mm256_sllv_epi32,
    _mm256_srlv_epi32, _mm256_unpackhi_epi32, _mm256_unpackhi_epi64, _mm256_unpacklo_epi32, _mm256_unpacklo_epi64,
    _mm256_xor_si256,
};
use std::mem::transmute;

use crate::rounds::{self, Block, Lane, VectorKernel, Words};

/// The kernels that this processor supports, fastest first.
pub fn kernels() -> Vec<VectorKernel> {
    let mut kernels = Vec::new();
    if !is_x86_feature_detected!("avx2") {
        return kernels;
    }
    if is_x86_feature_detected!("avx512f") && is_x86_feature_detected!("avx512vl") {
        // SAFETY: the processor has the features that the function enables.
        kernels.push(VectorKernel {
            name: "AVX-512",
            lanes_min: 2,
            compress: |lanes| unsafe { compress_avx512(lanes) },
        });
    }
    // SAFETY: the processor has AVX2.
    kernels.push(VectorKernel { name: "AVX2", lanes_min: 3, compress: |lanes| unsafe { compress_avx2(lanes) } });
    kernels
}

#[target_feature(enable = "avx2,avx512f,avx512vl")]
fn compress_avx512(lanes: &mut [Lane<'_>]) {
    rounds::compress::<Vector, 8, 1>(lanes);
}

#[target_feature(enable = "avx2")]
fn compress_avx2(lanes: &mut [Lane<'_>]) {
    rounds::compress::<Vector, 8, 1>(lanes);
}

/// Private, and used only below the two functions that enable AVX2. That makes its intrinsics safe to call.
#[derive(Clone, Copy)]
struct Vector(__m256i);

impl Words<8> for Vector {
    #[inline(always)]
    fn from_lanes(lanes: [u32; 8]) -> Self {
        // SAFETY: both types are 32 bytes, of which every value is valid.
        Self(unsafe { transmute::<[u32; 8], __m256i>(lanes) })
    }

    #[inline(always)]
    fn to_lanes(self) -> [u32; 8] {
        // SAFETY: both types are 32 bytes, of which every value is valid.
        unsafe { transmute::<__m256i, [u32; 8]>(self.0) }
    }

    /// Transposes four words at a time: those of lanes 0 to 3 in the registers' lower halves, the others in the upper.
    #[inline(always)]
    fn transpose(blocks: [&Block; 8]) -> [Self; 16] {
        let mut words = [Self::from_lanes([0; 8]); 16];
        for quarter in 0..4 {
            let mut rows = [words[0].0; 4];
            for lane in 0..4 {
                let lower: &[u8; 16] = &blocks[lane].as_chunks().0[quarter];
                let upper: &[u8; 16] = &blocks[lane + 4].as_chunks().0[quarter];
                // SAFETY: see `Vector`. The load reads 16 bytes from each pointer, and needs no alignment.
                rows[lane] = unsafe { _mm256_loadu2_m128i(upper.as_ptr().cast(), lower.as_ptr().cast()) };
            }
            // SAFETY: see `Vector`.
            unsafe {
                let front = [_mm256_unpacklo_epi32(rows[0], rows[1]), _mm256_unpacklo_epi32(rows[2], rows[3])];
                let back = [_mm256_unpackhi_epi32(rows[0], rows[1]), _mm256_unpackhi_epi32(rows[2], rows[3])];
                words[4 * quarter] = Self(_mm256_unpacklo_epi64(front[0], front[1]));
                words[4 * quarter + 1] = Self(_mm256_unpackhi_epi64(front[0], front[1]));
                words[4 * quarter + 2] = Self(_mm256_unpacklo_epi64(back[0], back[1]));
                words[4 * quarter + 3] = Self(_mm256_unpackhi_epi64(back[0], back[1]));
            }
        }
        words
    }

    #[inline(always)]
    fn add(self, other: Self) -> Self {
        // SAFETY: see `Vector`.
        Self(unsafe { _mm256_add_epi32(self.0, other.0) })
    }

    #[inline(always)]
    fn and(self, other: Self) -> Self {
        // SAFETY: see `Vector`.
        Self(unsafe { _mm256_and_si256(self.0, other.0) })
    }

    #[inline(always)]
    fn or(self, other: Self) -> Self {
        // SAFETY: see `Vector`.
        Self(unsafe { _mm256_or_si256(self.0, other.0) })
    }

    #[inline(always)]
    fn xor(self, other: Self) -> Self {
        // SAFETY: see `Vector`.
        Self(unsafe { _mm256_xor_si256(self.0, other.0) })
    }

    #[inline(always)]
    fn rotate_left(self, bits: u32) -> Self {
        let (left, right) = (Self::from_lanes([bits; 8]), Self::from_lanes([32 - bits; 8]));
        // SAFETY: see `Vector`.
        Self(unsafe { _mm256_or_si256(_mm256_sllv_epi32(self.0, left.0), _mm256_srlv_epi32(self.0, right.0)) })
    }
}
