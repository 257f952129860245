//! The stored record of the blobs whose files this node has yet to check or repair. It is not replicated.
//!
//! A referenced blob is *pending* in one of three ways:
//!
//! - The *journal* names it. Each entry that references, codes or decodes blobs adds a row, in the entry's own batch.
//!   So does a snapshot, for its [`difference`] from the old state.
//! - It has a row in the *backlog*, which is where a blob moves whose repair takes longer than a moment.
//! - A *comparison* of all rows with the disk has yet to reach it. Any other change of the state needs one.
//!
//! Only [`Index::save_pending`] takes a blob out. Its batches are buffered, because losing one only repeats a check.
//!
//! No scan passes over removed rows for long: the journal is read from its first live row, and the backlog moves to
//! new keys whenever it is empty.

mod difference;
mod local_record;

use holdfast_wire::id::{BlobId, NodeId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub(super) use self::difference::SnapshotDifference;
pub(super) use self::local_record::LocalRecord;
use self::local_record::{CORRUPT, decode};
use super::engine::{KeySpace, Mutation, behind};
use super::key::local;
use super::{Index, IndexError, record};

/// The most rows of the journal that one batch removes.
const REMOVALS_MAX: usize = 50_000;

/// What one log entry has changed about the files that members must have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalRow {
    pub blobs: Vec<BlobId>,
    /// See [`Effects::reseated`](super::Effects::reseated).
    pub reseated: Vec<NodeId>,
}

/// The progress of a comparison, which goes through the blobs in the order of their IDs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ComparisonCursor {
    /// The last blob that was compared.
    pub after: Option<BlobId>,
    /// The number of blobs up to there.
    pub compared: u64,
}

impl ComparisonCursor {
    pub fn has_passed(&self, blob: BlobId) -> bool {
        Some(blob) <= self.after
    }
}

/// The pending rows that are no longer needed, and the comparison's cursor that goes with that.
#[derive(Debug)]
pub struct Settlement {
    /// The journal ends up to this log index, and so does the demand for a comparison that dates from before it.
    pub through: u64,
    /// The blobs that leave the backlog.
    pub removed: Vec<BlobId>,
    pub comparison: Option<ComparisonCursor>,
}

impl Index {
    /// Where the comparison has to continue; `None` if there is none.
    pub fn comparison(&self) -> Option<ComparisonCursor> {
        let local = self.local();
        local.replaced_at.map(|_| ComparisonCursor::default()).or(local.comparison)
    }

    /// Records that every blob has to be compared with the disk again.
    pub fn demand_comparison(&self) -> Result<(), IndexError> {
        self.change_local(|local, _| {
            local.replaced_at = Some(self.applied().position.map_or(0, |position| position.index));
            Ok(())
        })
    }

    /// The first `limit` rows of the journal.
    pub fn journal(&self, limit: usize) -> Result<Vec<JournalRow>, IndexError> {
        let ((from, to), group) = (self.local().journal, self.0.group);
        let rows = self.0.engine.range(KeySpace::Records, &local::journal(group, from), &local::journal(group, to));
        rows.take(if from < to { limit } else { 0 }).map(|row| decode(&row?.1)).collect()
    }

    /// The journal's row for the snapshot that was just installed at `index`; `None` if it needs a comparison.
    pub fn snapshot_row(&self, index: u64) -> Result<Option<JournalRow>, IndexError> {
        let row = self.0.engine.get(KeySpace::Records, &local::journal(self.0.group, index))?;
        row.filter(|_| self.local().replaced_at.is_none()).map(|value| decode(&value)).transpose()
    }

    /// The number of rows in the backlog.
    pub fn backlog_len(&self) -> u64 {
        self.local().backlog
    }

