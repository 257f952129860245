//! Limits the load of background work, so that client requests come first.

use std::fmt;
use std::time::Duration;

use tokio::time::{Instant, sleep};

/// How long a worker pauses between two steps of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Throttle {
    /// The same time after every step.
    Fixed(Duration),
    /// This multiple of the time that the step took.
    Proportional(u32),
    /// As long as it takes to stay within this many bytes per second.
    Bandwidth(u64),
}

impl Throttle {
    /// Pauses after a step that started at `began` and processed `bytes`.
    pub async fn pause_after(self, began: Instant, bytes: u64) {
        let pause = match self {
            Self::Fixed(pause) => pause,
            Self::Proportional(factor) => factor * began.elapsed(),
            Self::Bandwidth(limit) => {
                Duration::from_secs_f64(bytes as f64 / limit.max(1) as f64).saturating_sub(began.elapsed())
            }
        };
        sleep(pause).await;
    }

    /// Pauses after a step that was not measured, which is enough for [`Fixed`](Self::Fixed).
    pub async fn pause(self) {
        self.pause_after(Instant::now(), 0).await;
    }
}

impl fmt::Display for Throttle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Fixed(pause) => write!(f, "{} ms between batches", pause.as_millis()),
            Self::Proportional(factor) => write!(f, "{}% of the time", 100 / (factor + 1)),
            Self::Bandwidth(limit) if limit >= 1 << 20 => write!(f, "{:.1} MiB/s", limit as f64 / f64::from(1 << 20)),
            Self::Bandwidth(limit) => write!(f, "{limit} B/s"),
        }
    }
}
