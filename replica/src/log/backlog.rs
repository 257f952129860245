//! Estimates how long a new entry would wait for earlier ones. Pure.
//!
//! A batch takes the disk's latency plus the time for its bytes. Only the second part grows with the load, because all
//! queued entries share one sync. So only that part is a delay.

use std::time::Duration;

use holdfast_wire::pressure::DiskBacklog;
use tokio::time::Instant;

/// A batch of up to this many bytes measures the latency, and a larger one the rate.
const SMALL_BATCH: u64 = 128 << 10;

#[derive(Default)]
pub struct BatchMeter {
    latency: Duration,
    seconds_per_byte: f64,
    /// The start and the size of the batch that is being written.
    running: Option<(Instant, u64)>,
}

impl BatchMeter {
    pub fn begin(&mut self, bytes: u64, now: Instant) {
        self.running = Some((now, bytes));
    }

    pub fn end(&mut self, now: Instant) {
        let Some((began, bytes)) = self.running.take() else { return };
        let took = now - began;
        let per_byte = |time: Duration| time.as_secs_f64() / bytes.max(1) as f64;
        if bytes <= SMALL_BATCH {
            self.latency = took;
            self.seconds_per_byte = self.seconds_per_byte.min(per_byte(took));
        } else {
            self.latency = self.latency.min(took);
            self.seconds_per_byte = per_byte(took - self.latency);
        }
    }

    /// The backlog with `queued` bytes behind the running batch.
    pub fn backlog(&self, queued: u64, now: Instant) -> DiskBacklog {
        let Some((began, bytes)) = self.running else { return DiskBacklog::default() };
        let elapsed = now - began;

        // A batch that is overdue shows a new throttle before it ends.
        let overdue = elapsed.saturating_sub(2 * self.latency).as_secs_f64();
        let remaining = (bytes as f64 * self.seconds_per_byte - elapsed.as_secs_f64()).max(0.0);
        let delay = overdue.max(remaining + queued as f64 * self.seconds_per_byte);
        DiskBacklog {
            delay_ms: (delay * 1000.0) as u32,
            cost_per_second: if self.seconds_per_byte > 0.0 { self.seconds_per_byte.recip() as u64 } else { 0 },
            stalled_ms: u32::try_from(elapsed.as_millis()).unwrap_or(u32::MAX),
        }
    }
}
