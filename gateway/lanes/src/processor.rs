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
        #[cfg(target_arch = "x86_64")]
        return crate::x86::sha256_kernels();
        // On other processors, `sha2` uses SHA instructions in the scalar kernel if they exist.
        #[cfg(not(target_arch = "x86_64"))]
        Vec::new()
    }

    fn compress_scalar(lanes: &mut [Lane<'_, Self>]) {
        for lane in lanes {
            Self::compress_alone(lane.state, lane.blocks);
        }
    }
}
