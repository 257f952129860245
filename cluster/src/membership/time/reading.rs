//! Reads another node's clock from its heartbeats.
//!
//! A late heartbeat looks like a clock that is behind. So a reported time counts only if it is what was expected, or
//! if the heartbeat was requested so recently that it cannot be late.

use std::time::Duration;

use tokio::time::Instant;

use super::ShownTime;

/// The longest round trip of a measurement, and the most by which later heartbeats may deviate from it.
pub const DELAY_MAX: Duration = Duration::from_secs(2);

/// A node's clock. It advances with the monotonic clock of this process, also while the node is down.
#[derive(Clone, Copy)]
pub struct ClockReading {
    /// Heartbeats are compared with this and not with each other, so that a growing delay does not add up.
    measured: ClockSample,
    latest: ClockSample,
}

#[derive(Clone, Copy)]
struct ClockSample {
    unix_ms: u64,
    arrived: Instant,
}

impl ClockSample {
    fn shown_at(self, now: Instant) -> ShownTime {
        let age_ms = now.duration_since(self.arrived).as_millis() as u64;
        ShownTime { unix_ms: self.unix_ms.saturating_add(age_ms), age_ms }
    }
}

impl ClockReading {
    /// The reading after a heartbeat that reports `unix_ms`, on a stream that was `requested` earlier. Returns `None` if
    /// only a new measurement can tell whether the heartbeat is late.
    pub fn after(known: Option<Self>, unix_ms: u64, own_ms: u64, requested: Instant, arrived: Instant) -> Option<Self> {
        let latest = ClockSample { unix_ms, arrived };
        let is_near = |expected_ms: u64| Duration::from_millis(expected_ms.abs_diff(unix_ms)) <= DELAY_MAX;

        if arrived.duration_since(requested) <= DELAY_MAX || is_near(own_ms) {
            return Some(Self { measured: latest, latest });
        }
        known.filter(|known| is_near(known.measured.shown_at(arrived).unix_ms)).map(|known| Self { latest, ..known })
    }

    pub fn shown_at(self, now: Instant) -> ShownTime {
        self.latest.shown_at(now)
    }
}