    /// Up to `limit` rows of the backlog, in ID order, starting after `after`.
    pub fn backlog<T: DeserializeOwned>(
        &self,
        after: Option<BlobId>,
        limit: usize,
    ) -> Result<Vec<(BlobId, T)>, IndexError> {
        let (group, series) = (self.0.group, self.local().series);
        let all = local::backlog_of(group, series);
        let from = after.map_or_else(|| all.clone(), |after| [local::backlog(group, series, after), vec![0]].concat());
        let rows = self.0.engine.range(KeySpace::Records, &from, &behind(&all)).take(limit);
        rows.map(|row| {
            let (key, value) = row?;
            Ok((local::read_backlog(&key).ok_or(CORRUPT)?, decode(&value)?))
        })
        .collect()
    }

    /// A blob's row in the backlog.
    pub fn backlog_row<T: DeserializeOwned>(&self, blob: BlobId) -> Result<Option<T>, IndexError> {
        let key = local::backlog(self.0.group, self.local().series, blob);
        self.0.engine.get(KeySpace::Records, &key)?.map(|value| decode(&value)).transpose()
    }

    /// Whether saving `settlement` would change anything.
    pub fn is_changed_by(&self, settlement: &Settlement) -> bool {
        let LocalRecord { journal: (from, to), replaced_at, comparison, .. } = self.local();
        !settlement.removed.is_empty()
            || settlement.comparison != comparison
            || from < to && from <= settlement.through
            || replaced_at.is_some_and(|at| at <= settlement.through)
    }

    /// Writes `rows` into the backlog and applies `settlement`, atomically. No blob may be named twice.
    pub fn save_pending<T: Serialize>(
        &self,
        rows: &[(BlobId, T)],
        settlement: Option<&Settlement>,
    ) -> Result<(), IndexError> {
        let (engine, group) = (&self.0.engine, self.0.group);
        self.change_local(|local, batch| {
            for (blob, row) in rows {
                let key = local::backlog(group, local.series, *blob);
                local.backlog += u64::from(engine.get(KeySpace::Records, &key)?.is_none());
                batch.push(Mutation::Put(KeySpace::Records, key, record::encode(row)));
            }
            let Some(Settlement { through, removed, comparison }) = settlement else { return Ok(()) };
            for blob in removed {
                let key = local::backlog(group, local.series, *blob);
                if engine.get(KeySpace::Records, &key)?.is_some() {
                    local.backlog = local.backlog.checked_sub(1).ok_or(CORRUPT)?;
                    batch.push(Mutation::Remove(KeySpace::Records, key));
                }
            }
            if local.backlog == 0 && !removed.is_empty() {
                local.series = local.series.wrapping_add(1);
            }
            local.comparison = *comparison;
            local.replaced_at.take_if(|at| *at <= *through);
            self.trim_journal(local, *through, batch)
        })
    }

    fn trim_journal(&self, local: &mut LocalRecord, through: u64, batch: &mut Vec<Mutation>) -> Result<(), IndexError> {
        let (group, (from, to)) = (self.0.group, local.journal);
        let end = to.min(through.saturating_add(1));
        if from >= end {
            return Ok(());
        }
        local.journal.0 = end;
        let rows = self.0.engine.range(KeySpace::Records, &local::journal(group, from), &local::journal(group, end));
        for (number, row) in rows.enumerate() {
            let key = row?.0;
            if number == REMOVALS_MAX {
                local.journal.0 = local::read_journal(&key).ok_or(CORRUPT)?;
                break;
            }
            batch.push(Mutation::Remove(KeySpace::Records, key.into()));
        }
        Ok(())
    }

    /// The last row of the trash whose file this node has deleted.
    pub fn trash_cursor(&self) -> Result<Option<(u64, BlobId)>, IndexError> {
        self.0.engine.get(KeySpace::Records, &local::trash(self.0.group))?.map(|value| decode(&value)).transpose()
    }

    pub fn save_trash_cursor(&self, cursor: (u64, BlobId)) -> Result<(), IndexError> {
        self.change_local(|_, batch| {
            batch.push(Mutation::Put(KeySpace::Records, local::trash(self.0.group), record::encode(&cursor)));
            Ok(())
        })
    }
}
