//! Randomness and wall-clock time that repeat from run to run, for tests and simulations.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::time::Instant;

use super::{Clock, Random};

/// Unix milliseconds at the start of every simulated run.
pub const SIMULATED_EPOCH_MS: u64 = 1_800_000_000_000;

/// A generator (splitmix64) whose output depends only on its seed. It is not cryptographically strong.
pub struct SeededRandom(AtomicU64);

impl SeededRandom {
    pub fn new(seed: u64) -> Self {
        Self(AtomicU64::new(seed))
    }

    fn next_word(&self) -> u64 {
        const STEP: u64 = 0x9e37_79b9_7f4a_7c15;
        let mut word = self.0.fetch_add(STEP, Ordering::Relaxed).wrapping_add(STEP);
        word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        word ^ (word >> 31)
    }
}

impl Random for SeededRandom {
    fn fill(&self, buffer: &mut [u8]) {
        for chunk in buffer.chunks_mut(8) {
            chunk.copy_from_slice(&self.next_word().to_le_bytes()[..chunk.len()]);
        }
    }
}

/// A wall clock that begins at [`SIMULATED_EPOCH_MS`] and follows tokio's time, which a test can pause.
pub struct TokioClock(Instant);

impl TokioClock {
    pub fn start() -> Self {
        Self(Instant::now())
    }
}

impl Clock for TokioClock {
    fn unix_millis(&self) -> u64 {
        SIMULATED_EPOCH_MS + self.0.elapsed().as_millis() as u64
    }
}
