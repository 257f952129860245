//! Measures for how long jobs have been pending, and their recent rate in that time. Pure.

use std::time::Duration;

use tokio::time::Instant;

/// A period ends with the first job after this much busy time, or after [`PERIOD_JOBS`]. The rate covers the last
/// period and the current one. A moving average would need too long to forget a rate that was a thousand times as high.
const PERIOD: Duration = Duration::from_secs(1);
const PERIOD_JOBS: u32 = 64;
/// Jobs end out of order, so a period lasts longer if it has fewer of them than this.
const PERIOD_JOBS_MIN: u32 = 4;
/// After this long without a job, the rate is unknown.
const RATE_LIFETIME: Duration = Duration::from_secs(10);

/// The totals at one moment.
#[derive(Clone, Copy, Default)]
struct Totals {
    busy: Duration,
    cost: u64,
}

#[derive(Default)]
pub(super) struct WorkMeter {
    /// The number of jobs that are queued or running.
    pending: usize,
    /// When `pending` last became zero or ceased to be.
    since: Option<Instant>,
    /// The busy time before `since`, and the cost of all completed jobs.
    totals: Totals,
    last_period_start: Totals,
    period_start: Totals,
    period_jobs: u32,
}

impl WorkMeter {
    pub fn enter(&mut self, now: Instant) {
        if self.pending == 0 {
            self.since = Some(now);
        }
        self.pending += 1;
    }

    /// Ends a job that has done work of `cost`, which is 0 if it was dropped.
    pub fn leave(&mut self, cost: u64, now: Instant) {
        let busy = self.busy_time(now);
        self.pending -= 1;
        if self.pending == 0 {
            self.totals.busy = busy;
            self.since = Some(now);
        }
        if cost == 0 {
            return;
        }

        self.totals.cost += cost;
        self.period_jobs += 1;
        let is_over = self.period_jobs >= PERIOD_JOBS_MIN && busy >= self.period_start.busy + PERIOD;
        if is_over || self.period_jobs >= PERIOD_JOBS {
            self.last_period_start = self.period_start;
            self.period_start = Totals { busy, cost: self.totals.cost };
            self.period_jobs = 0;
        }
    }

    pub fn busy_since(&self) -> Option<Instant> {
        self.since.filter(|_| self.pending > 0)
    }

    /// Includes the jobs that are still pending, so a disk that hangs is busy.
    pub fn busy_time(&self, now: Instant) -> Duration {
        self.totals.busy + self.busy_since().map_or(Duration::ZERO, |since| now - since)
    }

    pub fn was_busy_within(&self, time: Duration, now: Instant) -> bool {
        self.pending > 0 || self.since.is_some_and(|since| now - since < time)
    }

    /// The completed cost per second of busy time; 0 if that is unknown.
    pub fn rate(&self, now: Instant) -> u64 {
        let busy = self.busy_time(now).saturating_sub(self.last_period_start.busy);
        if busy.is_zero() || !self.was_busy_within(RATE_LIFETIME, now) {
            return 0;
        }
        ((self.totals.cost - self.last_period_start.cost) as f64 / busy.as_secs_f64()) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlapping_jobs_count_once_and_idle_time_does_not_count() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut meter = WorkMeter::default();
        meter.enter(at(0));
        meter.enter(at(1));
        meter.leave(600, at(2));
        assert_eq!(meter.busy_time(at(3)), Duration::from_secs(3));
        assert_eq!(meter.rate(at(3)), 200);

        meter.leave(300, at(3));
        assert_eq!(meter.busy_time(at(4)), Duration::from_secs(3));
        assert_eq!([meter.rate(at(4)), meter.rate(at(20))], [300, 0]);
    }
}
