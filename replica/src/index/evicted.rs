//! Keeps the outcomes of clients' requests for a while after their [eviction](super::requests), because an SDK may wait
//! a minute before it retries.
//!
//! They are in memory only, and may differ between members. So `apply` never reads them; the leader does, before it
//! proposes a write.

use std::collections::{BTreeMap, VecDeque};

use holdfast_wire::id::RequestId;

/// An outcome is kept until its request is this many milliseconds old.
pub const KEEP_MS: u64 = 300_000;
/// The memory limit for one group, which is enough for about 20,000 uploads.
const BYTES_MAX: usize = 4 << 20;
/// The estimated memory of an outcome in addition to its row.
const OVERHEAD: usize = 112;

/// The row of an evicted request.
pub struct EvictedRow {
    pub request: RequestId,
    /// The time of its entry, in Unix milliseconds.
    pub at_ms: u64,
    pub row: Box<[u8]>,
}

#[derive(Clone, Debug, Default)]
pub struct EvictedOutcomes {
    rows: BTreeMap<RequestId, Box<[u8]>>,
    /// The requests with their times, oldest first.
    order: VecDeque<(RequestId, u64)>,
    bytes: usize,
}

impl EvictedOutcomes {
    pub fn row(&self, request: RequestId) -> Option<&[u8]> {
        self.rows.get(&request).map(|row| &**row)
    }

    pub fn keep(&mut self, EvictedRow { request, at_ms, row }: EvictedRow) {
        if !self.rows.contains_key(&request) {
            self.bytes += row.len() + OVERHEAD;
            self.rows.insert(request, row);
            self.order.push_back((request, at_ms));
        }
        while self.bytes > BYTES_MAX {
            self.drop_oldest();
        }
    }

    pub fn has_expired(&self, now_ms: u64) -> bool {
        self.order.front().is_some_and(|(_, at_ms)| now_ms.saturating_sub(*at_ms) >= KEEP_MS)
    }

    pub fn expire(&mut self, now_ms: u64) {
        while self.has_expired(now_ms) {
            self.drop_oldest();
        }
        self.order.shrink_to(2 * self.order.len());
    }

    fn drop_oldest(&mut self) {
        if let Some(row) = self.order.pop_front().and_then(|(request, _)| self.rows.remove(&request)) {
            self.bytes -= row.len() + OVERHEAD;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outcomes_are_bounded_by_memory_and_by_age() {
        let mut kept = EvictedOutcomes::default();
        for number in 0..5 {
            let row = vec![0; BYTES_MAX / 4 - OVERHEAD].into();
            kept.keep(EvictedRow { request: RequestId(number.into()), at_ms: number, row });
        }
        let known = |kept: &EvictedOutcomes| [0, 1, 2, 4].map(|number| kept.row(RequestId(number)).is_some());
        assert_eq!(known(&kept), [false, true, true, true]);
        kept.expire(KEEP_MS + 1);
        assert_eq!(known(&kept), [false, false, true, true]);
        kept.expire(KEEP_MS + 4);
        assert_eq!((kept.bytes, kept.order.capacity()), (0, 0));
    }
}
