//! Point-in-time views on a store that has none. The writer keeps the values that it replaces in an in-memory undo log,
//! for as long as an older view is open.
//!
//! ```text
//! A view of batch 7 reads key k:
//!   Redis has batch 9's value, and the undo log says that batch 8 replaced X  ──▶ X
//!   Redis has batch 5's value, and the undo log has nothing for k             ──▶ the value from Redis
//! ```
//!
//! Redis is read first and the undo log second. Any batch that Redis had seen by then is either in the undo log or
//! still in flight, and the reader waits for batches in flight. This module is pure; its owner does the locking.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;

use bytes::Bytes;

use crate::index::engine::KeySpace;

/// A row's key space and key.
pub type RowAddress = (KeySpace, Bytes);

/// The approximate bookkeeping overhead of one retained row, in bytes.
const OVERHEAD: usize = 96;

/// The value of a row before it was replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PreviousValue {
    /// The previous value, or `None` if the row did not exist.
    Was(Option<Bytes>),
    /// The response to the batch that replaced the row was lost.
    Unknown,
}

/// Where a view finds the value of a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UndoLookup {
    /// Use the value from Redis.
    Current,
    /// Use this value from the undo log.
    Kept(Option<Bytes>),
    /// Wait for the batch in flight and try again.
    UnderWay,
    /// The value is no longer available, so the read fails.
    Gone,
}

/// The open views and the old values that they need.
#[derive(Debug)]
pub struct Undo {
    limit: usize,
    visible: u64,
    open: BTreeMap<u64, usize>,
    /// For each row: the batches that replaced it, in order, with the previous values.
    kept: BTreeMap<RowAddress, Vec<(u64, PreviousValue)>>,
    /// The rows of each batch, oldest first.
    batches: VecDeque<(u64, Vec<RowAddress>)>,
    bytes: usize,
    under_way: BTreeMap<RowAddress, ()>,
    /// Views of batches before this one are no longer valid.
    given_up: u64,
}

impl Undo {
    /// Creates an undo log with no views, whose newest batch is `visible`. It retains about `limit` bytes at most.
    pub fn new(visible: u64, limit: usize) -> Self {
        Self {
            limit,
            visible,
            open: BTreeMap::new(),
            kept: BTreeMap::new(),
            batches: VecDeque::new(),
            bytes: 0,
            under_way: BTreeMap::new(),
            given_up: 0,
        }
    }

    /// The newest batch.
    pub fn visible(&self) -> u64 {
        self.visible
    }

    /// The approximate size of the undo log, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Opens a view of the newest batch.
    pub fn open(&mut self) -> u64 {
        *self.open.entry(self.visible).or_default() += 1;
        self.visible
    }

    /// Opens another view of batch `number`.
    pub fn reopen(&mut self, number: u64) {
        *self.open.entry(number).or_default() += 1;
    }

    pub fn close(&mut self, number: u64) {
        let Some(count) = self.open.get_mut(&number) else { return };
        *count -= 1;
        if *count == 0 {
            self.open.remove(&number);
            self.prune();
        }
    }

    /// Records that a batch which changes these rows is about to be sent.
    pub fn depart(&mut self, places: impl Iterator<Item = RowAddress>) {
        self.under_way = places.map(|place| (place, ())).collect();
    }

    /// Records that the batch was written as `number` and replaced `olds`.
    pub fn arrive(&mut self, number: u64, olds: Vec<(RowAddress, PreviousValue)>) {
        self.under_way.clear();
        self.visible = number;
        if self.open.is_empty() {
            return;
        }
        let mut places = Vec::with_capacity(olds.len());
        for (place, old) in olds {
            self.bytes += cost(&place, &old);
            self.kept.entry(place.clone()).or_default().push((number, old));
            places.push(place);
        }
        self.batches.push_back((number, places));
        if self.bytes > self.limit {
            self.given_up = number;
            self.kept.clear();
            self.batches.clear();
            self.bytes = 0;
        }
    }

    /// Determines where the view of batch `number` finds a row.
    pub fn look(&self, number: u64, place: &RowAddress) -> UndoLookup {
        if number < self.given_up {
            return UndoLookup::Gone;
        }
        match self.kept.get(place).and_then(|olds| before(olds, number)) {
            Some(PreviousValue::Was(value)) => UndoLookup::Kept(value.clone()),
            Some(PreviousValue::Unknown) => UndoLookup::Gone,
            None if self.under_way.contains_key(place) => UndoLookup::UnderWay,
            None => UndoLookup::Current,
        }
    }

    /// The rows from `from` to `to`, in order, whose value in the view of batch `number` overrides the one in Redis.
    pub fn look_between(
        &self,
        number: u64,
        from: &RowAddress,
        to: Bound<&RowAddress>,
    ) -> Result<Vec<(Bytes, Option<Bytes>)>, UndoLookup> {
        if number < self.given_up {
            return Err(UndoLookup::Gone);
        }
        let range = (Bound::Included(from), to);
        if is_empty(from, to) {
            return Ok(Vec::new());
        }
        let mut rows = Vec::new();
        for ((_, key), olds) in self.kept.range::<RowAddress, _>(range) {
            match before(olds, number) {
                Some(PreviousValue::Was(value)) => rows.push((key.clone(), value.clone())),
                Some(PreviousValue::Unknown) => return Err(UndoLookup::Gone),
                None => {}
            }
        }
        let undecided = |place: &RowAddress| self.kept.get(place).and_then(|olds| before(olds, number)).is_none();
        match self.under_way.range::<RowAddress, _>(range).any(|(place, ())| undecided(place)) {
            true => Err(UndoLookup::UnderWay),
            false => Ok(rows),
        }
    }

