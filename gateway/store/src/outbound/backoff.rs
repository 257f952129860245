//! Exponential backoff for requests to external systems.

use std::iter::successors;
use std::time::Duration;

/// Returns the delays before each of `retries` retries. Each is twice as long as the previous one.
pub fn backoff(first: Duration, retries: usize) -> impl Iterator<Item = Duration> + Send {
    successors(Some(first), |delay| delay.checked_mul(2)).take(retries)
}
