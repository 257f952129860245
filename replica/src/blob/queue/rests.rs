//! Makes the jobs of one class take turns, and rest in between.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::sleep;

use super::class::RestRule;

/// Shorter rests are added up, because a timer would round each of them to a millisecond.
const REST_MIN: Duration = Duration::from_millis(2);
/// The longest rest, however long the disk has stalled.
const REST_MAX: Duration = Duration::from_secs(2);

pub(super) struct Rests {
    rule: RestRule,
    turns: Semaphore,
    /// The rest that the work so far has earned.
    owed: Mutex<Duration>,
}

impl Rests {
    pub fn new(rule: RestRule) -> Self {
        Self { rule, turns: Semaphore::new(rule.jobs), owed: Mutex::default() }
    }

    /// Waits until the next job may enter the queue. Its turn ends when the result is dropped.
    pub async fn turn(&self) -> SemaphorePermit<'_> {
        let turn = self.turns.acquire().await.expect("the semaphore is never closed");
        if let Some(rest) = self.take_rest() {
            sleep(rest).await;
        }
        turn
    }

    /// Extends the next rest for a job that has ended.
    pub fn charge(&self, took: Duration, has_clients: bool) {
        let factor = if has_clients { self.rule.busy } else { self.rule.idle };
        let mut owed = self.owed.lock();
        *owed = REST_MAX.min(*owed + took * factor);
    }

    fn take_rest(&self) -> Option<Duration> {
        let mut owed = self.owed.lock();
        (*owed >= REST_MIN).then(|| std::mem::take(&mut *owed))
    }
}
