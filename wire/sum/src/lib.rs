//! The checksum of a framed body.
//!
//! This is a crate of its own so that it can be optimized in debug builds without the rest of `holdfast-wire`. Its
//! functions must not be generic or inlined, or they would be compiled in the caller's crate.

use std::hash::Hasher;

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

    /// The total and the hash.
    #[inline(never)]
    pub fn close(&self) -> [u64; 2] {
        [self.total, self.hash.finish()]
    }
}
