//! Times the reads or the writes of a disk, on the threads that make them.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::file::after_io;

/// The calls of one period. A call that is pending at its end counts with its age.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CallSample {
    /// The mean duration, weighted by duration, so that many calls to the page cache do not hide those to the device.
    pub wait: Duration,
    /// For how long any call was pending.
    pub busy: Duration,
    /// The syncs or reads that began.
    pub operations: u64,
    pub bytes: u64,
}

#[derive(Clone, Default)]
pub struct CallMeter(Arc<Mutex<MeterState>>);

#[derive(Default)]
struct MeterState {
    /// When each pending call began. There is at most one for each thread.
    pending: Vec<Instant>,
    busy_since: Option<Instant>,
    sample: CallSample,
    micros: u128,
    squared_micros: u128,
}

impl CallMeter {
    pub fn time<T>(&self, operations: u64, bytes: usize, call: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        self.0.lock().begin(began, operations, bytes as u64);
        let result = call();

        let state = self.0.clone();
        after_io(move || {
            let now = Instant::now();
            state.lock().end(began, now);
        });
        result
    }

    /// Ends a period and begins the next one.
    pub fn take(&self) -> CallSample {
        self.0.lock().take(Instant::now())
    }
}

impl MeterState {
    fn begin(&mut self, now: Instant, operations: u64, bytes: u64) {
        self.pending.push(now);
        self.busy_since.get_or_insert(now);
        self.sample.operations += operations;
        self.sample.bytes += bytes;
    }

    fn end(&mut self, began: Instant, now: Instant) {
        if let Some(index) = self.pending.iter().position(|pending| *pending == began) {
            self.pending.swap_remove(index);
        }
        self.record(now - began);

        if self.pending.is_empty()
            && let Some(since) = self.busy_since.take()
        {
            self.sample.busy += now - since;
        }
    }

    fn record(&mut self, duration: Duration) {
        self.micros += duration.as_micros();
        self.squared_micros += duration.as_micros().pow(2);
    }

    fn take(&mut self, now: Instant) -> CallSample {
        let pending = std::mem::take(&mut self.pending);
        pending.iter().for_each(|began| self.record(now - *began));
        let sample = CallSample {
            wait: Duration::from_micros((self.squared_micros / self.micros.max(1)) as u64),
            busy: self.sample.busy + self.busy_since.map_or(Duration::ZERO, |since| now - since),
            ..self.sample
        };

        *self = Self { pending, busy_since: self.busy_since.and(Some(now)), ..Self::default() };
        sample
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_pending_call_outweighs_many_short_ones() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut meter = MeterState::default();
        for ms in 0..100 {
            meter.begin(at(ms), 1, 10);
            meter.end(at(ms), at(ms + 1));
        }
        meter.begin(at(600), 1, 0);

        let figures = |sample: CallSample| (sample.wait.as_millis(), sample.busy.as_millis(), sample.operations);
        assert_eq!(figures(meter.take(at(1000))), (320, 500, 101));
        assert_eq!(figures(meter.take(at(2000))), (1400, 1000, 0));
        meter.end(at(600), at(2100));
        assert_eq!(figures(meter.take(at(3000))), (1500, 100, 0));
        assert_eq!(meter.take(at(4000)), CallSample::default());
    }
}
