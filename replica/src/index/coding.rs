//! Erasure coding in the index: the switch in the root group, and each shard's seats and the code of each blob.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_wire::erasure::{CodeWidth, CodedUsage, ErasureSetting, Seat, ShardCoding};
use holdfast_wire::id::{BlobId, NodeId};

use super::engine::{KeySpace, behind};
use super::key::{self, Table};
use super::record::{self, BlobRow};
use super::rows::read;
use super::{Index, IndexError, IndexReader};

/// The number of blobs that [`Index::forget_coding`] changes in one batch.
const BATCH_SIZE: usize = 1000;

impl Index {
    /// The shard's seats and the counters of its coded blobs.
    pub fn coding(&self) -> Arc<ShardCoding> {
        self.0.state.read().resident.coding.clone()
    }

    /// The switch of erasure coding (root).
    pub fn erasure(&self) -> ErasureSetting {
        self.0.state.read().resident.erasure
    }

    /// Records outside the log that every referenced blob is kept in copies, and drops the seats. The caller must have
    /// made those copies. No group may be running on the index. It is idempotent, and not durable yet on return.
    pub fn forget_coding(&self, now_ms: u64) -> Result<(), IndexError> {
        let mut after = None;
        while !self.coding().coded.is_empty() {
            let page = self.reader().blob_rows(after, BATCH_SIZE)?;
            after = Some(page.last().ok_or(IndexError::Corrupt { table: Table::Coding as u8 })?.0);
            self.edit(now_ms, |draft| page.iter().try_for_each(|(blob, _)| draft.recode(*blob, CodeWidth::COPIES)))?;
        }
        self.edit(now_ms, |draft| {
            draft.put_seats(BTreeMap::new());
            Ok(())
        })
    }
}

impl IndexReader {
    /// The shard's seats and the counters of its coded blobs.
    pub fn coding(&self) -> Result<ShardCoding, IndexError> {
        Ok(self.rows().record(&key::table(Table::Coding))?.unwrap_or_default())
    }

    /// The row of a blob that is referenced or in the trash.
    pub fn blob_row(&self, blob: BlobId) -> Result<Option<BlobRow>, IndexError> {
        self.rows().record(&key::blob(blob))
    }

    /// Lists referenced blobs with their rows, in ID order, starting after `after`.
    pub fn blob_rows(&self, after: Option<BlobId>, limit: usize) -> Result<Vec<(BlobId, BlobRow)>, IndexError> {
        let table = key::table(Table::Blobs);
        let from = after.map_or_else(|| table.clone(), |after| [&key::blob(after)[..], &[0]].concat());
        let mut blobs = Vec::new();
        for row in self.rows().range(KeySpace::Records, &from, &behind(&table)) {
            if blobs.len() == limit {
                break;
            }
            let (suffix, value) = row?;
            let found: BlobRow = read(&suffix, record::decode(&value))?;
            let id = key::read_id(&suffix).ok_or(IndexError::Corrupt { table: Table::Blobs as u8 })?;
            if found.references > 0 {
                blobs.push((BlobId(id), found));
            }
        }
        Ok(blobs)
    }
}

/// The nodes that have to check all their files when the seats change, which none has to unless blobs are `coded`.
pub(super) fn reseated(before: &BTreeMap<NodeId, Seat>, after: &BTreeMap<NodeId, Seat>, coded: bool) -> Vec<NodeId> {
    let nodes: BTreeSet<NodeId> = before.keys().chain(after.keys()).copied().collect();
    nodes.into_iter().filter(|node| coded && before.get(node) != after.get(node)).collect()
}

/// The code and the length under which a row is counted, if it is that of a referenced, coded blob.
pub(super) fn counted_as(row: Option<BlobRow>) -> Option<(CodeWidth, u64)> {
    row.filter(|row| row.references > 0 && row.k.is_coded()).map(|row| (row.k, row.len))
}

/// Updates the counters of coded blobs for a row that changes from `before` to `after`.
pub(super) fn recount(coded: &mut BTreeMap<CodeWidth, CodedUsage>, before: Option<BlobRow>, after: Option<BlobRow>) {
    if let Some((k, len)) = counted_as(after) {
        let usage = coded.entry(k).or_default();
        *usage = CodedUsage { blobs: usage.blobs + 1, bytes: usage.bytes + len };
    }
    if let Some((k, len)) = counted_as(before)
        && let Some(usage) = coded.remove(&k).filter(|usage| usage.blobs > 1)
    {
        coded.insert(k, CodedUsage { blobs: usage.blobs - 1, bytes: usage.bytes.saturating_sub(len) });
    }
}
