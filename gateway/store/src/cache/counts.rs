//! Cache tier counters since the process started.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

/// The counters of one tier.
#[derive(Debug, Default)]
pub struct TierCounters {
    /// Blocks that were found.
    pub hits: AtomicU64,
    /// Blocks that were requested and not found.
    pub misses: AtomicU64,
    /// Bytes of the blocks that were found.
    pub bytes: AtomicU64,
    /// Blocks that were discarded because they were corrupt or forged.
    pub unopened: AtomicU64,
    /// Lookups that failed or timed out.
    pub failures: AtomicU64,
}

impl TierCounters {
    /// Counts the result of a lookup and returns it.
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
