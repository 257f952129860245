//! The records of a feed.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_wire::feed::{Change, Gap, GapCause, LastPosition};
use holdfast_wire::id::BucketId;
use holdfast_wire::planted::PlantedBug;
use serde::{Deserialize, Serialize};

use crate::index::IndexError;
use crate::index::key::{self, PREFIX, Suffix, Table};
use crate::index::record;
use crate::index::rows::GroupRows;

/// One bucket's feed in one shard. It is stored in two rows, because every write changes the extent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Feed {
    pub extent: FeedExtent,
    pub readers: Arc<Readers>,
}

/// A row of [`Table::Feeds`]. All positions are log indexes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedExtent {
    /// Whether changes are recorded.
    pub enabled: bool,
    /// Whether client writes and lifecycle expiration are suspended for a strict reader.
    pub paused: bool,
    /// Every change after this position is stored. A client's cursor below it has expired.
    pub floor: u64,
    /// No stored change has a lower position. Scans start here, so they never cross removed rows.
    pub first: u64,
    /// The time of the change at `first`, in Unix milliseconds.
    pub first_ms: u64,
    /// No change has a higher position.
    pub last: u64,
    /// The number of changes that this shard and its ancestors have recorded.
    pub recorded: u64,
    pub stored: Amount,
    /// The position of the last finding of a replication pass.
    pub last_difference: u64,
    /// The time of the oldest such finding since replication's cursor last passed all of them, in Unix milliseconds.
    pub difference_ms: u64,
    /// The [position](holdfast_wire::feed::Sequence) in the sequencers of the changes at `last`.
    pub position: LastPosition,
}

impl FeedExtent {
    /// The position after which the next change will come.
    pub fn end(&self) -> u64 {
        self.last.max(self.floor)
    }

    /// A time that no finding of a pass beyond the cursor precedes; `None` if there is no such finding.
    pub fn oldest_difference_after(&self, cursor: &Cursor) -> Option<u64> {
        (cursor.index < self.last_difference).then_some(self.difference_ms)
    }
}

/// A row of [`Table::Cursors`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Readers {
    /// By the name of the target.
    pub cursors: BTreeMap<String, Cursor>,
    /// The parked changes of each reader that has any, including readers that were removed.
    pub parked: BTreeMap<ReaderId, Amount>,
}

/// Tells a reader from earlier ones of the same name, whose parked changes may still be stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ReaderId(pub u64);

/// A reader's progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    pub id: ReaderId,
    pub strict: bool,
    /// Every change up to this log index is confirmed, parked, or part of a gap.
    pub index: u64,
    /// When the reader last went from no parked changes to some, in Unix milliseconds.
    pub parked_since_ms: u64,
    /// The time of the oldest change that has been parked since then.
    pub parked_oldest_ms: u64,
    /// For replication, the link's round and the log index at which the shard learned of it. Only that round's pass
    /// covers what was written before.
    pub round: u64,
    pub round_index: u64,
    /// The number of times that an operator has asked for parked changes to be retried.
    pub retries: u64,
    /// The number of changes in all gaps.
    pub lost: u64,
    /// The latest gap. Its time is 0 if a restore made it and it is not announced yet, because the nodes of a restored
    /// cluster have no common clock.
    pub gap: Option<Gap>,
}

/// A number of rows and their size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Amount {
    pub rows: u64,
    pub bytes: u64,
}

/// A row of [`Table::Changes`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredChange {
    /// The value of [`FeedExtent::recorded`] before this change. It gives the length of a backlog without a scan.
    pub ordinal: u64,
    pub change: Change,
}

impl Feed {
    /// Reads a feed from its rows.
    pub(in crate::index) fn load(rows: GroupRows<'_>, bucket: BucketId) -> Result<Option<Self>, IndexError> {
        let Some(extent) = rows.record(&key::bucket(Table::Feeds, bucket))? else { return Ok(None) };
        let readers = rows.record(&key::bucket(Table::Cursors, bucket))?.unwrap_or_default();
        Ok(Some(Self { extent, readers: Arc::new(readers) }))
    }

