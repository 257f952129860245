//! Gathers the files of a refill, so that they reach the disk together and share its syncs.
//!
//! Files arrive at the pace of their sources, and would otherwise be committed one or two at a time. A fetch frees its
//! slot once it has all its bytes, so the wait does not slow the refill. No file waits without a backlog behind it.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;

/// A batch is committed when it has this many files, or when its first has waited for [`MAX_WAIT`].
const BATCH_FILES: usize = 32;
const MAX_WAIT: Duration = Duration::from_millis(500);
/// The most unfinished files of a refill: one batch gathers while another is committed.
pub const MOST_FILES: usize = 2 * BATCH_FILES;

tokio::task_local! {
    static SLOT: Cell<Option<FetchSlot>>;
}

/// The fetches of one refill, and the files that wait for their commit.
#[derive(Default)]
pub struct RefillBatch {
    state: Mutex<BatchState>,
    slot_freed: Notify,
    released: Notify,
}

#[derive(Default)]
struct BatchState {
    fetching: usize,
    waiting: usize,
    has_backlog: bool,
}

/// Counts as a fetch until the file has all its bytes, or the fetch has ended.
pub struct FetchSlot {
    batch: Arc<RefillBatch>,
    is_batched: bool,
}

impl RefillBatch {
    /// Counts a new fetch, whose file joins the batch.
    pub fn slot(self: &Arc<Self>) -> FetchSlot {
        self.state.lock().fetching += 1;
        FetchSlot { batch: self.clone(), is_batched: true }
    }

    /// Counts a new fetch, whose file is committed at once.
    pub fn unbatched_slot(self: &Arc<Self>) -> FetchSlot {
        let mut slot = self.slot();
        slot.is_batched = false;
        slot
    }

    /// The number of slots in use.
    pub fn fetching(&self) -> usize {
        self.state.lock().fetching
    }

    /// Waits until a slot has been freed since the last call; one waiter at a time.
    pub async fn slot_freed(&self) {
        self.slot_freed.notified().await;
    }

    /// Reports how many fetches have yet to start. Files wait only while those could fill a batch.
    pub fn set_backlog(&self, fetches: usize) {
        let has_backlog = fetches >= BATCH_FILES;
        self.state.lock().has_backlog = has_backlog;
        if !has_backlog {
            self.release();
        }
    }

    async fn join(&self) {
        let released = self.released.notified();
        let is_complete = {
            let mut state = self.state.lock();
            state.waiting += 1;
            !state.has_backlog || state.waiting >= BATCH_FILES
        };

        if is_complete || timeout(MAX_WAIT, released).await.is_err() {
            self.release();
        }
    }

    fn release(&self) {
        self.state.lock().waiting = 0;
        self.released.notify_waiters();
    }
}

impl FetchSlot {
    /// Gives the slot to the first file that `fetch` commits.
    pub fn scope<F: Future>(self, fetch: F) -> impl Future<Output = F::Output> {
        SLOT.scope(Cell::new(Some(self)), fetch)
    }
}

impl Drop for FetchSlot {
    fn drop(&mut self) {
        self.batch.state.lock().fetching -= 1;
        self.batch.slot_freed.notify_one();
    }
}

/// If the caller is a fetch of a refill, frees its slot and waits for the rest of its batch.
pub(super) async fn wait_for_batch() {
    let Ok(Some(slot)) = SLOT.try_with(Cell::take) else { return };
    let batch = slot.is_batched.then(|| slot.batch.clone());
    drop(slot);

    if let Some(batch) = batch {
        batch.join().await;
    }
}

#[cfg(test)]
mod tests {
    use futures::future::{join, join_all};
    use tokio::time::{Instant, sleep};

    use super::*;

    async fn wait_of(slots: Vec<FetchSlot>) -> Duration {
        let began = Instant::now();
        join_all(slots.into_iter().map(|slot| slot.scope(wait_for_batch()))).await;
        began.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn files_wait_only_for_an_incomplete_batch_with_a_backlog() {
        let batch = Arc::<RefillBatch>::default();
        let slots = |count: usize| -> Vec<FetchSlot> { (0..count).map(|_| batch.slot()).collect() };
        assert_eq!(wait_of(slots(3)).await, Duration::ZERO);

        batch.set_backlog(1000);
        assert_eq!(wait_of(slots(3)).await, MAX_WAIT);
        assert_eq!(wait_of(slots(BATCH_FILES)).await, Duration::ZERO);
        assert_eq!(wait_of(vec![batch.unbatched_slot()]).await, Duration::ZERO);
        assert_eq!(batch.fetching(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiting_file_has_no_slot_and_is_released_when_the_backlog_ends() {
        let batch = Arc::<RefillBatch>::default();
        batch.set_backlog(1000);
        let slot = batch.slot();
        assert_eq!(batch.fetching(), 1);

        let end_backlog = async {
            batch.slot_freed().await;
            assert_eq!(batch.fetching(), 0);
            sleep(MAX_WAIT / 5).await;
            batch.set_backlog(0);
        };
        assert_eq!(join(wait_of(vec![slot]), end_backlog).await.0, MAX_WAIT / 5);
    }
}
