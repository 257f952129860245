//! What a sender has achieved and not yet reported, and how far the cursor may move. Pure.
//!
//! ```text
//!  cursor                 frontier                    read
//! ───┼───────────────────────┼──────────────────────────┼───▶ log index
//!      done or to be parked    open, done or to be parked
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use holdfast_wire::feed::{Change, ChangeId, PAGE_MAX, Parking, Progress};
use holdfast_wire::id::ObjectKey;
use holdfast_wire::planted::PlantedBug;

/// This many confirmed changes are reported at once, because a crash would repeat them.
const CONFIRMED_MAX: usize = 5000;
/// This many changes to park are reported at once, because they take up room in the window.
const PARKING_MAX: usize = 500;

#[derive(Debug, Default)]
pub struct Ledger {
    /// The shard's cursor, including the last report.
    cursor: u64,
    /// The log index up to which the backlog has been read.
    read: u64,
    /// The changes of the backlog that wait in a lane.
    open: BTreeSet<ChangeId>,
    /// The changes to park, with their errors.
    parking: BTreeMap<ObjectKey, Vec<(Change, String)>>,
    /// The IDs of all changes in `parking`.
    parking_ids: BTreeSet<ChangeId>,
    unparking: Vec<(ObjectKey, ChangeId)>,
    /// New errors of changes that are parked already.
    errors: Vec<Parking>,
    announced: Option<u64>,
    confirmed: usize,
}

impl Ledger {
    pub fn cursor(&self) -> u64 {
        self.cursor
    }

    pub fn read(&self) -> u64 {
        self.read
    }

    /// The log index up to which no change is open.
    pub fn frontier(&self) -> u64 {
        match self.open.first() {
            Some(first) if !PlantedBug::AdvanceEarly.is_planted() => first.index - 1,
            _ => self.read,
        }
    }

    /// The number of changes of the backlog that are in memory.
    pub fn held(&self) -> usize {
        self.open.len() + self.parking_ids.len()
    }

    pub fn is_parking(&self, key: &ObjectKey) -> bool {
        self.parking.contains_key(key)
    }

    pub fn is_unparking(&self, id: ChangeId) -> bool {
        self.unparking.iter().any(|(_, unparking)| *unparking == id)
    }

    pub fn has_unparked(&self) -> bool {
        !self.unparking.is_empty()
    }

    pub fn has_progress(&self) -> bool {
        self.frontier() > self.cursor || self.has_unparked() || !self.errors.is_empty() || self.announced.is_some()
    }

    /// Whether a report should not wait for its interval. `full` says whether the window has run out of room.
    pub fn is_urgent(&self, full: bool) -> bool {
        let frontier = self.frontier();
        let can_park = self.parking_ids.first().is_some_and(|first| first.index <= frontier);
        can_park && (full || self.parking_ids.len() >= PARKING_MAX)
            || frontier > self.cursor && self.confirmed >= CONFIRMED_MAX
    }

    pub fn read_upto(&mut self, index: u64) {
        self.read = self.read.max(index);
    }

    pub fn open(&mut self, id: ChangeId) {
        self.open.insert(id);
    }

    pub fn confirm(&mut self, id: ChangeId) {
        self.open.remove(&id);
        self.confirmed += 1;
    }

    pub fn park(&mut self, change: Change, error: String) {
        self.open.remove(&change.id);
        self.parking_ids.insert(change.id);
        self.parking.entry(change.key.clone()).or_default().push((change, error));
    }

    /// Opens the changes of `key` that were to be parked, and returns them in order.
    pub fn reopen(&mut self, key: &ObjectKey) -> Vec<Change> {
        let mut changes: Vec<_> = self.parking.remove(key).into_iter().flatten().map(|(change, _)| change).collect();
        changes.sort_by_key(|change| change.id);
        for change in &changes {
            self.parking_ids.remove(&change.id);
            self.open.insert(change.id);
        }
        changes
    }

    /// Confirms a change that is parked, or about to be.
    pub fn unpark(&mut self, change: Change) {
        if self.parking_ids.contains(&change.id) {
            self.remove_parking(|id| id == change.id);
        } else {
            self.unparking.push((change.key, change.id));
        }
    }

    /// Replaces the error of a change that is parked, or about to be.
    pub fn update_error(&mut self, change: Change, error: String) {
        let mut unreported = self.parking.get_mut(&change.key).into_iter().flatten();
        if let Some((_, stored)) = unreported.find(|(parking, _)| parking.id == change.id) {
            *stored = error;
        } else if self.errors.len() < PAGE_MAX as usize {
            self.errors.push(Parking { key: change.key, id: change.id, error });
        }
    }

    pub fn announce(&mut self, gap: u64) {
        self.announced = Some(gap);
    }

    /// Forgets everything beyond the frontier, so that it is read again.
    pub fn rewind(&mut self) {
        let frontier = self.frontier();
        self.read = frontier;
        self.open.clear();
        self.remove_parking(|id| id.index > frontier);
    }

    /// Adopts a cursor that something else has moved. No change up to it may be open.
    pub fn follow(&mut self, cursor: u64) {
        self.cursor = cursor;
        self.read_upto(cursor);
        self.remove_parking(|id| id.index <= cursor);
    }

    /// Returns the next report, and from now on assumes that the shard has applied it.
    pub fn report(&mut self) -> Progress {
        let last_to_fit = self.parking_ids.iter().nth(PAGE_MAX as usize - 1).map_or(u64::MAX, |id| id.index);
        let to = self.frontier().min(last_to_fit);
        let mut park = self.remove_parking(|id| id.index <= to);
        let room = (PAGE_MAX as usize).saturating_sub(park.len()).min(self.errors.len());
        park.extend(self.errors.drain(..room));
        (self.cursor, self.confirmed) = (to, 0);
        Progress { to, park, unpark: take(&mut self.unparking), announced: self.announced.take() }
    }

    fn remove_parking(&mut self, remove: impl Fn(ChangeId) -> bool) -> Vec<Parking> {
        let mut removed = Vec::new();
        self.parking_ids.retain(|id| !remove(*id));
        self.parking.retain(|_, changes| {
            let leaving = changes.extract_if(.., |(change, _)| remove(change.id));
            removed.extend(leaving.map(|(change, error)| Parking { key: change.key, id: change.id, error }));
            !changes.is_empty()
        });
        removed
    }
}
