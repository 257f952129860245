//! Enforces a minimum transfer rate for bodies.

use std::pin::Pin;
use std::task::Context;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

/// Measures the peer's transfer rate over windows, counting only the time spent waiting for the peer.
pub struct ThroughputMeter {
    window: Duration,
    rate: u64,
    timer: Option<Pin<Box<Sleep>>>,
    waiting_since: Option<Instant>,
    waited: Duration,
    bytes: u64,
}

impl ThroughputMeter {
    /// Requires at least `rate` bytes per second of waiting, checked at the end of each `window`.
    pub fn new(window: Duration, rate: u64) -> Self {
        Self { window, rate, timer: None, waiting_since: None, waited: Duration::ZERO, bytes: 0 }
    }

    /// Records received bytes.
    pub fn moved(&mut self, bytes: u64) {
        if let Some(since) = self.waiting_since.take() {
            self.waited += since.elapsed();
        }
        self.bytes += bytes;
    }

    /// Called when there is nothing to read. Checks the rate at the end of each window, and schedules a wakeup for
    /// that.
    pub fn is_too_slow(&mut self, cx: &mut Context<'_>) -> bool {
        let since = *self.waiting_since.get_or_insert_with(Instant::now);
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep(self.window)));
        while timer.as_mut().poll(cx).is_ready() {
            let now = Instant::now();
            let waited = self.waited + now.duration_since(since);
            if waited >= self.window / 2 && (self.bytes as f64) < self.rate as f64 * waited.as_secs_f64() {
                return true;
            }
            (self.waited, self.bytes, self.waiting_since) = (Duration::ZERO, 0, Some(now));
            timer.as_mut().reset(now + self.window);
        }
        false
    }
}
