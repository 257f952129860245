//! Whether the other store still takes a body. Time in which the client is waited for does not count: its pace is watched where it comes in.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

/// Since when the store has owed a sign of life; `None`: it is the client's turn.
#[derive(Clone, Debug, Default)]
pub struct StallTimer(Arc<Mutex<Option<Instant>>>);

impl StallTimer {
    /// It is the store's turn: everything so far was handed to its connection.
    pub fn store(&self) {
        *self.0.lock() = Some(Instant::now());
    }

    /// It is the client's turn.
    pub fn client(&self) {
        *self.0.lock() = None;
    }

    /// Resolves when it has been the store's turn for so long.
    pub async fn stalled(&self, patience: Duration) {
        loop {
            let since = *self.0.lock();
            match since {
                Some(since) if since.elapsed() >= patience => return,
                Some(since) => sleep_until(since + patience).await,
                None => sleep(patience).await,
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
