//! One half of a shard that is being split. Its rows are written under a generation that is not active yet.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use holdfast_wire::deleted::RetainedUsage;
use holdfast_wire::erasure::{CodeWidth, CodedUsage};
use holdfast_wire::history::{HistoryState, HistoryUsage};
use holdfast_wire::id::{BlobId, BucketId};
use holdfast_wire::object::PieceSource;
use holdfast_wire::placement::HashRange;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::usage::Usage;

use super::owner::RowOwner;
use crate::index::engine::{Durability, Engine, KeySpace, Mutation};
use crate::index::feed::{Amount, Feed};
use crate::index::key::{self, PREFIX, Suffix, Table};
use crate::index::record::{self, BlobRow};
use crate::index::rows::GroupRows;
use crate::index::tally::{FeedCounter, Tally};
use crate::index::{BlobTotals, IndexError, coding};

pub struct Half {
    /// The prefix of its row keys.
    pub prefix: [u8; PREFIX],
    /// The hash range that it will own.
    pub range: HashRange,
    /// Whether it keeps the shard's ID, and with it the rows that belong to neither range.
    pub parent: bool,
    /// Whether this node already has this half. If so, its rows are counted but not written.
    pub known: bool,
    /// The usage of its rows, by bucket.
    pub usage: BTreeMap<BucketId, Usage>,
    /// The number and size of its retained deleted objects.
    pub kept: RetainedUsage,
    /// The size of its histories, by bucket.
    pub histories: BTreeMap<BucketId, HistoryUsage>,
    /// The number and size of its stored and parked changes.
    pub feeds: BTreeMap<FeedCounter, Amount>,
    /// The number and size of the coded blobs that it references. They are not counted in a half that is `known`.
    pub coded: BTreeMap<CodeWidth, CodedUsage>,
    /// The totals of its blobs, under the same condition.
    pub totals: BlobTotals,
    /// The inline bodies of the rows added since the half last matched a single view. A body can pass from one row to
    /// another, as from a part to its object, and the row that gave it up may be processed some steps later.
    pub arrived: BTreeSet<u64>,
}

/// The changes that a batch of rows makes to a half.
#[derive(Default)]
pub struct HalfChanges {
    records: BTreeMap<Suffix, Option<Bytes>>,
    /// Inline bodies to add (`true`) or remove (`false`).
    bodies: BTreeMap<u64, bool>,
    /// The change in each blob's reference count.
    blobs: BTreeMap<BlobId, i64>,
}

impl HalfChanges {
    /// Records that a blob's own row has changed.
    pub fn look_at(&mut self, blob: BlobId) {
        self.blobs.entry(blob).or_default();
    }
}

impl Half {
    pub fn new(prefix: [u8; PREFIX], range: HashRange, parent: bool, known: bool) -> Self {
        Self {
            prefix,
            range,
            parent,
            known,
            usage: BTreeMap::new(),
            kept: RetainedUsage::default(),
            histories: BTreeMap::new(),
            feeds: BTreeMap::new(),
            coded: BTreeMap::new(),
            totals: BlobTotals::default(),
            arrived: BTreeSet::new(),
        }
    }

    /// Whether a row with this destination belongs in this half.
    pub fn takes(&self, home: RowOwner) -> bool {
        match home {
            RowOwner::Point(point) => self.range.contains(point),
            RowOwner::Both => true,
            RowOwner::Parent => self.parent,
            RowOwner::Each => false,
        }
    }

    /// Adds a row.
    pub fn enter(&mut self, changes: &mut HalfChanges, suffix: &[u8], value: Bytes, tally: &Tally) {
        changes.records.insert(suffix.to_vec(), Some(value));
        if let Some((bucket, usage)) = tally.usage {
            let counted = self.usage.entry(bucket).or_default();
            *counted = counted.plus(usage);
        }
        if let Some((counter, amount)) = tally.feed {
            let counted = self.feeds.entry(counter).or_default();
            *counted = counted.plus(amount);
        }
        if let Some((bucket, usage)) = tally.history {
            let counted = self.histories.entry(bucket).or_default();
            *counted = counted.plus(usage);
        }
        self.kept.objects += tally.kept.objects;
        self.kept.bytes += tally.kept.bytes;
        for piece in &tally.pieces {
            match piece.source {
                PieceSource::Inline(number) => {
                    changes.bodies.insert(number, true);
                    self.arrived.insert(number);
                }
                PieceSource::Blob(blob) => *changes.blobs.entry(blob).or_default() += 1,
            }
        }
    }

