//! Acknowledges a request as soon as its entry is durable in the leader's own log.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_wire::id::RequestId;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::index::command::Envelope;

/// The requests that are waiting for an acknowledgement before commit. Clones are cheap and share their state.
#[derive(Clone)]
pub struct EarlyAcks {
    waiting: Arc<Mutex<HashMap<RequestId, oneshot::Sender<u64>>>>,
    /// The index of the last entry that is not a client write. Such an entry may change the outcome of later writes.
    change: Arc<AtomicU64>,
    /// The index of one entry that is timed until it is applied, and when it was proposed.
    timed: Arc<Mutex<Option<(u64, Instant)>>>,
}

/// A waiting request, which is unregistered on drop.
pub struct EarlyAckWaiter {
    early: EarlyAcks,
    request: RequestId,
    /// Receives the log index once the entry is on this node's disk.
    pub durable: oneshot::Receiver<u64>,
}

impl EarlyAcks {
    /// Starts with a log that ends at `last`. Existing entries are not inspected, so they all count as changes.
    pub fn new(last: u64) -> Self {
        Self { waiting: Arc::default(), change: Arc::new(AtomicU64::new(last)), timed: Arc::default() }
    }

    /// For how long an entry is known to have waited for its commit. Call it before proposing the entry at `next`.
    pub fn commit_lag(&self, applied: u64, next: u64, now: Instant) -> Duration {
        let mut timed = self.timed.lock();
        timed.take_if(|(index, _)| *index <= applied || *index > next);

        let (_, proposed) = *timed.get_or_insert((next, now));
        now.saturating_duration_since(proposed)
    }

    /// Whether no durable entry after `applied` can change the outcome of a write.
    pub fn is_settled(&self, applied: u64) -> bool {
        self.change.load(Ordering::Acquire) <= applied
    }

    /// Registers `request` before it is proposed.
    pub fn wait(&self, request: RequestId) -> EarlyAckWaiter {
        let (sender, durable) = oneshot::channel();
        self.waiting.lock().insert(request, sender);
        EarlyAckWaiter { early: self.clone(), request, durable }
    }

    /// Notifies the requests whose entries, given as index and payload, the log has just synced.
    pub fn synced<'a>(&self, entries: impl Iterator<Item = (u64, &'a [u8])>) {
        for (index, payload) in entries {
            let Some((request, write)) = Envelope::peek(payload) else { continue };
            if !write {
                self.change.fetch_max(index, Ordering::Release);
            }
            let Some(request) = request else { continue };
            let mut waiting = self.waiting.lock();
            // A coded write is an earlier attempt of the waiting request, and `apply` may refuse it.
            if waiting.contains_key(&request)
                && !Envelope::is_coded_write(payload)
                && let Some(sender) = waiting.remove(&request)
            {
                // The receiver may have been dropped.
                let _ = sender.send(index);
            }
        }
    }
}

impl Drop for EarlyAckWaiter {
    fn drop(&mut self) {
        self.early.waiting.lock().remove(&self.request);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_has_left_is_forgotten() {
        let early = EarlyAcks::new(0);
        let (one, two) = (early.wait(RequestId(1)), early.wait(RequestId(2)));
        drop(one);
        assert_eq!(early.waiting.lock().keys().collect::<Vec<_>>(), [&RequestId(2)]);
        drop(two);
        assert!(early.waiting.lock().is_empty());
    }
}
