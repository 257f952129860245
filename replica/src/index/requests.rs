//! Request deduplication: a repeated request gets the first outcome. Eviction depends only on the log entries, so all
//! members evict the same requests.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use holdfast_wire::id::RequestId;

use super::command::CommandOutcome;
use super::evicted::{self, EvictedOutcomes, EvictedRow};
use super::key::{self, Table};
use super::record::{self, AppliedRequest};
use super::rows::{GroupRows, read};
use super::{Index, IndexError};

/// The minimum number of requests that are kept.
pub const KEEP: usize = 4096;
/// Requests younger than this many milliseconds are kept.
pub const KEEP_MS: u64 = 60_000;
/// The maximum number of requests that are kept.
pub const MAX: usize = 1_000_000;
/// The maximum number of requests that one entry evicts, so that the first entry after a pause is not slow.
pub const EVICT_BATCH_SIZE: usize = 64;
/// The number of requests in a [`RequestPage`]: the capacity of a hash table with 2¹⁵ slots.
const PAGE: usize = 7 << 12;

/// Applied requests, by ID and in log order. Their outcomes are in [`Table::Requests`].
///
/// They are stored in pages, so that memory is freed after a burst and the clone for a split copies no requests.
#[derive(Clone, Debug, Default)]
pub struct Requests {
    /// All but the last are full.
    pages: VecDeque<Arc<RequestPage>>,
    /// The number of evicted requests in the first page.
    forgotten: usize,
    len: usize,
    pub evicted: EvictedOutcomes,
}

/// What a member knows about a request.
#[derive(Debug, PartialEq, Eq)]
pub enum Remembered {
    Nothing,
    Outcome(Box<CommandOutcome>),
    /// The request is being evicted, or a snapshot is being activated: look again.
    Moving,
}

#[derive(Clone, Debug, Default)]
struct RequestPage {
    /// Indexes into `order`.
    by_id: HashMap<RequestId, usize>,
    /// The log index and time of each request, and whether a client may repeat it.
    order: Vec<(u64, u64, bool)>,
}

impl Requests {
    pub fn load(rows: GroupRows<'_>) -> Result<Self, IndexError> {
        let mut requests = Self::default();
        for row in rows.under(&key::table(Table::Requests)) {
            let (suffix, value) = row?;
            let index = key::read_number(&suffix).ok_or(IndexError::Corrupt { table: Table::Requests as u8 })?;
            let seen: AppliedRequest = read(&suffix, record::decode(&value))?;
            requests.enter(index, seen.request, seen.at_ms);
        }
        Ok(requests)
    }

    /// The log index of the entry that first carried this request.
    pub fn find(&self, request: RequestId) -> Option<u64> {
        self.pages.iter().enumerate().rev().find_map(|(number, page)| {
            let place = *page.by_id.get(&request)?;
            (number > 0 || place >= self.forgotten).then(|| page.order[place].0)
        })
    }

    /// The log indexes of the requests to evict when one is added at `at_ms`, oldest first.
    pub fn leaving(&self, at_ms: u64) -> impl Iterator<Item = u64> + '_ {
        let with_new = self.len + 1;
        self.pages
            .iter()
            .flat_map(|page| &page.order)
            .skip(self.forgotten)
            .take(EVICT_BATCH_SIZE)
            .enumerate()
            .take_while(move |(before, (_, entered_ms, _))| {
                let left = with_new - before;
                left > MAX || (left > KEEP && at_ms.saturating_sub(*entered_ms) >= KEEP_MS)
            })
            .map(|(_, (index, ..))| *index)
    }

    /// The time from which a new request evicts a full batch; `None` if too few are kept for that.
    pub fn stale_at(&self) -> Option<u64> {
        let batch = self.pages.iter().flat_map(|page| &page.order).skip(self.forgotten).take(EVICT_BATCH_SIZE);
        (self.len >= KEEP + EVICT_BATCH_SIZE).then(|| batch.map(|(_, entered_ms, _)| entered_ms + KEEP_MS).max())?
    }

    /// Reads the rows of those among the oldest `count` requests that are kept in memory after their eviction.
    pub fn outlasting(&self, rows: GroupRows<'_>, count: usize, now_ms: u64) -> Result<Vec<EvictedRow>, IndexError> {
        let oldest = self.pages.iter().flat_map(|page| &page.order).skip(self.forgotten).take(count);
        oldest
            .filter(|(_, at_ms, is_of_client)| *is_of_client && now_ms.saturating_sub(*at_ms) < evicted::KEEP_MS)
            .map(|&(index, at_ms, _)| {
                let suffix = key::request(index);
                let row = rows.get(&suffix)?.ok_or(IndexError::Corrupt { table: Table::Requests as u8 })?;
                let seen: AppliedRequest = read(&suffix, record::decode(&row))?;
                Ok(EvictedRow { request: seen.request, at_ms, row: row[..].into() })
            })
            .collect()
    }

    /// Evicts the oldest `count` requests.
    pub fn forget(&mut self, count: usize) {
        self.len -= count;
        self.forgotten += count;
        self.pages.drain(..self.forgotten / PAGE);
        self.forgotten %= PAGE;
    }

    /// Records an applied request.
    pub fn enter(&mut self, index: u64, request: RequestId, at_ms: u64) {
        if self.pages.back().is_none_or(|page| page.order.len() == PAGE) {
            self.pages.push_back(Arc::default());
        }
        let page = Arc::make_mut(self.pages.back_mut().expect("the last page has room"));
        page.by_id.insert(request, page.order.len());
        page.order.push((index, at_ms, request.is_of_client()));
        self.len += 1;
    }
}

