//! Installs a group's rows from a backup as a restore does, but in memory, to find out whether that would succeed.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_wire::id::GroupId;

use super::engine::{KeySpace, MemoryEngine};
use super::key::Table;
use super::record::{self, ApplyProgress, RootRecord};
use super::rows::read;
use super::transplant::Transplant;
use super::{Index, IndexError, chunk};

/// A [`Transplant`] whose memory does not grow with the number of objects.
pub struct Rehearsal {
    index: Index,
    transplant: Transplant,
    progress: ApplyProgress,
}

/// What a [`Rehearsal`] has found in the rows.
pub struct RehearsedGroup {
    /// The log index of the snapshot.
    pub log_index: u64,
    pub root: Option<Arc<RootRecord>>,
}

impl Rehearsal {
    pub fn new(group: GroupId) -> Result<Self, IndexError> {
        let index = Index::open(Arc::new(MemoryEngine::new()), group)?;
        Ok(Self { transplant: Transplant::new(&index), index, progress: ApplyProgress::default() })
    }

    pub fn push(&mut self, chunk: Bytes) -> Result<(), IndexError> {
        let mut kept = chunk::begin(0);
        for row in chunk::rows(chunk)? {
            let (space, suffix, value) = row?;
            let table = Table::of(&suffix).filter(|_| space == KeySpace::Records);
            if table == Some(Table::Applied) {
                self.progress = read(&suffix, record::decode(&value))?;
            }
            let describes_group = suffix.len() == 1;
            if self.index.0.group == GroupId::ROOT || describes_group || table.is_some_and(is_loaded_by_shard) {
                chunk::put_row(&mut kept, space, &suffix, &value);
            }
        }
        self.transplant.push(kept.freeze(), &mut |_| {})
    }

    pub fn finish(self) -> Result<RehearsedGroup, IndexError> {
        let log_index = self.progress.position.map_or(0, |position| position.index);
        self.transplant.finish(log_index, |_| Bytes::new())?;
        Ok(RehearsedGroup { log_index, root: self.index.root() })
    }
}

/// Whether a shard keeps this table in memory.
fn is_loaded_by_shard(table: Table) -> bool {
    table < Table::Objects || matches!(table, Table::Feeds | Table::Cursors | Table::Histories)
}
