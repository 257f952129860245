//! Decides which blobs of a group are in memory, and which rows the index needs for them. It reads and writes nothing.
//!
//! The comparison and the parked rows fill the window. Blobs that cannot be fetched are parked to make room, and so are
//! new blobs that arrive faster than they are fetched. Corrupt blobs that cannot be repaired stay in memory beside the
//! window, as the blob store's marks of them do.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use holdfast_wire::id::BlobId;

use super::parked::Parked;
use super::queue::{Doubt, GroupQueue, WantedBlob};
use super::shortfall::Lack;
use crate::custody::share::ShareState;
use crate::index::{ComparisonCursor, Settlement};

/// The next step of a comparison.
#[derive(Clone, Copy, Debug)]
pub struct ComparisonStep {
    pub cursor: ComparisonCursor,
    /// The number of missing blobs after which it has to end.
    pub room: usize,
    serial: u64,
}

/// What a save writes.
#[derive(Debug)]
pub struct SavePlan {
    /// The new and changed rows of the backlog.
    pub rows: Vec<(BlobId, Lack)>,
    pub settlement: Settlement,
    /// Those of `rows` that leave memory, with their serial numbers.
    parking: BTreeMap<BlobId, u64>,
}

impl GroupQueue {
    /// Queues blobs from the journal, which may have been missing for any time.
    pub fn recheck(&mut self, blobs: impl IntoIterator<Item = BlobId>) {
        blobs.into_iter().for_each(|blob| self.renew(blob, Lack::UNKNOWN).lack.at = 0);
    }

    /// Takes over what the index has stored: the size of its backlog, and its cursor.
    pub fn load(&mut self, backlog: u64, cursor: Option<ComparisonCursor>) {
        self.parked = Parked::inherited(backlog);
        if self.comparison.is_none() {
            self.comparison = cursor.map(|cursor| (cursor, self.next_serial()));
        }
    }

    pub fn finish_loading(&mut self) {
        self.is_loading = false;
    }

    pub fn is_comparing(&self) -> bool {
        self.comparison.is_some()
    }

    /// Whether blobs wait for room in the window.
    fn is_crowded(&self) -> bool {
        self.is_comparing() || self.has_parked()
    }

    pub(super) fn is_running_dry(&self) -> bool {
        self.is_crowded() && self.wanted.len() <= self.window / 2
    }

    /// How many blobs may be added until `limit` of them take room in the window.
    fn room_up_to(&self, limit: usize) -> usize {
        let is_outside = |wanted: &&WantedBlob| wanted.is_new || wanted.lack.corrupt && wanted.is_stuck;
        limit.saturating_sub(self.wanted.values().filter(|wanted| !is_outside(wanted)).count())
    }

    /// `None` unless a comparison is under way and a quarter of the window is free.
    pub fn comparison_step(&self) -> Option<ComparisonStep> {
        let (cursor, serial) = self.comparison.filter(|_| !self.is_loading)?;
        let room = self.room_up_to(self.window);
        (room >= self.window / 4).then_some(ComparisonStep { cursor, room, serial })
    }

    /// Queues what a step has `found`, and moves the cursor to `next`, or ends the comparison. The cursor stays if the
    /// comparison has been restarted meanwhile, because the step may have judged by an earlier state.
    pub fn compared(&mut self, step: ComparisonStep, found: &[(BlobId, ShareState)], next: Option<ComparisonCursor>) {
        for (blob, state) in found {
            self.renew(*blob, Lack::UNKNOWN).lack.corrupt |= *state == ShareState::Damaged;
        }
        if self.comparison.is_some_and(|(_, serial)| serial == step.serial) {
            self.comparison = next.map(|cursor| (cursor, step.serial));
        }
        if self.comparison.is_none() && self.doubt.take() == Some(Doubt::Next) {
            self.doubt();
        }
    }

    /// After which row to read the backlog, and how many rows; `None` if nothing is parked or there is no room. They
    /// leave half of the window to a comparison.
    pub fn reload_step(&self) -> Option<(Option<BlobId>, usize)> {
        if !self.has_parked() {
            return None;
        }
        let room = self.room_up_to(if self.is_comparing() { self.window / 2 } else { self.window });
        (room > 0).then_some((self.parked.loaded_to, room))
    }

