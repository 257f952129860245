//! How long the requests to a simulated disk take.

use std::time::Duration;

use tokio::time::Instant;

/// A request first passes the disk's only queue, at the pace of the two rates. Then it waits for its latency, which
/// overlaps with that of other requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpeed {
    /// The latency of a sync of a file or directory.
    pub sync: Duration,
    /// The latency of a read. If it is zero, reads come from the page cache and bypass the queue.
    pub read: Duration,
    /// Each sync takes up to this much longer, by the disk's seed.
    pub jitter: Duration,
    /// 0 means unlimited.
    pub bytes_per_second: u64,
    /// Reads, writes and syncs per second. 0 means unlimited.
    pub iops: u64,
}

impl DiskSpeed {
    /// The speed of a new disk: nothing takes time.
    pub const INSTANT: Self =
        Self { sync: Duration::ZERO, read: Duration::ZERO, jitter: Duration::ZERO, bytes_per_second: 0, iops: 0 };

    /// For how long a request of `bytes` keeps all later ones waiting.
    pub(super) fn service_time(&self, bytes: u64) -> Duration {
        let at_rate = |amount: u64, rate| Duration::from_micros((amount * 1_000_000).checked_div(rate).unwrap_or(0));
        at_rate(bytes, self.bytes_per_second).max(at_rate(1, self.iops))
    }
}

/// Serves requests in the order of their arrival.
#[derive(Default)]
pub(super) struct DeviceQueue {
    busy_until: Option<Instant>,
}

impl DeviceQueue {
    /// Adds a request, and returns the time until it has been served.
    pub fn push(&mut self, now: Instant, service_time: Duration) -> Duration {
        let end = self.busy_until.map_or(now, |busy_until| busy_until.max(now)) + service_time;
        self.busy_until = Some(end);
        end - now
    }
}
