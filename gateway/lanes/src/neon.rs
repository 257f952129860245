//! Four lanes in a 128-bit register. This module is compiled only for little-endian targets that always have NEON,
//! which makes its intrinsics safe to call.

use std::arch::aarch64::{
    uint32x4_t, vaddq_u32, vandq_u32, vdupq_n_s32, veorq_u32, vorrq_u32, vshlq_u32, vzip1q_u32, vzip2q_u32,
};
use std::mem::transmute;

use crate::kernel::Kernel;
use crate::md5::{Md5, rounds};
use crate::stream::{Block, Lane};
use crate::words::Words;

/// The MD5 kernels that this processor supports.
pub fn md5_kernels() -> Vec<Kernel<Md5>> {
    vec![Kernel { name: "NEON", lanes_min: 4, compress }]
}

fn compress(lanes: &mut [Lane<'_, Md5>]) {
    match lanes.len() {
        ..=4 => rounds::compress::<Vector, 4, 1>(lanes),
        _ => rounds::compress::<Vector, 4, 2>(lanes),
    }
}

#[derive(Clone, Copy)]
struct Vector(uint32x4_t);

impl Words<4> for Vector {
    #[inline(always)]
    fn from_lanes(lanes: [u32; 4]) -> Self {
        // SAFETY: both types are 16 bytes, of which every value is valid.
        Self(unsafe { transmute::<[u32; 4], uint32x4_t>(lanes) })
    }

    #[inline(always)]
    fn to_lanes(self) -> [u32; 4] {
        // SAFETY: both types are 16 bytes, of which every value is valid.
        unsafe { transmute::<uint32x4_t, [u32; 4]>(self.0) }
    }

    #[inline(always)]
    fn transpose(blocks: [&Block; 4]) -> [Self; 16] {
        let mut words = [Self::from_lanes([0; 4]); 16];
        for quarter in 0..4 {
            let mut rows = [words[0].0; 4];
            for lane in 0..4 {
                // SAFETY: both types are 16 bytes, of which every value is valid.
                rows[lane] = unsafe { transmute::<[u8; 16], uint32x4_t>(blocks[lane].as_chunks().0[quarter]) };
            }
            // SAFETY: the target has NEON.
            unsafe {
                let front = [vzip1q_u32(rows[0], rows[2]), vzip1q_u32(rows[1], rows[3])];
                let back = [vzip2q_u32(rows[0], rows[2]), vzip2q_u32(rows[1], rows[3])];
                words[4 * quarter] = Self(vzip1q_u32(front[0], front[1]));
                words[4 * quarter + 1] = Self(vzip2q_u32(front[0], front[1]));
                words[4 * quarter + 2] = Self(vzip1q_u32(back[0], back[1]));
                words[4 * quarter + 3] = Self(vzip2q_u32(back[0], back[1]));
            }
        }
        words
    }

    #[inline(always)]
    fn add(self, other: Self) -> Self {
        // SAFETY: the target has NEON.
        Self(unsafe { vaddq_u32(self.0, other.0) })
    }

    #[inline(always)]
    fn and(self, other: Self) -> Self {
        // SAFETY: the target has NEON.
        Self(unsafe { vandq_u32(self.0, other.0) })
    }

    #[inline(always)]
    fn or(self, other: Self) -> Self {
        // SAFETY: the target has NEON.
        Self(unsafe { vorrq_u32(self.0, other.0) })
    }

    #[inline(always)]
    fn xor(self, other: Self) -> Self {
        // SAFETY: the target has NEON.
        Self(unsafe { veorq_u32(self.0, other.0) })
    }

    #[inline(always)]
    fn rotate_left(self, bits: u32) -> Self {
        // A negative count shifts to the right.
        let (left, right) = (bits.cast_signed(), bits.cast_signed() - 32);
        // SAFETY: the target has NEON.
        Self(unsafe { vorrq_u32(vshlq_u32(self.0, vdupq_n_s32(left)), vshlq_u32(self.0, vdupq_n_s32(right))) })
    }
}
