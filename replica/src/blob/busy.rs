//! Measures for how long a disk has had work pending.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Sums the time in which at least one job was queued or running. Clones share their state.
#[derive(Clone, Default)]
pub(super) struct BusyMeter(Arc<Mutex<BusyState>>);

#[derive(Default)]
struct BusyState {
    pending: usize,
    /// The start of the current busy period.
    since: Option<Instant>,
    /// The length of all earlier periods.
    earlier: Duration,
}

impl BusyState {
    fn total(&self) -> Duration {
        self.earlier + self.since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

/// Counts as pending until it is dropped.
pub(super) struct PendingJob(BusyMeter);

impl BusyMeter {
    pub fn enter(&self) -> PendingJob {
        let mut state = self.0.lock();
        state.pending += 1;
        state.since.get_or_insert_with(Instant::now);
        PendingJob(self.clone())
    }

    /// Includes the jobs that are still pending, so a disk that hangs is busy.
    pub fn total(&self) -> Duration {
        self.0.lock().total()
    }
}

impl Drop for PendingJob {
    fn drop(&mut self) {
        let mut state = self.0.0.lock();
        state.pending -= 1;
        if state.pending == 0 {
            state.earlier = state.total();
            state.since = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn overlapping_jobs_count_once_and_idle_time_does_not_count() {
        let second = Duration::from_secs(1);
        let meter = BusyMeter::default();
        let first = meter.enter();
        sleep(second).await;
        let overlapping = meter.enter();
        sleep(second).await;
        drop(first);
        sleep(second).await;
        assert_eq!(meter.total(), 3 * second);

        drop(overlapping);
        sleep(second).await;
        assert_eq!(meter.total(), 3 * second);
    }
}
