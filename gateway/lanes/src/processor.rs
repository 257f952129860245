//! The kernels that this processor supports for each algorithm.

use crate::kernel::{Kernel, Lockstep};
use crate::md5::{self, Md5};
use crate::sha256::Sha256;
use crate::stream::{Algorithm, Lane};

/// The number of MD5 streams that fit into the scalar registers.
const SCALAR_MAX: usize = 3;

impl Lockstep for Md5 {
    fn accelerated() -> Vec<Kernel<Self>> {
        #[cfg(target_arch = "x86_64")]
        return crate::x86::md5_kernels();
        #[cfg(all(target_arch = "aarch64", target_endian = "little", target_feature = "neon"))]
        return crate::neon::md5_kernels();
        #[cfg(not(any(
            target_arch = "x86_64",
            all(target_arch = "aarch64", target_endian = "little", target_feature = "neon")
        )))]
        Vec::new()
    }

    #[inline(never)]
    fn compress_scalar(lanes: &mut [Lane<'_, Self>]) {
        for lanes in lanes.chunks_mut(SCALAR_MAX) {
            match lanes {
                [lane] => Self::compress_alone(lane.state, lane.blocks),
                [_, _] => md5::rounds::compress::<u32, 1, 2>(lanes),
                _ => md5::rounds::compress::<u32, 1, SCALAR_MAX>(lanes),
            }
        }
    }
}

impl Lockstep for Sha256 {
    fn accelerated() -> Vec<Kernel<Self>> {
        let instructions = Kernel { name: "SHA instructions", lanes_min: 1, compress: Self::compress_scalar };
        let kernels = has_sha_instructions().then_some(instructions).into_iter();
        #[cfg(target_arch = "x86_64")]
        let kernels = kernels.chain(crate::x86::sha256_kernels());
        kernels.collect()
    }

    fn compress_scalar(lanes: &mut [Lane<'_, Self>]) {
        for lane in lanes {
            Self::compress_alone(lane.state, lane.blocks);
        }
    }
}

/// Whether `sha2` finds the instructions that it needs.
fn has_sha_instructions() -> bool {
    #[cfg(target_arch = "x86_64")]
    return is_x86_feature_detected!("sha") && is_x86_feature_detected!("sse4.1");
    #[cfg(target_arch = "aarch64")]
    return std::arch::is_aarch64_feature_detected!("sha2");
    #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
    false
}
