//! A circuit breaker: requests to a store that keeps failing are rejected immediately, so that the store can recover.
//! Pure except for the lock.

use std::time::Duration;

use holdfast_wire::backoff::Backoff;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The number of consecutive failures after which the breaker opens.
const FAILURES: u32 = 5;
const COOLDOWN: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));

/// The circuit breaker of one store.
#[derive(Debug, Default)]
pub struct CircuitBreaker(Mutex<BreakerState>);

#[derive(Debug, Default)]
struct BreakerState {
    /// The number of consecutive failures.
    failures: u32,
    /// The breaker is open until this time; afterwards one request probes the store.
    rests: Option<(Instant, Backoff)>,
    trying: bool,
}

/// Permission to send one request. If it is dropped without a result, as when a client disconnects, it does not count.
#[derive(Debug)]
pub struct BreakerPermit<'a> {
    breaker: &'a CircuitBreaker,
    /// Whether this request is the probe after a cooldown.
    tries: bool,
}

impl CircuitBreaker {
    /// Returns an attempt unless the breaker is open.
    pub fn attempt(&self, now: Instant) -> Option<BreakerPermit<'_>> {
        let mut state = self.0.lock();
        let tries = match state.rests {
            None => false,
            Some((until, _)) if now < until || state.trying => return None,
            Some(_) => true,
        };
        state.trying |= tries;
        Some(BreakerPermit { breaker: self, tries })
    }

    /// Closes the breaker, because the store has responded.
    pub fn reset(&self) {
        let mut state = self.0.lock();
        (state.failures, state.rests) = (0, None);
    }
}

impl BreakerPermit<'_> {
    /// Records a success.
    pub fn worked(&self) {
        self.breaker.reset();
    }

    /// Records a failure.
    pub fn failed(&self, now: Instant) {
        let mut state = self.breaker.0.lock();
        state.failures += 1;
        state.rests = match state.rests {
            Some((_, cooldown)) if self.tries => {
                let cooldown = cooldown.after(1);
                Some((now + cooldown.delay(), cooldown))
            }
            None if state.failures >= FAILURES => Some((now + COOLDOWN.delay(), COOLDOWN)),
            // Requests that were in flight when the breaker opened add no information.
            rests => rests,
        };
    }
}

impl Drop for BreakerPermit<'_> {
    fn drop(&mut self) {
        if self.tries {
            self.breaker.0.lock().trying = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn after_five_failures_one_at_a_time_tries_ever_later() {
        let (breaker, start) = (CircuitBreaker::default(), Instant::now());
        let at = |ms| start + Duration::from_millis(ms);
        for _ in 0..4 {
            breaker.attempt(start).unwrap().failed(start);
        }
        breaker.attempt(start).unwrap().worked();
        for _ in 0..5 {
            breaker.attempt(start).unwrap().failed(start);
        }
        assert!(breaker.attempt(at(999)).is_none());
        let first = breaker.attempt(at(1000)).unwrap();
        assert!(breaker.attempt(at(1000)).is_none(), "one tries");
        drop(first);
        let second = breaker.attempt(at(1000)).expect("the first left without a word");
        second.failed(at(1000));
        drop(second);
        assert!(breaker.attempt(at(2999)).is_none(), "twice as long");
        let third = breaker.attempt(at(3000)).unwrap();
        third.worked();
        drop(third);
        assert!(breaker.attempt(at(3000)).is_some() && breaker.attempt(at(3000)).is_some());
    }
}
