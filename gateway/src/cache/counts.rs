//! What a tier counts, since the process started.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

/// The counters of one tier.
#[derive(Debug, Default)]
pub struct TierCounters {
    /// Blocks that it had.
    pub hits: AtomicU64,
    /// Blocks that it was asked for in vain.
    pub misses: AtomicU64,
    /// Bytes of those that it had.
    pub bytes: AtomicU64,
    /// Blocks that were damaged or forged, and so not believed.
    pub unopened: AtomicU64,
    /// Questions without an answer, or without one in time.
    pub failures: AtomicU64,
}

impl TierCounters {
    /// Counts what came of a question for a block, and gives it.
    pub(super) fn looked(&self, found: Option<Bytes>) -> Option<Bytes> {
        match &found {
            Some(bytes) => {
                self.hits.fetch_add(1, Ordering::Relaxed);
                self.bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
            }
            None => drop(self.misses.fetch_add(1, Ordering::Relaxed)),
        }
        found
    }
}
