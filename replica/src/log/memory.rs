//! The in-memory state of one group's log. This module is pure; callers do the locking and waiting.
//!
//! It has two views: the *accepted* state, which is readable at once, and the *written* state, which is durable, has
//! file locations, and follows the first in log order.

use std::collections::VecDeque;

use bytes::Bytes;

use super::record::{GroupCheckpoint, entry_bytes};
use super::{LogEntry, RecordLocation};
use crate::position::{Ballot, Position};

/// Consecutive entries of one leader, up to the next run.
#[derive(Clone, Copy, Debug)]
struct LeaderRun {
    from: u64,
    position: Position,
}

/// A group's entries, vote, and purge and commit positions.
#[derive(Default)]
pub struct InMemoryLog {
    pub ballot: Option<Ballot>,
    pub purged: Option<Position>,
    pub committed: Option<Position>,
    first: u64,
    next: u64,
    runs: VecDeque<LeaderRun>,
    /// Payloads of the last entries.
    cache: VecDeque<Bytes>,
    /// Entries from here on must stay in the cache.
    unwritten: u64,
    truncations: u64,
    /// The group has left this node, so nothing more is written for it.
    pub forgotten: bool,
    pub written: DurableState,
}

/// The durable view.
#[derive(Default)]
pub struct DurableState {
    pub ballot: Option<Ballot>,
    pub purged: Option<Position>,
    pub committed: Option<Position>,
    pub last: Option<Position>,
    first: u64,
    places: VecDeque<RecordLocation>,
    truncations: u64,
    bytes: u64,
}

/// Where to read one entry from.
pub enum PlannedRead {
    Cached(LogEntry),
    Stored(Position, RecordLocation),
}

impl InMemoryLog {
    /// Builds the state from the result of recovery.
    pub fn recovered(state: GroupCheckpoint, entries: impl Iterator<Item = (Position, RecordLocation)>) -> Self {
        let GroupCheckpoint { ballot, purged, committed, last, first } = state;
        let written = DurableState { ballot, purged, committed, last, first, ..DurableState::default() };
        let mut memory = Self { ballot, purged, committed, first, next: first, written, ..Self::default() };
        for (position, place) in entries {
            memory.note(position);
            memory.written.places.push_back(place);
            memory.written.bytes += entry_bytes(place.len as usize);
        }
        memory.unwritten = memory.next;
        memory
    }

    /// Whether nothing was ever written for this group.
    pub fn is_blank(&self) -> bool {
        self.ballot.is_none() && self.last().is_none() && self.committed.is_none()
    }

    fn is_empty(&self) -> bool {
        self.first == self.next
    }

    /// The half-open range of entry indexes.
    pub fn range(&self) -> (u64, u64) {
        (self.first, self.next)
    }

    /// The number of truncations so far.
    pub fn truncations(&self) -> u64 {
        self.truncations
    }

    /// The last entry, purged or not.
    pub fn last(&self) -> Option<Position> {
        if self.is_empty() { self.purged } else { self.position(self.next - 1) }
    }

    /// The position of an entry, if the log has it.
    pub fn position(&self, index: u64) -> Option<Position> {
        if !(self.first..self.next).contains(&index) {
            return None;
        }
        let run = &self.runs[self.runs.partition_point(|run| run.from <= index) - 1];
        Some(Position { index, ..run.position })
    }

    fn note(&mut self, position: Position) {
        let same = |run: &LeaderRun| (run.position.term, run.position.node) == (position.term, position.node);
        if !self.runs.back().is_some_and(same) {
            self.runs.push_back(LeaderRun { from: position.index, position });
        }
        self.next = position.index + 1;
    }

    /// Whether `index` may be appended: directly after the last entry, or anywhere if the log has never had one.
    pub fn follows(&self, index: u64) -> bool {
        index == self.next || (self.is_empty() && self.purged.is_none())
    }

    /// Appends an entry, which must follow the last one.
    pub fn append(&mut self, entry: &LogEntry) {
        let index = entry.position.index;
        if self.is_empty() {
            self.first = index;
            self.next = index;
            self.unwritten = index;
        }
        self.note(entry.position);
        self.cache.push_back(entry.payload.clone());
    }

    /// Removes the entries after `keep`. Returns whether there were any.
    pub fn truncate_after(&mut self, keep: Option<Position>) -> bool {
        let next = keep.map_or(self.first, |position| position.index + 1).max(self.first);
        if next >= self.next {
            return false;
        }
        let gone = (self.next - next) as usize;
        self.cache.truncate(self.cache.len().saturating_sub(gone));
        while self.runs.back().is_some_and(|run| run.from >= next) {
            self.runs.pop_back();
        }
        self.next = next;
        self.unwritten = self.unwritten.min(next);
        self.truncations += 1;
        true
    }

    /// Removes the entries up to `upto`. Returns whether the purge position advanced.
    pub fn purge(&mut self, upto: Position) -> bool {
        if self.purged.is_some_and(|purged| purged.index >= upto.index) {
            return false;
        }
        self.purged = Some(upto);
        let first = upto.index + 1;
        if first >= self.next {
            self.next = first;
            self.unwritten = first;
            self.cache.clear();
            self.runs.clear();
        } else {
            self.cache.drain(..self.cache.len().saturating_sub((self.next - first) as usize));
            while self.runs.get(1).is_some_and(|run| run.from <= first) {
                self.runs.pop_front();
            }
        }
        self.first = first;
        true
    }

