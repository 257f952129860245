//! The MD5 (RFC 1321) of several independent streams at once.
//!
//! Each step of MD5 needs the result of the one before, so a single stream leaves most of a core idle. A [`Kernel`]
//! gives each stream a lane of a vector register, and advances all of them with the same instructions.
//!
//! Read `stream` (one stream's state and padding), `rounds` (the algorithm, for any type of word), and `kernel` (which
//! type is used for how many streams). All `unsafe` code is in `x86` and `neon`.
//!
//! This is a crate of its own so that debug builds can optimize it. Its public functions must not be generic or
//! inlined, or they would be compiled in the caller's crate.

#![deny(unsafe_code)]

mod kernel;
#[cfg(all(target_arch = "aarch64", target_endian = "little", target_feature = "neon"))]
#[expect(unsafe_code, reason = "vector instructions")]
mod neon;
mod rounds;
mod stream;
#[cfg(test)]
mod tests;
#[cfg(target_arch = "x86_64")]
#[expect(unsafe_code, reason = "vector instructions")]
mod x86;

pub use self::kernel::{Kernel, LANES_MAX};
pub use self::stream::{Input, Md5};
