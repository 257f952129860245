//! Wall-clock time as an input.

/// Wall-clock time. Used for time stamps only, never for ordering.
pub trait Clock: Send + Sync + 'static {
    /// Milliseconds since the Unix epoch.
    fn unix_millis(&self) -> u64;

    /// The times that are possible while other clocks contradict this one, and it is not known which is right.
    fn doubt(&self) -> Option<TimeBounds> {
        None
    }

    /// Like [`doubt`](Self::doubt). Without any, both bounds are the current time.
    fn bounds(&self) -> TimeBounds {
        self.doubt().unwrap_or_else(|| {
            let now_ms = self.unix_millis();
            TimeBounds { earliest_ms: now_ms, latest_ms: now_ms }
        })
    }
}

/// The range of the current time, in Unix milliseconds. Locks end by the earliest time, and credentials by the latest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeBounds {
    pub earliest_ms: u64,
    pub latest_ms: u64,
}

/// The machine's clock.
pub struct SystemClock;

impl Clock for SystemClock {
    #[expect(clippy::disallowed_methods, reason = "this is the clock seam")]
    fn unix_millis(&self) -> u64 {
        let now = std::time::SystemTime::now();
        now.duration_since(std::time::UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
    }
}
