//! The checksums that every byte of a body passes through.
//!
//! This is a crate of its own so that it can be optimized in debug builds without the rest of `holdfast-wire`. Its
//! functions must not be generic or inlined, or they would be compiled in the caller's crate.

use std::hash::Hasher;

pub use crc_fast::CrcAlgorithm;
use crc_fast::Digest;
// Unlike `xxhash-rust`, which we use for short inputs, this crate detects AVX2 at run time and is twice as fast on long
// bodies.
use twox_hash::XxHash3_64;

/// The length and hash that an end frame carries.
#[derive(Default)]
pub struct Sum {
    hash: XxHash3_64,
    total: u64,
}

impl Sum {
    #[inline(never)]
    pub fn update(&mut self, bytes: &[u8]) {
        self.hash.write(bytes);
        self.total += bytes.len() as u64;
    }

    /// Adds bytes to the total without hashing them.
    #[inline(never)]
    pub fn skip(&mut self, len: usize) {
        self.total += len as u64;
    }

    /// The total and the hash.
    #[inline(never)]
    pub fn close(&self) -> [u64; 2] {
        [self.total, self.hash.finish()]
    }
}

/// A CRC that is being computed. `crc-fast` compiles its loops in the crate that creates a digest.
#[derive(Clone)]
pub struct Crc(Digest);

impl Crc {
    #[inline(never)]
    pub fn new(algorithm: CrcAlgorithm) -> Self {
        Self(Digest::new(algorithm))
    }

    #[inline(never)]
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The CRC of the bytes so far.
    #[inline(never)]
    pub fn value(&self) -> u64 {
        self.0.finalize()
    }
}

/// The CRC-32C of `bytes`.
#[inline(never)]
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}
