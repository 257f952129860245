//! Exponential backoff. Pure: the caller supplies any randomness, and waits.

use std::iter::successors;
use std::time::Duration;

/// A delay that doubles up to a limit. To reset it, start again from the first value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    delay: Duration,
    max: Duration,
}

impl Backoff {
    /// Starts at `first`, which must not exceed `max`.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { delay: first, max }
    }

    /// For callers that limit the number of retries instead of the delay.
    pub const fn unlimited(first: Duration) -> Self {
        Self::new(first, Duration::MAX)
    }

    /// The current delay.
    pub fn delay(self) -> Duration {
        self.delay
    }

    /// The backoff after `failures` more failures.
    #[must_use]
    pub fn after(self, failures: u32) -> Self {
        Self { delay: self.delay.saturating_mul(2u32.saturating_pow(failures)).min(self.max), ..self }
    }

    /// Returns the current delay, and doubles it for the next call.
    pub fn next_delay(&mut self) -> Duration {
        std::mem::replace(self, self.after(1)).delay
    }

    /// Like [`next_delay`](Self::next_delay), with [`jitter`].
    pub fn next_jittered(&mut self, random: u64) -> Duration {
        jitter(self.next_delay(), random)
    }

    /// The delay before each of `retries` retries.
    pub fn delays(self, retries: usize) -> impl Iterator<Item = Duration> + Send {
        successors(Some(self), |backoff| Some(backoff.after(1))).map(Self::delay).take(retries)
    }
}

/// Shortens `delay` by up to half. `random` must be uniform.
pub fn jitter(delay: Duration, random: u64) -> Duration {
    delay.mul_f64(0.5 + 0.5 * (random >> 11) as f64 / (1u64 << 53) as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(100));

    #[test]
    fn delays_double_up_to_the_limit() {
        let expected = [10, 20, 40, 80, 100, 100].map(Duration::from_millis);
        assert_eq!(Vec::from_iter(BACKOFF.delays(6)), expected);
        let mut backoff = BACKOFF;
        for (failures, delay) in (0..).zip(expected) {
            assert_eq!(BACKOFF.after(failures).delay(), delay);
            assert_eq!(backoff.next_delay(), delay);
        }
    }

    #[test]
    fn no_number_of_failures_overflows() {
        assert_eq!(BACKOFF.after(u32::MAX).delay(), Duration::from_millis(100));
        assert_eq!(Backoff::unlimited(Duration::from_secs(1)).delays(100).last(), Some(Duration::MAX));
    }
}
