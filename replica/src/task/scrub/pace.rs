//! Paces a scrub by bytes, by files, and by the load of clients.

use std::time::Duration;

use holdfast_cluster::worker::Throttle;
use tokio::time::{Instant, sleep_until};

/// A smaller file counts as this many bytes, because its seeks cost more than its bytes.
const FILE_BYTES: u64 = 256 << 10;
/// That rule alone never makes a file take longer than this, which leaves a hard disk half of its seeks.
const FILE_TIME_MAX: Duration = Duration::from_millis(20);
/// While clients use the node, a scrub takes at most a quarter of the disk's time.
const BUSY_FACTOR: u32 = 4;

/// The pace of one scrub.
pub(super) struct ScrubPace {
    bytes_per_second: u64,
    /// The count of client requests after the previous file.
    requests: u64,
}

impl ScrubPace {
    pub fn new(bytes_per_second: u64, requests: u64) -> Self {
        Self { bytes_per_second, requests }
    }

    /// Pauses after `bytes` of one file were read, beginning at `began`. `requests` is any count that changes when
    /// clients read or write.
    pub async fn pause_after(&mut self, began: Instant, bytes: u64, requests: u64) {
        let is_busy = std::mem::replace(&mut self.requests, requests) != requests;
        let least = self.least_time(began.elapsed(), is_busy);
        Throttle::Bandwidth(self.bytes_per_second).pause_after(began, bytes).await;
        if began.elapsed() < least {
            sleep_until(began + least).await;
        }
    }

    /// The least time from the start of one file to the start of the next.
    fn least_time(&self, took: Duration, is_busy: bool) -> Duration {
        let per_file = Duration::from_secs_f64(FILE_BYTES as f64 / self.bytes_per_second.max(1) as f64);
        per_file.min(FILE_TIME_MAX).max(if is_busy { took * BUSY_FACTOR } else { took })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_files_are_paced_by_their_number_and_a_busy_disk_is_left_to_clients() {
        let least = |mib: u64, took_ms, is_busy| {
            ScrubPace::new(mib << 20, 0).least_time(Duration::from_millis(took_ms), is_busy).as_millis()
        };
        assert_eq!([least(20, 1, false), least(1, 1, false), least(200, 0, false)], [12, 20, 1]);
        assert_eq!([least(20, 30, false), least(20, 30, true), least(20, 1, true)], [30, 120, 12]);
    }
}
