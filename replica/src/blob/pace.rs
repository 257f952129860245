//! Spreads the disk work of background coding evenly over time.
//!
//! A sync of the log waits for the transfers that the device has begun. Coding therefore moves one batch at a time, for
//! all shards of a node together, and rests after each.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::MutexGuard;
use tokio::time::{Instant, sleep, timeout_at};

/// Coding rests for this multiple of the time that it has worked.
pub const CODING_REST: u32 = 3;
/// The longest rest, however long the disk has stalled.
const REST_MAX: Duration = Duration::from_millis(500);

/// Whether a step of coding leaves the disk to requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CodingSpeed {
    Paced,
    /// Paced at first, and at full speed from this time on.
    PacedUntil(Instant),
    Full,
}

#[derive(Default)]
pub(super) struct CodingPace {
    turn: tokio::sync::Mutex<()>,
    /// The rest that the work so far has earned.
    owed: Mutex<Duration>,
}

impl CodingPace {
    /// Waits until the next batch may be read. Other paced readers wait until the result is dropped.
    pub async fn turn(&self, speed: CodingSpeed) -> Option<MutexGuard<'_, ()>> {
        let rested = async {
            let turn = self.turn.lock().await;
            let rest = std::mem::take(&mut *self.owed.lock());
            if !rest.is_zero() {
                sleep(rest).await;
            }
            turn
        };
        match speed {
            CodingSpeed::Paced => Some(rested.await),
            CodingSpeed::PacedUntil(end) if Instant::now() < end => timeout_at(end, rested).await.ok(),
            CodingSpeed::PacedUntil(_) | CodingSpeed::Full => None,
        }
    }

    /// Runs blocking work, and extends the next rest for it.
    pub fn counting<T>(&self, work: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let result = work();
        let mut owed = self.owed.lock();
        *owed = REST_MAX.min(*owed + began.elapsed() * CODING_REST);
        result
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn paced_readers_take_turns_and_rest_for_the_work_of_all() {
        let (pace, work) = (CodingPace::default(), Duration::from_millis(10));
        let first = pace.turn(CodingSpeed::Paced).now_or_never().expect("nothing is owed");
        assert!(pace.turn(CodingSpeed::Paced).now_or_never().is_none());
        (0..2).for_each(|_| pace.counting(|| std::thread::sleep(work)));
        assert!(pace.turn(CodingSpeed::Full).now_or_never().is_some());
        assert!(pace.turn(CodingSpeed::PacedUntil(Instant::now())).now_or_never().is_some());
        assert!(pace.turn(CodingSpeed::PacedUntil(Instant::now() + 1000 * work)).now_or_never().is_none());
        assert!(pace.turn(CodingSpeed::PacedUntil(Instant::now() + work)).await.is_none(), "its wait ends too");
        drop(first);

        let began = Instant::now();
        drop(pace.turn(CodingSpeed::Paced).await);
        assert!(began.elapsed() >= 2 * CODING_REST * work);
        assert!(pace.turn(CodingSpeed::Paced).now_or_never().is_some(), "a rest is taken once");
    }
}