    /// Drops what no open view needs any more.
    fn prune(&mut self) {
        let oldest = self.open.keys().next().copied().unwrap_or(self.visible);
        while let Some((number, _)) = self.batches.front()
            && *number <= oldest
        {
            let Some((number, places)) = self.batches.pop_front() else { return };
            for place in places {
                let Some(olds) = self.kept.get_mut(&place) else { continue };
                let gone = olds.iter().take_while(|(by, _)| *by <= number).count();
                for (_, old) in olds.drain(..gone) {
                    self.bytes = self.bytes.saturating_sub(cost(&place, &old));
                }
                if olds.is_empty() {
                    self.kept.remove(&place);
                }
            }
        }
    }
}

fn is_empty(from: &RowAddress, to: Bound<&RowAddress>) -> bool {
    match to {
        Bound::Included(to) => from > to,
        Bound::Excluded(to) => from >= to,
        Bound::Unbounded => false,
    }
}

/// The value that the first batch after `number` replaced.
fn before(olds: &[(u64, PreviousValue)], number: u64) -> Option<&PreviousValue> {
    let at = olds.partition_point(|(by, _)| *by <= number);
    olds.get(at).map(|(_, old)| old)
}

fn cost((_, key): &RowAddress, old: &PreviousValue) -> usize {
    let value = match old {
        PreviousValue::Was(Some(value)) => value.len(),
        PreviousValue::Was(None) | PreviousValue::Unknown => 0,
    };
    OVERHEAD + 2 * key.len() + value
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(key: &'static [u8]) -> RowAddress {
        (KeySpace::Records, Bytes::from_static(key))
    }

    fn was(value: &'static [u8]) -> PreviousValue {
        PreviousValue::Was(Some(Bytes::from_static(value)))
    }

    #[test]
    fn a_view_sees_what_the_first_batch_after_it_replaced() {
        let mut undo = Undo::new(7, 1 << 20);
        let early = undo.open();
        undo.arrive(8, vec![(place(b"a"), was(b"7's")), (place(b"b"), PreviousValue::Was(None))]);
        let late = undo.open();
        undo.arrive(9, vec![(place(b"a"), was(b"8's"))]);
        assert_eq!(undo.look(early, &place(b"a")), UndoLookup::Kept(Some(Bytes::from_static(b"7's"))));
        assert_eq!(undo.look(early, &place(b"b")), UndoLookup::Kept(None));
        assert_eq!(undo.look(late, &place(b"a")), UndoLookup::Kept(Some(Bytes::from_static(b"8's"))));
        assert_eq!(undo.look(late, &place(b"b")), UndoLookup::Current);
        let rows = undo.look_between(early, &place(b""), Bound::Unbounded).unwrap();
        assert_eq!(
            rows,
            [(Bytes::from_static(b"a"), Some(Bytes::from_static(b"7's"))), (Bytes::from_static(b"b"), None)]
        );
        undo.close(early);
        assert_eq!(undo.look(late, &place(b"a")), UndoLookup::Kept(Some(Bytes::from_static(b"8's"))));
        undo.close(late);
        assert!(undo.bytes() == 0 && undo.kept.is_empty() && undo.batches.is_empty());
    }

    #[test]
    fn what_is_under_way_is_waited_for_unless_the_view_knows_better() {
        let mut undo = Undo::new(1, 1 << 20);
        let view = undo.open();
        undo.arrive(2, vec![(place(b"a"), was(b"1's"))]);
        let newer = undo.open();
        undo.depart([place(b"a")].into_iter());
        assert_eq!(undo.look(view, &place(b"a")), UndoLookup::Kept(Some(Bytes::from_static(b"1's"))));
        assert_eq!(undo.look(newer, &place(b"a")), UndoLookup::UnderWay);
        assert_eq!(undo.look_between(newer, &place(b""), Bound::Unbounded), Err(UndoLookup::UnderWay));
        assert_eq!(undo.look_between(newer, &place(b"b"), Bound::Unbounded), Ok(vec![]));
        undo.arrive(3, vec![(place(b"a"), PreviousValue::Unknown)]);
        assert_eq!(undo.look(newer, &place(b"a")), UndoLookup::Gone);
    }

    #[test]
    fn too_much_is_not_kept_and_older_views_are_told() {
        let mut undo = Undo::new(1, 1000);
        let view = undo.open();
        undo.arrive(2, vec![(place(b"a"), PreviousValue::Was(Some(vec![0; 2000].into())))]);
        assert_eq!(undo.look(view, &place(b"b")), UndoLookup::Gone);
        let newer = undo.open();
        assert_eq!(undo.look(newer, &place(b"a")), UndoLookup::Current);
        assert_eq!(undo.bytes(), 0);
    }
}