    /// The feed's two rows.
    pub(in crate::index) fn rows(&self, bucket: BucketId) -> [(Suffix, Bytes); 2] {
        [
            (key::bucket(Table::Feeds, bucket), record::encode(&self.extent)),
            (key::bucket(Table::Cursors, bucket), record::encode(&*self.readers)),
        ]
    }

    /// The feed as a restored or salvaged shard continues it at the log index `index`.
    pub(in crate::index) fn restored(mut self, index: u64) -> Self {
        self.interrupt(GapCause::Restored, index, 0);
        self
    }

    /// A reader's parked changes.
    pub fn parked(&self, reader: ReaderId) -> Amount {
        self.readers.parked.get(&reader).copied().unwrap_or_default()
    }

    /// Whether the reader's target has yet to get a change or the announcement of a gap.
    pub fn has_work_for(&self, cursor: &Cursor) -> bool {
        cursor.index < self.extent.last || self.parked(cursor.id).rows > 0 || cursor.unannounced().is_some()
    }

    /// Whether the feed has nothing to send, to trim or to resume.
    pub fn is_idle(&self) -> bool {
        let is_empty = self.extent.stored.rows == 0 && self.readers.parked.is_empty();
        let has_work = self.readers.cursors.values().any(|cursor| self.has_work_for(cursor));
        self.extent.enabled && !self.extent.paused && is_empty && !has_work
    }

    /// The position that every reader, or every strict one, has passed.
    pub fn passed(&self, strict_only: bool) -> u64 {
        let cursors = self.readers.cursors.values().filter(|cursor| cursor.strict || !strict_only);
        cursors.map(|cursor| cursor.index).min().unwrap_or(u64::MAX)
    }

    /// The size of the stored and the parked changes.
    pub fn bytes(&self) -> u64 {
        self.extent.stored.bytes + self.readers.parked.values().map(|parked| parked.bytes).sum::<u64>()
    }

    /// Records that the feed is incomplete up to `index`: every reader gets a gap, and the cursors of clients expire.
    pub(in crate::index) fn interrupt(&mut self, cause: GapCause, index: u64, time_ms: u64) {
        self.extent.floor = index;
        for cursor in self.readers_mut().cursors.values_mut() {
            cursor.lose(0, cause, index, time_ms);
        }
    }
}

impl Readers {
    /// Sets the amount of a reader's parked changes.
    pub(in crate::index) fn set_parked(&mut self, reader: ReaderId, amount: Amount) {
        match amount.rows {
            0 => self.parked.remove(&reader),
            _ => self.parked.insert(reader, amount),
        };
    }
}

impl Cursor {
    /// The gap that the target has not been told of.
    pub fn unannounced(&self) -> Option<Gap> {
        self.gap.filter(|gap| !gap.announced)
    }

    /// Records a gap of `changes` in the entry at `index`.
    pub(in crate::index) fn lose(&mut self, changes: u64, cause: GapCause, index: u64, time_ms: u64) {
        let lost = changes + self.unannounced().map_or(0, |gap| gap.lost);
        self.lost += changes;
        self.gap = Some(Gap { index, time_ms, lost, cause, announced: PlantedBug::GapUntold.is_planted() });
    }
}

impl Amount {
    /// The amount of one row.
    pub fn of(suffix: &[u8], value: &[u8]) -> Self {
        Self { rows: 1, bytes: (PREFIX + suffix.len() + value.len()) as u64 }
    }

    pub fn plus(self, other: Self) -> Self {
        Self { rows: self.rows + other.rows, bytes: self.bytes + other.bytes }
    }

    pub fn less(self, other: Self) -> Self {
        Self { rows: self.rows - other.rows, bytes: self.bytes - other.bytes }
    }
}
