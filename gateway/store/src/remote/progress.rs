//! Detects a remote that has stopped reading a request body. Time spent waiting for the client does not count.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

/// The time since which the remote has been waited for; `None` while the client is waited for.
#[derive(Clone, Debug, Default)]
pub struct StallTimer(Arc<Mutex<Option<Instant>>>);

impl StallTimer {
    /// Starts the timer, because everything so far has been handed to the connection.
    pub fn store(&self) {
        *self.0.lock() = Some(Instant::now());
    }

    /// Stops the timer.
    pub fn client(&self) {
        *self.0.lock() = None;
    }

    pub fn has_run_for(&self, limit: Duration) -> bool {
        self.0.lock().is_some_and(|since| since.elapsed() >= limit)
    }

    /// Completes when the timer has run for `limit`.
    pub async fn stalled(&self, limit: Duration) {
        loop {
            let since = *self.0.lock();
            match since {
                Some(since) if since.elapsed() >= limit => return,
                Some(since) => sleep_until(since + limit).await,
                None => sleep(limit).await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_store_runs_out_of_time() {
        let (progress, start) = (StallTimer::default(), Instant::now());
        let turns = async {
            sleep(Duration::from_secs(100)).await;
            for _ in 0..5 {
                progress.store();
                sleep(Duration::from_secs(9)).await;
                progress.client();
                sleep(Duration::from_secs(20)).await;
            }
            progress.store();
            std::future::pending::<()>().await
        };
        tokio::select! {
            () = turns => unreachable!(),
            () = progress.stalled(Duration::from_secs(10)) => {}
        }
        assert_eq!(start.elapsed(), Duration::from_secs(100 + 5 * 29 + 10));
    }
}
