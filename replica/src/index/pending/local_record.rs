//! The row that summarizes a group's node-local state.
//!
//! It is written with every entry, together with the generation, position and state hash that it describes. If those
//! differ from the group's at a start, then an older release, a restore or a salvage has changed the rows without
//! keeping the journal and the totals, and everything is counted and compared once.

use holdfast_wire::id::GroupId;
use holdfast_wire::planted::PlantedBug;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{ComparisonCursor, JournalRow};
use crate::index::engine::{Durability, EngineView, KeySpace, Mutation};
use crate::index::key::local;
use crate::index::record::{self, ApplyProgress};
use crate::index::totals::BlobCount;
use crate::index::{Effects, Index, IndexError, IndexState};

/// The error for a node-local row, which is in no table.
pub(super) const CORRUPT: IndexError = IndexError::Corrupt { table: 0 };

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(in crate::index) struct LocalRecord {
    pub count: BlobCount,
    /// The journal has rows only from the first of these log indexes, and below the second.
    pub(super) journal: (u64, u64),
    /// The applied index at which a comparison from the beginning became necessary, until a cursor has been saved for it.
    pub(super) replaced_at: Option<u64>,
    pub(super) comparison: Option<ComparisonCursor>,
    /// The number of rows in the backlog.
    pub(super) backlog: u64,
    /// A part of their keys.
    pub(super) series: u32,
}

impl LocalRecord {
    /// Reads the record for a state that has just been loaded.
    pub fn load(view: &dyn EngineView, group: GroupId, state: &IndexState) -> Result<Self, IndexError> {
        let Some(value) = view.get(KeySpace::Records, &local::record(group))? else {
            return Ok(Self::default().replaced(state.progress, BlobCount::default()));
        };
        let (generation, progress, record): (u32, ApplyProgress, Self) = decode(&value)?;
        let is_current = (generation, progress) == (state.generation, state.progress);
        Ok(if is_current { record } else { record.replaced(state.progress, BlobCount::default()) })
    }

    /// The record of a state that did not come entry by entry. The pending rows stay, since they only cause checks.
    pub fn replaced(self, progress: ApplyProgress, count: BlobCount) -> Self {
        Self { count, replaced_at: Some(progress.position.map_or(0, |position| position.index)), ..self }
    }

    /// Adds the entry at `index` to the journal, if it concerns any file.
    pub fn journal(&mut self, group: GroupId, index: u64, effects: &Effects) -> Option<Mutation> {
        let blobs = [&effects.referenced[..], &effects.coded, &effects.uncoded].concat();
        if blobs.is_empty() && effects.reseated.is_empty() || PlantedBug::PendingDropped.is_planted() {
            return None;
        }
        Some(self.append(group, index, &JournalRow { blobs, reseated: effects.reseated.clone() }))
    }

    pub fn append(&mut self, group: GroupId, index: u64, row: &JournalRow) -> Mutation {
        let (from, to) = self.journal;
        self.journal = if from < to { (from.min(index), to.max(index + 1)) } else { (index, index + 1) };
        Mutation::Put(KeySpace::Records, local::journal(group, index), record::encode(row))
    }

    /// Stores the record as that of the given state.
    pub fn put(&self, group: GroupId, generation: u32, progress: ApplyProgress) -> Mutation {
        Mutation::Put(KeySpace::Records, local::record(group), record::encode(&(generation, progress, self)))
    }
}

impl IndexState {
    pub(in crate::index) fn put_local(&self, group: GroupId) -> Mutation {
        self.local.put(group, self.generation, self.progress)
    }
}

impl Index {
    pub(super) fn local(&self) -> LocalRecord {
        self.0.state.read().local
    }

    /// Changes the record between two entries, and writes it in one buffered batch with the mutations of `change`.
    pub(in crate::index) fn change_local(
        &self,
        change: impl FnOnce(&mut LocalRecord, &mut Vec<Mutation>) -> Result<(), IndexError>,
    ) -> Result<(), IndexError> {
        let _writer = self.0.writer.lock();
        let (mut local, generation, progress) = {
            let state = self.0.state.read();
            (state.local, state.generation, state.progress)
        };
        let mut batch = Vec::new();
        change(&mut local, &mut batch)?;
        batch.push(local.put(self.0.group, generation, progress));
        self.0.engine.write(batch, Durability::Buffered)?;
        self.0.state.write().local = local;
        Ok(())
    }
}

pub(super) fn decode<T: DeserializeOwned>(value: &[u8]) -> Result<T, IndexError> {
    record::decode(value).map_err(|_| CORRUPT)
}