    /// Takes the rows of a [`reload_step`](Self::reload_step) into memory.
    pub fn reload(&mut self, rows: Vec<(BlobId, Lack)>) {
        for (blob, row) in rows {
            let before = self.parked.ahead_count();
            if self.unpark(blob, row) && before == 1 {
                // That was the last row of the pass, and the next pass begins at the first.
                return;
            }
            self.parked.loaded_to = Some(blob);
        }
    }

    /// Takes a row of the backlog into memory. Returns `false` if it is there already.
    pub fn unpark(&mut self, blob: BlobId, row: Lack) -> bool {
        if self.stored.contains_key(&blob) {
            return false;
        }
        self.stored.insert(blob, row.corrupt);
        let lack = self.parked.take(blob, row);
        let (at, corrupt) = (lack.at, lack.corrupt);
        let wanted = self.renew(blob, lack);
        (wanted.lack.at, wanted.is_new) = (wanted.lack.at.min(at), false);
        wanted.lack.corrupt |= corrupt;
        true
    }

    /// Plans a save. The queue must have been told of every entry up to `applied`. The `unreduced` copies, in ascending
    /// order, keep their rows too.
    pub fn plan_save(&mut self, applied: u64, unreduced: &[BlobId]) -> SavePlan {
        // Most blobs settle within moments. The journal keeps those since the last save, which spares them a second row.
        let last_save = std::mem::replace(&mut self.saved_at, applied);
        let young = self.wanted.values().map(|wanted| wanted.lack.at).filter(|at| *at > last_save);
        let through = young.min().map_or(applied, |at| applied.min(at - 1));
        let parking = self.to_park();
        let needs_row = |blob: &BlobId, lack: &Lack| {
            parking.contains_key(blob) || lack.at <= through && self.stored.get(blob) != Some(&lack.corrupt)
        };
        let mut rows: BTreeMap<BlobId, Lack> = BTreeMap::new();
        rows.extend(unreduced.iter().filter(|blob| !self.stored.contains_key(blob)).map(|blob| (*blob, Lack::UNKNOWN)));
        for (blob, wanted) in self.wanted.iter().filter(|(blob, wanted)| needs_row(blob, &wanted.lack)) {
            rows.insert(*blob, wanted.lack.clone());
        }
        let is_settled = |blob: &BlobId| !self.wanted.contains_key(blob) && unreduced.binary_search(blob).is_err();
        let removed = self.stored.keys().copied().filter(is_settled).collect();
        let is_repeated = self.doubt == Some(Doubt::Next);
        let comparison = self.comparison.map(|(cursor, _)| if is_repeated { Default::default() } else { cursor });
        SavePlan { rows: rows.into_iter().collect(), settlement: Settlement { through, removed, comparison }, parking }
    }

    fn to_park(&self) -> BTreeMap<BlobId, u64> {
        let mut staying: Vec<_> = self.wanted.iter().filter(|(_, wanted)| !wanted.lack.corrupt).collect();
        let mut parking = Vec::new();
        if self.is_crowded() || staying.len() > self.window {
            // The first stay, so that the status names the same objects each time.
            parking.extend(staying.extract_if(.., |(_, wanted)| wanted.is_stuck).skip(self.window / 4));
        }
        if let Some(excess) = staying.len().checked_sub(2 * self.window) {
            // A barrier waits for the oldest.
            staying.sort_by_key(|(_, wanted)| Reverse(wanted.lack.at));
            parking.extend(staying.drain(..excess));
        }
        parking.into_iter().map(|(blob, wanted)| (*blob, wanted.serial)).collect()
    }

    /// Follows a save that has written the plan's rows, and with `is_settled` its settlement too.
    pub fn saved(&mut self, SavePlan { rows, settlement, parking }: SavePlan, is_settled: bool) {
        for blob in settlement.removed.iter().filter(|_| is_settled) {
            self.stored.remove(blob);
        }
        for (blob, row) in rows {
            let unchanged = self.wanted.get(&blob).filter(|wanted| wanted.lack == row);
            if unchanged.is_some_and(|wanted| parking.get(&blob) == Some(&wanted.serial)) {
                self.wanted.remove(&blob);
                self.stored.remove(&blob);
                self.parked.add(blob, row);
            } else {
                self.stored.insert(blob, row.corrupt);
            }
        }
    }
}
