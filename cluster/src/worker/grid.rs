//! Aligns periodic waits, so that they share wake-ups. On an idle node, waking the process costs more than the work.

use std::time::Duration;

use tokio::time::Instant;

/// The distance between two points of the grid.
const TICK: Duration = Duration::from_millis(200);

/// The multiples of [`TICK`] from a common start.
#[derive(Clone, Copy, Debug)]
pub struct Grid(Instant);

impl Grid {
    pub(super) fn new() -> Self {
        Self(Instant::now())
    }

    /// The last point of the grid within `interval` from now, so that alignment never makes a wait longer. An interval
    /// shorter than a tick is not aligned.
    pub fn after(self, interval: Duration) -> Instant {
        let due = Instant::now() + interval;
        if interval < TICK {
            return due;
        }
        due - Duration::from_nanos(((due - self.0).as_nanos() % TICK.as_nanos()) as u64)
    }
}
