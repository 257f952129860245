//! Point-in-time views of Redis, and range scans on them.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::layout;
use super::undo::{RowAddress, UndoLookup};
use super::{RedisShared, ViewExpired};
use crate::index::engine::{EngineError, EngineRow, EngineView, KeySpace};

/// The number of rows in the first page of a range and in later pages, by key space. Bodies are large.
const PAGES: [(usize, usize); 2] = [(16, 256), (2, 16)];

/// How often a waiting reader checks whether the engine has failed.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A point-in-time view. Its clones see the same rows.
pub struct RedisView {
    shared: Arc<RedisShared>,
    number: u64,
    /// Whether reads wait for an unresponsive Redis, as writes do.
    insist: bool,
}

impl RedisView {
    /// Opens a view of the current state.
    pub fn new(shared: Arc<RedisShared>, insist: bool) -> Self {
        let number = shared.undo.lock().open();
        Self { shared, number, insist }
    }

    /// The newest batch in the view.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// The seed of the row checksums.
    pub fn salt(&self) -> u64 {
        self.shared.salt
    }

    /// Queries the undo log, after waiting for any relevant batch that is in flight.
    fn settled<T>(&self, look: impl Fn(&super::Undo) -> Result<T, UndoLookup>) -> Result<T, EngineError> {
        let mut undo = self.shared.undo.lock();
        loop {
            match look(&undo) {
                Ok(settled) => return Ok(settled),
                Err(UndoLookup::UnderWay) => {
                    if let Some(lost) = self.shared.lost() {
                        return Err(lost);
                    }
                    // The writer ends this wait: its batch completes, or the engine fails, which happens without this
                    // lock.
                    self.shared.landed.wait_for(&mut undo, POLL_INTERVAL);
                }
                Err(_) => return Err(EngineError(Box::new(ViewExpired))),
            }
        }
    }
}

impl Clone for RedisView {
    fn clone(&self) -> Self {
        self.shared.undo.lock().reopen(self.number);
        Self { shared: self.shared.clone(), number: self.number, insist: self.insist }
    }
}

impl Drop for RedisView {
    fn drop(&mut self) {
        self.shared.undo.lock().close(self.number);
    }
}

impl EngineView for RedisView {
    fn get(&self, space: KeySpace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let (low, high) = layout::only(space, key);
        let current = self.shared.read(self.insist, &low, &high, 1)?.pop().map(|(_, value)| value);
        let place = (space, Bytes::copy_from_slice(key));
        let kept = crate::file::blocking(|| {
            self.settled(|undo| match undo.look(self.number, &place) {
                UndoLookup::Current => Ok(None),
                UndoLookup::Kept(value) => Ok(Some(value)),
                other => Err(other),
            })
        })?;
        Ok(kept.unwrap_or(current))
    }

    fn range<'a>(&'a self, space: KeySpace, from: &[u8], to: &[u8]) -> Box<dyn Iterator<Item = EngineRow> + Send + 'a> {
        Box::new(RedisRows::new(self.clone(), space, from, to))
    }
}

/// The rows of a view, fetched one page at a time.
pub struct RedisRows {
    view: RedisView,
    space: KeySpace,
    /// The start of the next page: `low` is the bound for Redis, and `from` the key for the undo log.
    low: Vec<u8>,
    from: Bytes,
    high: Vec<u8>,
    to: Bytes,
    limit: usize,
    fetched: std::vec::IntoIter<(Bytes, Bytes)>,
    done: bool,
}

impl RedisRows {
    /// Scans the rows with `from <= key < to`. An empty `to` means no upper bound.
    pub fn new(view: RedisView, space: KeySpace, from: &[u8], to: &[u8]) -> Self {
        let (low, high) = layout::between(space, from, to);
        Self {
            view,
            space,
            low,
            from: Bytes::copy_from_slice(from),
            high,
            to: Bytes::copy_from_slice(to),
            limit: PAGES[space as usize].0,
            fetched: Vec::new().into_iter(),
            done: !to.is_empty() && from >= to,
        }
    }

    /// Fetches the next page, which may be empty.
    fn fetch(&mut self) -> Result<(), EngineError> {
        let shared = &self.view.shared;
        let mut rows = shared.read(self.view.insist, &self.low, &self.high, self.limit)?;
        let last = rows.last().map(|(key, _)| key.clone()).filter(|_| rows.len() == self.limit);
        let place = |key: &Bytes| -> RowAddress { (self.space, key.clone()) };
        let (from, end) = (place(&self.from), last.as_ref().map(place));
        let to = match (&end, self.space) {
            (Some(last), _) => Bound::Included(last.clone()),
            (None, _) if !self.to.is_empty() => Bound::Excluded(place(&self.to)),
            (None, KeySpace::Records) => Bound::Excluded((KeySpace::Bodies, Bytes::new())),
            (None, KeySpace::Bodies) => Bound::Unbounded,
        };
        let number = self.view.number;
        let kept = crate::file::blocking(|| self.view.settled(|undo| undo.look_between(number, &from, to.as_ref())))?;
        if !kept.is_empty() {
            rows = overlaid(rows, kept);
        }
        match last {
            Some(last) => {
                self.low = layout::after(self.space, &last);
                self.from = [&last[..], &[0]].concat().into();
                self.limit = PAGES[self.space as usize].1;
            }
            None => self.done = true,
        }
        self.fetched = rows.into_iter();
        Ok(())
    }
}

/// Merges two sorted lists. For a key in both, the value from the undo log wins.
fn overlaid(rows: Vec<(Bytes, Bytes)>, kept: Vec<(Bytes, Option<Bytes>)>) -> Vec<(Bytes, Bytes)> {
    let mut merged = Vec::with_capacity(rows.len() + kept.len());
    let (mut rows, mut kept) = (rows.into_iter().peekable(), kept.into_iter().peekable());
    loop {
        let row_first = match (rows.peek(), kept.peek()) {
            (None, None) => return merged,
            (Some(_), None) => true,
            (None, Some(_)) => false,
            (Some((row, _)), Some((key, _))) => row < key,
        };
        if row_first {
            merged.extend(rows.next());
        } else if let Some((key, value)) = kept.next() {
            rows.next_if(|(row, _)| *row == key);
            merged.extend(value.map(|value| (key, value)));
        }
    }
}

impl Iterator for RedisRows {
    type Item = EngineRow;

    fn next(&mut self) -> Option<EngineRow> {
        loop {
            if let Some(row) = self.fetched.next() {
                return Some(Ok(row));
            }
            if self.done {
                return None;
            }
            if let Err(error) = self.fetch() {
                self.done = true;
                return Some(Err(error));
            }
        }
    }
}
