//! Eight lanes in a 256-bit register.
//!
//! AVX-512 runs the same source code. The compiler then uses its rotations, its three-input logic and its 32 registers.
//! The registers stay 256 bits wide, because wider ones lower the clock of some processors.

mod sha_pairs;

use std::arch::x86_64::{
    __m256i, _mm256_add_epi32, _mm256_and_si256, _mm256_loadu2_m128i, _mm256_or_si256, _mm256_set_epi64x,
    _mm256_shuffle_epi8, _mm256_sllv_epi32, _mm256_srlv_epi32, _mm256_ternarylogic_epi32, _mm256_unpackhi_epi32,
    _mm256_unpackhi_epi64, _mm256_unpacklo_epi32, _mm256_unpacklo_epi64, _mm256_xor_si256,
};
use std::mem::transmute;

use crate::kernel::Kernel;
use crate::md5::{self, Md5};
use crate::sha256::rounds::{RoundWords, ScheduleWords};
use crate::sha256::{self, Sha256};
use crate::stream::{Block, Lane};
use crate::words::Words;

/// The MD5 kernels that this processor supports, fastest first.
pub fn md5_kernels() -> Vec<Kernel<Md5>> {
    let mut kernels = Vec::new();
    if has_avx512() {
        // SAFETY: the processor has the features that the function enables.
        kernels.push(Kernel { name: "AVX-512", lanes_min: 2, compress: |lanes| unsafe { md5_avx512(lanes) } });
    }
    if is_x86_feature_detected!("avx2") {
        // SAFETY: the processor has AVX2.
        kernels.push(Kernel { name: "AVX2", lanes_min: 3, compress: |lanes| unsafe { md5_avx2(lanes) } });
    }
    kernels
}

/// The SHA-256 kernels that this processor supports, fastest first.
pub fn sha256_kernels() -> Vec<Kernel<Sha256>> {
    let mut kernels = Vec::new();
    if is_x86_feature_detected!("sha") && is_x86_feature_detected!("ssse3") {
        // SAFETY: the processor has the features that the function enables.
        let compress: fn(&mut [Lane<'_, Sha256>]) = |lanes| unsafe { sha_pairs::compress(lanes) };
        kernels.push(Kernel { name: "SHA instructions", lanes_min: 1, compress });
    }
    if has_avx512() {
        // SAFETY: the processor has the features that the function enables.
        kernels.push(Kernel { name: "AVX-512", lanes_min: 1, compress: |lanes| unsafe { sha256_avx512(lanes) } });
    }
    if is_x86_feature_detected!("avx2") && is_x86_feature_detected!("bmi1") && is_x86_feature_detected!("bmi2") {
        // SAFETY: the processor has the features that the function enables.
        kernels.push(Kernel { name: "AVX2", lanes_min: 1, compress: |lanes| unsafe { sha256_avx2(lanes) } });
    }
    kernels
}

fn has_avx512() -> bool {
    is_x86_feature_detected!("avx2") && is_x86_feature_detected!("avx512f") && is_x86_feature_detected!("avx512vl")
}

#[target_feature(enable = "avx2,avx512f,avx512vl")]
fn md5_avx512(lanes: &mut [Lane<'_, Md5>]) {
    md5::rounds::compress::<Vector, 8, 1>(lanes);
}

#[target_feature(enable = "avx2")]
fn md5_avx2(lanes: &mut [Lane<'_, Md5>]) {
    md5::rounds::compress::<Vector, 8, 1>(lanes);
}

#[target_feature(enable = "avx2,avx512f,avx512vl")]
fn sha256_avx512(lanes: &mut [Lane<'_, Sha256>]) {
    sha256::rounds::compress::<Vector, Vector<true>, 8>(lanes);
}

/// AVX2 needs three instructions for a rotation, so the rounds of a lone stream are faster in scalar registers.
#[target_feature(enable = "avx2,bmi1,bmi2")]
fn sha256_avx2(lanes: &mut [Lane<'_, Sha256>]) {
    match lanes {
        [_] => sha256::rounds::compress::<Vector, u32, 1>(lanes),
        _ => sha256::rounds::compress::<Vector, Vector, 8>(lanes),
    }
}

/// Private, and used only below the functions that enable AVX2, and AVX-512 too if `AVX512` is set. That makes its
/// intrinsics safe to call.
#[derive(Clone, Copy)]
struct Vector<const AVX512: bool = false>(__m256i);

impl<const AVX512: bool> Words<8> for Vector<AVX512> {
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
        let left = Self::from_lanes([bits; 8]);
        let right = Self::from_lanes([32 - bits; 8]);
        // SAFETY: see `Vector`.
        Self(unsafe { _mm256_or_si256(_mm256_sllv_epi32(self.0, left.0), _mm256_srlv_epi32(self.0, right.0)) })
    }
}

impl ScheduleWords for Vector {
    #[inline(always)]
    fn shift_right(self, bits: u32) -> Self {
        // SAFETY: see `Vector`.
        Self(unsafe { _mm256_srlv_epi32(self.0, Self::from_lanes([bits; 8]).0) })
    }

    #[inline(always)]
    fn swap_bytes(self) -> Self {
        const LOW: i64 = 0x0405_0607_0001_0203;
        const HIGH: i64 = 0x0c0d_0e0f_0809_0a0b;
        // SAFETY: see `Vector`.
        Self(unsafe { _mm256_shuffle_epi8(self.0, _mm256_set_epi64x(HIGH, LOW, HIGH, LOW)) })
    }
}

impl RoundWords<8> for Vector {}

/// The compiler needs two instructions for each of these. The constants are truth tables.
impl RoundWords<8> for Vector<true> {
    #[inline(always)]
    fn choose(self, set: Self, clear: Self) -> Self {
        // SAFETY: see `Vector`.
        Self(unsafe { _mm256_ternarylogic_epi32::<0b1100_1010>(self.0, set.0, clear.0) })
    }

    #[inline(always)]
    fn majority(self, second: Self, third: Self) -> Self {
        // SAFETY: see `Vector`.
        Self(unsafe { _mm256_ternarylogic_epi32::<0b1110_1000>(self.0, second.0, third.0) })
    }
}