    fn cached_from(&self) -> u64 {
        self.next - self.cache.len() as u64
    }

    /// Whether all entries from `index` on are in memory.
    pub fn is_cached(&self, index: u64) -> bool {
        self.cached_from() <= index.max(self.first)
    }

    /// Evicts cached payloads up to `upto`, as far as they can be read from a segment.
    pub fn evict(&mut self, upto: u64) {
        let end = (upto + 1).min(self.unwritten);
        let count = end.saturating_sub(self.cached_from()) as usize;
        self.cache.drain(..count.min(self.cache.len()));
    }

    /// Locates the existing entries of `from..to`, up to `max` payload bytes but at least one entry.
    pub fn plan(&self, from: u64, to: u64, max: usize) -> Vec<PlannedRead> {
        let (from, to) = (from.max(self.first), to.min(self.next));
        let mut planned = Vec::with_capacity(to.saturating_sub(from).min(1024) as usize);
        let mut left = max;
        let cached_from = self.cached_from();
        let mut run = self.runs.partition_point(|run| run.from <= from).saturating_sub(1);
        for index in from..to {
            while self.runs.get(run + 1).is_some_and(|next| next.from <= index) {
                run += 1;
            }
            let position = Position { index, ..self.runs[run].position };
            let (len, one) = if index >= cached_from {
                let payload = &self.cache[(index - cached_from) as usize];
                (payload.len(), PlannedRead::Cached(LogEntry { position, payload: payload.clone() }))
            } else {
                let place = self.written.places[(index - self.written.first) as usize];
                (place.len as usize, PlannedRead::Stored(position, place))
            };
            if len > left && !planned.is_empty() {
                break;
            }
            left = left.saturating_sub(len);
            planned.push(one);
        }
        planned
    }

    /// Like [`plan`](Self::plan), but locates only durable entries, and in their segments even if they are cached, so
    /// that they can be verified. Returns nothing while a truncation is in progress.
    pub fn plan_stored(&self, from: u64, max: usize) -> Vec<PlannedRead> {
        if self.written.truncations != self.truncations {
            return Vec::new();
        }
        let from = from.max(self.first).max(self.written.first);
        let to = self.unwritten.min(self.written.next()).min(self.next);
        let mut planned = Vec::new();
        let mut left = max;
        let mut run = self.runs.partition_point(|run| run.from <= from).saturating_sub(1);
        for index in from..to {
            while self.runs.get(run + 1).is_some_and(|next| next.from <= index) {
                run += 1;
            }
            let place = self.written.places[(index - self.written.first) as usize];
            if place.len as usize > left && !planned.is_empty() {
                break;
            }
            left = left.saturating_sub(place.len as usize);
            planned.push(PlannedRead::Stored(Position { index, ..self.runs[run].position }, place));
        }
        planned
    }

    /// Called when a write of this group has become durable. Allows the written entries to be evicted from the cache.
    pub fn settle(&mut self) {
        // While a truncation is in progress, an index may refer to different entries in the two views.
        if self.written.truncations == self.truncations {
            self.unwritten = self.unwritten.max(self.written.next().min(self.next));
        }
    }
}

impl DurableState {
    fn next(&self) -> u64 {
        self.first + self.places.len() as u64
    }

    /// The size of the entries in bytes, including record overhead.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The state of the group to record at the start of a new segment.
    pub fn restated(&self) -> GroupCheckpoint {
        let Self { ballot, purged, committed, last, first, .. } = *self;
        GroupCheckpoint { ballot, purged, committed, last, first }
    }

    /// Records that an entry has become durable.
    pub fn append(&mut self, position: Position, place: RecordLocation) {
        if self.places.is_empty() {
            self.first = position.index;
        }
        self.places.push_back(place);
        self.bytes += entry_bytes(place.len as usize);
        self.last = Some(position);
    }

    /// Records that a truncation has become durable. Returns the locations that are no longer needed.
    pub fn truncate_after(&mut self, keep: Option<Position>) -> Vec<RecordLocation> {
        self.truncations += 1;
        let next = keep.map_or(self.first, |position| position.index + 1).max(self.first);
        let count = (next - self.first).min(self.places.len() as u64) as usize;
        let gone = self.places.split_off(count);
        self.last = if self.places.is_empty() { self.purged } else { keep };
        self.drop_bytes(gone.into())
    }

    /// Records that a purge has become durable. Returns the locations that are no longer needed.
    pub fn purge(&mut self, upto: Position) -> Vec<RecordLocation> {
        self.purged = Some(upto);
        let count = (upto.index + 1).saturating_sub(self.first).min(self.places.len() as u64) as usize;
        let gone = self.places.drain(..count).collect();
        self.first = upto.index + 1;
        if self.places.is_empty() {
            self.last = Some(upto);
        }
        self.drop_bytes(gone)
    }

    /// Clears the state of a removed group. Returns all of its locations.
    pub fn forget(&mut self) -> Vec<RecordLocation> {
        std::mem::take(self).places.into()
    }

    fn drop_bytes(&mut self, gone: Vec<RecordLocation>) -> Vec<RecordLocation> {
        self.bytes -= gone.iter().map(|place| entry_bytes(place.len as usize)).sum::<u64>();
        gone
    }
}