    /// Removes a row. The row that now references its data may already have been added.
    pub fn leave(&mut self, changes: &mut HalfChanges, suffix: &[u8], tally: &Tally) {
        changes.records.insert(suffix.to_vec(), None);
        if let Some((bucket, usage)) = tally.usage {
            let counted = self.usage.entry(bucket).or_default();
            *counted = counted.less(usage);
        }
        if let Some((counter, amount)) = tally.feed {
            let counted = self.feeds.entry(counter).or_default();
            *counted = counted.less(amount);
        }
        if let Some((bucket, usage)) = tally.history {
            let counted = self.histories.entry(bucket).or_default();
            *counted = counted.less(usage);
        }
        self.kept.objects -= tally.kept.objects;
        self.kept.bytes -= tally.kept.bytes;
        for piece in &tally.pieces {
            match piece.source {
                PieceSource::Inline(number) if self.arrived.contains(&number) => {}
                PieceSource::Inline(number) => drop(changes.bodies.insert(number, false)),
                PieceSource::Blob(blob) => *changes.blobs.entry(blob).or_default() -= 1,
            }
        }
    }

    /// Writes the changes. `whole` is the unsplit shard after them. Returns the blobs that this half did not reference
    /// before.
    pub fn write(
        &mut self,
        engine: &dyn Engine,
        whole: GroupRows<'_>,
        changes: HalfChanges,
    ) -> Result<Vec<BlobId>, IndexError> {
        let HalfChanges { mut records, bodies, blobs } = changes;
        let mut named = Vec::new();
        if self.known {
            return Ok(named);
        }
        for (blob, change) in blobs {
            let suffix = key::blob(blob);
            let here: Option<BlobRow> = GroupRows::new(engine, self.prefix).record(&suffix)?;
            let before = here.map_or(0, |row| row.references);
            let corrupt = IndexError::Corrupt { table: Table::Blobs as u8 };
            let references = before.checked_add_signed(change).ok_or(corrupt)?;
            let row = match whole.record::<BlobRow>(&suffix)? {
                Some(BlobRow { len, k, .. }) if references > 0 => {
                    let k = if PlantedBug::KLostInSplit.is_planted() { CodeWidth::COPIES } else { k };
                    Some(BlobRow { references, len, trashed_ms: None, k })
                }
                // The blob's row was removed together with a reference that has not been processed yet.
                None if references > 0 => here.map(|here| BlobRow { references, ..here }),
                trashed => trashed.filter(|row| self.parent && row.references == 0),
            };
            if row != here {
                coding::recount(&mut self.coded, here, row);
                self.totals.recount(here, row);
                records.insert(suffix, row.map(|row| record::encode(&row)));
            }
            if before == 0 && references > 0 {
                named.push(blob);
            }
        }
        let mut batch = Vec::with_capacity(records.len() + bodies.len());
        for (suffix, value) in records {
            batch.push(self.mutation(KeySpace::Records, &suffix, value));
        }
        for (number, comes) in bodies {
            let body = match comes {
                true => Some(whole.body(number)?.ok_or(IndexError::Corrupt { table: Table::Bodies as u8 })?),
                false => None,
            };
            batch.push(self.mutation(KeySpace::Bodies, &key::body(number), body));
        }
        engine.write(batch, Durability::Buffered)?;
        Ok(named)
    }

    /// This half's part of a feed of the unsplit shard. Both halves continue from the same cursors.
    pub fn share_of(&self, bucket: BucketId, mut feed: Feed) -> Feed {
        let counted = |reader| self.feeds.get(&(bucket, reader)).copied().unwrap_or_default();
        feed.extent.stored = counted(None);
        let (last, readers) = (feed.extent.last, feed.readers_mut());
        for reader in std::mem::take(&mut readers.parked).into_keys() {
            readers.set_parked(reader, counted(Some(reader)));
        }
        // Earlier losses stay with the parent, so that they are not counted twice.
        for cursor in readers.cursors.values_mut().filter(|_| !self.parent) {
            (cursor.lost, cursor.gap) = (0, None);
            if PlantedBug::ChildCursorAhead.is_planted() {
                cursor.index = last;
            }
        }
        feed
    }

    /// This half's part of a history of the unsplit shard. Both halves keep the horizon.
    pub fn history_of(&self, bucket: BucketId, history: HistoryState) -> HistoryState {
        HistoryState { usage: self.histories.get(&bucket).copied().unwrap_or_default(), ..history }
    }

    /// Builds the mutation that sets or removes one of its rows.
    pub fn mutation(&self, space: KeySpace, suffix: &[u8], value: Option<Bytes>) -> Mutation {
        let key = [&self.prefix[..], suffix].concat();
        match value {
            Some(value) => Mutation::Put(space, key, value),
            None => Mutation::Remove(space, key),
        }
    }
}