impl Index {
    /// The outcome of an applied request, also of one that was evicted recently.
    pub fn remembered(&self, request: RequestId) -> Result<Remembered, IndexError> {
        let first = {
            let requests = self.0.requests.read();
            if let Some(row) = requests.evicted.row(request) {
                let seen: AppliedRequest =
                    record::decode(row).map_err(|_| IndexError::Corrupt { table: Table::Requests as u8 })?;
                return Ok(Remembered::Outcome(Box::new(seen.outcome)));
            }
            requests.find(request)
        };
        let Some(first) = first else { return Ok(Remembered::Nothing) };
        let seen: Option<AppliedRequest> = self.reader().rows().record(&key::request(first))?;
        Ok(seen.map_or(Remembered::Moving, |seen| Remembered::Outcome(Box::new(seen.outcome))))
    }

    /// Whether an applied entry other than the one at `index` first carried this request.
    pub fn is_repeat(&self, request: RequestId, index: u64) -> bool {
        self.0.requests.read().find(request).is_some_and(|first| first != index)
    }

    /// The time of the last applied request, in Unix milliseconds.
    pub fn last_request_ms(&self) -> Option<u64> {
        self.0.requests.read().pages.back()?.order.last().map(|(_, at_ms, _)| *at_ms)
    }

    /// From when a new request would evict a full batch of remembered ones, in Unix milliseconds. Returns `None` if too
    /// few are remembered.
    pub fn requests_stale_at(&self) -> Option<u64> {
        self.0.requests.read().stale_at()
    }

    /// Whether [`expire_outcomes`](Self::expire_outcomes) would free memory.
    pub fn has_expired_outcomes(&self, now_ms: u64) -> bool {
        self.0.requests.read().evicted.has_expired(now_ms)
    }

    /// Drops the outcomes of evicted requests that are too old for a retry.
    pub fn expire_outcomes(&self, now_ms: u64) {
        self.0.requests.write().evicted.expire(now_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(count: usize, at_ms: u64) -> Requests {
        let mut requests = Requests::default();
        (0..count).for_each(|i| requests.enter(i as u64, RequestId(i as u128), at_ms));
        requests
    }

    #[test]
    fn old_requests_are_forgotten_only_beyond_the_count() {
        assert_eq!(filled(KEEP - 1, 0).leaving(u64::MAX).count(), 0);
        assert_eq!(filled(KEEP, 0).leaving(KEEP_MS).collect::<Vec<_>>(), [0]);
        assert_eq!(filled(KEEP, 0).leaving(KEEP_MS - 1).count(), 0);
        assert_eq!(filled(KEEP + 9, 0).leaving(KEEP_MS).count(), 10);
        assert_eq!(filled(KEEP + 1000, 0).leaving(KEEP_MS).count(), EVICT_BATCH_SIZE);
        assert_eq!(filled(KEEP + 9, 1000).leaving(0).count(), 0, "a clock that went back forgets nothing");
    }

    #[test]
    fn a_full_batch_is_evicted_from_the_time_at_which_it_is_stale() {
        assert_eq!(filled(KEEP + EVICT_BATCH_SIZE - 1, 7).stale_at(), None);
        let requests = filled(KEEP + EVICT_BATCH_SIZE, 7);
        assert_eq!(requests.stale_at(), Some(7 + KEEP_MS));
        assert_eq!(requests.leaving(7 + KEEP_MS).count(), EVICT_BATCH_SIZE);
    }

    #[test]
    fn beyond_the_cap_young_ones_are_forgotten_too() {
        assert_eq!(filled(MAX, 0).leaving(0).collect::<Vec<_>>(), [0]);
    }

    #[test]
    fn what_was_forgotten_is_not_found() {
        let mut requests = filled(3, 0);
        requests.forget(2);
        assert_eq!(requests.find(RequestId(1)), None);
        assert_eq!(requests.find(RequestId(2)), Some(2));
        requests.enter(3, RequestId(1), 0);
        assert_eq!(requests.find(RequestId(1)), Some(3));
    }

    #[test]
    fn halves_share_their_pages_and_go_their_own_ways() {
        let whole = filled(2 * PAGE + 1, 0);
        let (mut half, new) = (whole.clone(), RequestId(u128::MAX));
        half.forget(PAGE + 1);
        half.enter(u64::MAX, new, 0);
        assert!(Arc::ptr_eq(&half.pages[0], &whole.pages[1]));
        let (page, ids) = (PAGE as u64, [RequestId(0), RequestId(PAGE as u128), RequestId(PAGE as u128 + 1), new]);
        assert_eq!(ids.map(|id| half.find(id)), [None, None, Some(page + 1), Some(u64::MAX)]);
        assert_eq!(ids.map(|id| whole.find(id)), [Some(0), Some(page), Some(page + 1), None]);
        assert_eq!(half.leaving(KEEP_MS).next(), Some(page + 1));
    }
}
