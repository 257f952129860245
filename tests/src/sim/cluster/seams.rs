//! The clock and the randomness of a simulated process.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use holdfast_wire::seam::{Clock, Random, Scheduler, Seams};
use parking_lot::Mutex;

use super::Cluster;
use crate::rng::Rng;

/// Unix milliseconds at the start of every run.
const EPOCH_MS: u64 = 1_800_000_000_000;

/// Wall-clock time of one host.
#[derive(Clone, Default)]
pub struct HostClock {
    now_ms: Arc<AtomicU64>,
    skew_ms: Arc<AtomicI64>,
}

impl HostClock {
    /// Sets the clock skew.
    pub fn jump(&self, skew_ms: i64) {
        self.skew_ms.store(skew_ms, Ordering::Relaxed);
    }
}

impl Clock for HostClock {
    fn unix_millis(&self) -> u64 {
        let now = EPOCH_MS + self.now_ms.load(Ordering::Relaxed);
        now.saturating_add_signed(self.skew_ms.load(Ordering::Relaxed))
    }
}

/// Randomness of one process.
struct Seeded(Mutex<Rng>);

impl Random for Seeded {
    fn fill(&self, buffer: &mut [u8]) {
        let len = buffer.len();
        buffer.copy_from_slice(&self.0.lock().bytes(len));
    }
}

impl Cluster {
    /// A new clock without skew.
    pub(super) fn clock(&self) -> HostClock {
        HostClock { now_ms: self.now.clone(), skew_ms: Arc::default() }
    }

    pub(super) fn seams(&self, host: &str, clock: HostClock, life: u64) -> Seams {
        let salt = host.bytes().fold(life, |salt, byte| salt.wrapping_mul(257) + u64::from(byte));
        // Mix the salt, so that adjacent salts do not yield the same sequence shifted by one.
        let [seed, salt] = [self.seed, salt].map(|number| Rng::new(number).next_u64());
        let random = Seeded(Mutex::new(Rng::new(seed ^ salt.rotate_left(32))));
        Seams {
            net: self.net.host(host),
            clock: Arc::new(clock),
            random: Arc::new(random),
            addresses: Arc::default(),
            turns: Scheduler::default(),
        }
    }
}
