//! Finds the blobs in which an arriving snapshot differs from the state that it replaces.
//!
//! A member that was away for a moment under load gets a snapshot of nearly the same blobs. A blob that both states
//! reference with the same code needs the same file, and is pending already or has it. So only the others go into the
//! journal, and no comparison is needed.

use std::collections::BTreeSet;

use holdfast_wire::erasure::ShardCoding;
use holdfast_wire::id::BlobId;

use super::JournalRow;
use crate::index::coding::reseated;
use crate::index::key::{self, PREFIX};
use crate::index::record::BlobRow;
use crate::index::rows::GroupRows;
use crate::index::{Index, IndexState};
use crate::position::Position;

/// With more differences than this, a comparison needs less memory.
const BLOBS_MAX: usize = 50_000;

/// The differences so far.
pub(in crate::index) struct SnapshotDifference {
    /// The applied position and the key prefix of the old state.
    base: (Position, [u8; PREFIX]),
    blobs: BTreeSet<BlobId>,
}

impl SnapshotDifference {
    /// Begins with `suspects`, whose files may not be those of the state at `base`.
    pub fn new(index: &Index, base: Position, suspects: BTreeSet<BlobId>) -> Self {
        Self { base: (base, key::generation(index.0.group, index.0.state.read().generation)), blobs: suspects }
    }

    /// Looks at a row of the snapshot. Returns `None` if a comparison has to take over.
    pub fn add(mut self, index: &Index, blob: BlobId, row: BlobRow) -> Option<Self> {
        if row.references > 0 {
            let old: Option<BlobRow> = GroupRows::new(&*index.0.engine, self.base.1).record(&key::blob(blob)).ok()?;
            if !old.is_some_and(|old| old.references > 0 && (old.k, old.len) == (row.k, row.len)) {
                self.blobs.insert(blob);
            }
        }
        (self.blobs.len() <= BLOBS_MAX).then_some(self)
    }

    /// The journal's row for a snapshot with this `coding`; `None` if the `old` state has moved on meanwhile.
    pub fn finish(self, old: &IndexState, coding: &ShardCoding) -> Option<JournalRow> {
        let reseated = reseated(&old.resident.coding.seats, &coding.seats, !coding.coded.is_empty());
        let row = JournalRow { blobs: self.blobs.into_iter().collect(), reseated };
        (old.progress.position == Some(self.base.0)).then_some(row)
    }
}
