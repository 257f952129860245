//! The clock and the randomness of a simulated process.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use holdfast_wire::seam::{Clock, SIMULATED_EPOCH_MS, Scheduler, Seams, SeededRandom};

use super::Cluster;
use crate::rng::Rng;

/// Wall-clock time of one host.
#[derive(Clone, Default)]
pub struct HostClock {
    now_ms: Arc<AtomicU64>,
    skew_ms: Arc<AtomicI64>,
}

impl HostClock {
    pub fn is_wrong(&self) -> bool {
        self.skew_ms.load(Ordering::Relaxed) != 0
    }

    /// Sets the clock skew.
    pub fn jump(&self, skew_ms: i64) {
        self.skew_ms.store(skew_ms, Ordering::Relaxed);
    }
}

impl Clock for HostClock {
    fn unix_millis(&self) -> u64 {
        let now = SIMULATED_EPOCH_MS + self.now_ms.load(Ordering::Relaxed);
        now.saturating_add_signed(self.skew_ms.load(Ordering::Relaxed))
    }
}

impl Cluster {
    /// A new clock without skew.
    pub fn clock(&self) -> HostClock {
        HostClock { now_ms: self.now.clone(), skew_ms: Arc::default() }
    }

    pub fn seams(&self, host: &str, clock: HostClock, life: u64) -> Seams {
        let salt = host.bytes().fold(life, |salt, byte| salt.wrapping_mul(257) + u64::from(byte));
        // Mix the salt, so that adjacent salts do not yield the same sequence shifted by one.
        let [seed, salt] = [self.plan.seed, salt].map(|number| Rng::new(number).next_u64());
        let random = SeededRandom::new(seed ^ salt.rotate_left(32));
        Seams {
            net: self.net.host(host),
            clock: Arc::new(clock),
            random: Arc::new(random),
            addresses: Arc::default(),
            turns: Scheduler::default(),
        }
    }
}
