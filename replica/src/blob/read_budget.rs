//! Limits what is being read ahead to the bytes that the device delivers in about a second.
//!
//! Every other read waits behind them. Without a limit, concurrent downloads from a throttled volume would miss their
//! timeouts, which they meet if they take turns chunk by chunk.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::reader::READ;
use crate::file::after_io;

/// The time in which the device should deliver everything that has been requested ahead.
const DELAY_TARGET: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct ReadBudget(Arc<Mutex<BudgetState>>);

#[derive(Default)]
struct BudgetState {
    requested: u64,
    limit: u64,
}

/// Bytes that have been requested ahead, and have not arrived yet.
pub(super) struct ReadPermit {
    state: Arc<Mutex<BudgetState>>,
    bytes: u64,
    /// These bytes, and all that were requested before them.
    queued_bytes: u64,
    began: Instant,
}

impl ReadBudget {
    /// Never refuses a lone request, or one that is no larger than a chunk.
    pub fn try_take(&self, bytes: u64) -> Option<ReadPermit> {
        let mut state = self.0.lock();
        let queued_bytes = state.requested + bytes;
        if state.requested > 0 && bytes > READ as u64 && queued_bytes > state.limit {
            return None;
        }

        state.requested = queued_bytes;
        Some(ReadPermit { state: self.0.clone(), bytes, queued_bytes, began: Instant::now() })
    }
}

impl ReadPermit {
    /// Called on a lane that has read the last of the bytes. Adapts the limit to the time that they took.
    pub fn arrived(self) {
        after_io(move || {
            let seconds = self.began.elapsed().as_secs_f64().max(1e-6);
            let deliverable = (self.queued_bytes as f64 * DELAY_TARGET.as_secs_f64() / seconds) as u64;

            // A throttle lets a short burst pass at full speed, so the limit grows only as far as it has been tried.
            let mut state = self.state.lock();
            state.limit = deliverable.min(state.limit.max(2 * self.queued_bytes));
            drop(state);
        });
    }
}

impl Drop for ReadPermit {
    fn drop(&mut self) {
        self.state.lock().requested -= self.bytes;
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    const MIB: u64 = 1 << 20;

    /// Offers 32 files of 1 MiB at once to a device of this rate, several times. Returns how many were last admitted.
    async fn admitted(budget: &ReadBudget, mib_per_second: u32) -> usize {
        let mut count = 0;
        for _ in 0..8 {
            let permits: Vec<ReadPermit> = (0..32).filter_map(|_| budget.try_take(MIB)).collect();
            count = permits.len();
            for permit in permits {
                sleep(Duration::from_secs(1) / mib_per_second).await;
                permit.arrived();
            }
        }
        count
    }

    #[tokio::test(start_paused = true)]
    async fn the_limit_follows_the_rate_of_the_device() {
        let budget = ReadBudget::default();
        assert_eq!(admitted(&budget, 100).await, 32);
        assert_eq!(admitted(&budget, 4).await, 4);
        assert_eq!(admitted(&budget, 1).await, 1);
        assert_eq!(admitted(&budget, 100).await, 32);
    }

    #[tokio::test(start_paused = true)]
    async fn quick_small_reads_do_not_admit_a_burst_of_large_ones() {
        let budget = ReadBudget::default();
        for _ in 0..100 {
            budget.try_take(100 << 10).unwrap().arrived();
        }

        let burst: Vec<ReadPermit> = (0..32).filter_map(|_| budget.try_take(MIB)).collect();
        assert_eq!(burst.len(), 1);
        assert!(budget.try_take(READ as u64).is_some());
    }
}
