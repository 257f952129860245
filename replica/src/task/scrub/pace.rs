//! Holds a scrub to its bandwidth, and measures its rate. The disk's queue limits its share of the disk's time.

use std::time::Duration;

use holdfast_cluster::worker::Throttle;
use holdfast_wire::scrub::SlowScrub;
use tokio::time::Instant;

/// The most pauses in a second. Small files are read without a pause between them, while the disk's head is near.
const PAUSES_PER_SECOND: u64 = 20;
/// A rate is extrapolated once it has been measured for this part of the interval. By default that is a day, and so
/// includes the hours in which clients are idle.
const MEASURED_PART: u32 = 7;

pub(super) struct Pace {
    bytes_per_second: u64,
    /// The end of the last pause.
    resumed: Instant,
    /// The bytes that were read since then.
    read: u64,
}

impl Pace {
    pub fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second, resumed: Instant::now(), read: 0 }
    }

    pub async fn pause_after(&mut self, read: u64) {
        self.read += read;
        if self.read >= self.bytes_per_second / PAUSES_PER_SECOND {
            Throttle::Bandwidth(self.bytes_per_second).pause_after(self.resumed, self.read).await;
            *self = Self::new(self.bytes_per_second);
        }
    }
}

/// What a scrub has done without an interruption. It excludes the time that a node was down.
#[derive(Clone, Copy)]
pub(super) struct MeasuredRate {
    pub elapsed: Duration,
    /// The combined length of the blobs that it has checked.
    pub bytes: u64,
}

impl MeasuredRate {
    pub fn is_representative(self, interval: Duration) -> bool {
        self.bytes > 0 && self.elapsed >= interval / MEASURED_PART
    }

    /// Returns `None` if a scrub of `total_bytes` fits into `interval`, or the rate is not representative.
    pub fn overrun(self, total_bytes: u64, interval: Duration) -> Option<SlowScrub> {
        if !self.is_representative(interval) {
            return None;
        }

        let needed_ms = self.elapsed.as_millis() * u128::from(total_bytes) / u128::from(self.bytes);
        let needed_ms = u64::try_from(needed_ms).unwrap_or(u64::MAX);
        let interval_ms = interval.as_millis() as u64;
        (needed_ms > interval_ms).then_some(SlowScrub { needed_ms, interval_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn small_files_share_a_pause_and_count_only_with_their_bytes() {
        let began = Instant::now();
        let mut pace = Pace::new(1_000_000);
        for _ in 0..49 {
            pace.pause_after(1000).await;
        }
        assert_eq!(began.elapsed(), Duration::ZERO);

        for _ in 49..1000 {
            pace.pause_after(1000).await;
        }
        assert!((1000..1050).contains(&began.elapsed().as_millis()), "{:?}", began.elapsed());
    }

    #[test]
    fn only_a_rate_that_was_measured_for_long_enough_is_extrapolated() {
        const HOUR_MS: u64 = 3_600_000;
        let needed_hours = |hours: u64, bytes: u64| {
            let rate = MeasuredRate { elapsed: Duration::from_millis(hours * HOUR_MS), bytes };
            rate.overrun(700, Duration::from_millis(168 * HOUR_MS)).map(|slow| slow.needed_ms / HOUR_MS)
        };

        assert_eq!(needed_hours(24, 50), Some(336));
        assert_eq!(needed_hours(24, 100), None, "it just fits");
        assert_eq!(needed_hours(23, 1), None, "the measurement is too short");
        assert_eq!(needed_hours(200, 0), None, "there is no rate");
    }
}
