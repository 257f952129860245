//! Time without the stalls of this process.
//!
//! A process that is paused or short of CPU does not read its sockets, so it must not take that time for a peer's
//! silence. It recognizes a stall by a timer that fires late. Use this time only to decide how long to wait. A lease
//! that protects data must expire in real time.

use std::pin::Pin;
use std::time::Duration;

use tokio::time::Instant;
use tokio::time::error::Elapsed;

use crate::planted::PlantedBug;

/// Timers of a healthy process are late by less than this.
const TOLERANCE: Duration = Duration::from_millis(10);
/// The second half of a timeout is divided into this many timers, each of which can reveal a stall.
const STEPS: u32 = 16;

/// A clock that stands still while its owner's timer is overdue.
#[derive(Clone, Copy, Debug)]
pub struct AwakeClock {
    due: Instant,
    stalled: Duration,
}

impl AwakeClock {
    pub fn new(now: Instant) -> Self {
        Self { due: now, stalled: Duration::ZERO }
    }

    /// The reading at the real time `now`. Compare it only with other readings of this clock.
    pub fn read(&self, now: Instant) -> Instant {
        now - (self.stalled + stall(self.due, now))
    }

    /// Notes that the owner is running, and will call again at `due`.
    pub fn wind(&mut self, now: Instant, due: Instant) {
        self.stalled += stall(self.due, now);
        self.due = due;
    }
}

/// For how long this process has stalled, if a timer for `due` fires at `now`.
pub fn stall(due: Instant, now: Instant) -> Duration {
    let late = now.saturating_duration_since(due + TOLERANCE);
    if late.is_zero() || PlantedBug::StallCounted.is_planted() { Duration::ZERO } else { late }
}

/// Like [`tokio::time::timeout`], but stalls extend the limit. Work that takes under half of it costs one timer.
pub async fn timeout<F: Future>(limit: Duration, mut work: Pin<&mut F>) -> Result<F::Output, Elapsed> {
    let mut due = Instant::now() + limit / 2;
    let mut steps_left = STEPS;
    loop {
        match tokio::time::timeout_at(due, work.as_mut()).await {
            Err(_) if steps_left > 0 => steps_left -= 1,
            result => return result,
        }
        due += stall(due, Instant::now()) + limit / (2 * STEPS);
    }
}

/// Like [`timeout`], with the time until `deadline` as the limit.
pub fn timeout_at<F: Future>(deadline: Instant, work: Pin<&mut F>) -> impl Future<Output = Result<F::Output, Elapsed>> {
    timeout(deadline.saturating_duration_since(Instant::now()), work)
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::pin::pin;

    use tokio::time::{advance, sleep};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_healthy_process_times_out_punctually() {
        let began = Instant::now();
        assert!(timeout(SECOND, pin!(pending::<()>())).await.is_err());
        assert_eq!(began.elapsed(), SECOND);
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_that_is_read_after_a_stall_is_in_time() {
        let response = pin!(sleep(5 * SECOND + SECOND / 10));
        let (waited, ()) = tokio::join!(biased; timeout(SECOND, response), advance(5 * SECOND));
        assert!(waited.is_ok());
    }
}
