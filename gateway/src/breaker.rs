//! Leaves a store alone that keeps failing, so that whoever asks learns that at once and it can recover. Pure but for the lock.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Failures in a row after which it rests.
const FAILURES: u32 = 5;
/// The first rest; each further one is twice as long.
const FIRST: Duration = Duration::from_secs(1);
/// The longest.
const LONGEST: Duration = Duration::from_secs(30);

/// How a store has been doing.
#[derive(Debug, Default)]
pub struct CircuitBreaker(Mutex<BreakerState>);

#[derive(Debug, Default)]
struct BreakerState {
    /// In a row.
    failures: u32,
    /// It is left alone until then; afterwards one request tries.
    rests: Option<(Instant, Duration)>,
    trying: bool,
}

/// Leave to ask. Dropped without a word, as when a client leaves, it says nothing of the store.
#[derive(Debug)]
pub struct BreakerPermit<'a> {
    breaker: &'a CircuitBreaker,
    /// Whether it is the one that tries after a rest.
    tries: bool,
}

impl CircuitBreaker {
    /// Whether the store may be asked now.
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
}

impl BreakerPermit<'_> {
    /// The store answered as one that works.
    pub fn worked(&self) {
        let mut state = self.breaker.0.lock();
        (state.failures, state.rests) = (0, None);
    }

    /// It did not.
    pub fn failed(&self, now: Instant) {
        let mut state = self.breaker.0.lock();
        state.failures += 1;
        state.rests = match state.rests {
            Some((_, rest)) if self.tries => {
                let rest = (rest * 2).min(LONGEST);
                Some((now + rest, rest))
            }
            None if state.failures >= FAILURES => Some((now + FIRST, FIRST)),
            // What was under way when the rest began says nothing new.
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
