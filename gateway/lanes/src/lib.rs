//! The MD5 (RFC 1321) and SHA-256 (FIPS 180-4) of several independent streams at once.
//!
//! Each step of these hashes needs the result of the one before, so a single stream leaves most of a core idle.
//! [`Kernels`] give each stream a lane of a vector register, and advance all of them with the same instructions.
//!
//! Read `hashes` (the interface), `stream` (one stream's state and padding), `kernel` and `processor` (which
//! instructions are used for how many streams), and `md5` and `sha256` (the algorithms, for any type of `words`). All
//! `unsafe` code is in `x86` and `neon`.
//!
//! This is a crate of its own so that debug builds can optimize it. Its public functions must not be generic or
//! inlined, or they would be compiled in the caller's crate.

#![deny(unsafe_code)]

mod hashes;
mod kernel;
mod md5;
#[cfg(all(target_arch = "aarch64", target_endian = "little", target_feature = "neon"))]
#[expect(unsafe_code, reason = "vector instructions")]
mod neon;
mod processor;
mod sha256;
mod stream;
#[cfg(test)]
mod tests;
mod words;
#[cfg(target_arch = "x86_64")]
#[expect(unsafe_code, reason = "vector instructions")]
mod x86;

pub use self::hashes::{BodyDigests, Hashes, Kernels};
pub use self::kernel::LANES_MAX;
