//! Totals over a shard's referenced blobs, so that nothing has to walk its rows to learn them.
//!
//! They are not replicated: each node stores its own in its [local record](super::pending). Snapshots and splits count
//! the rows that they write. Any other state without a valid record is counted by one walk, during which entries keep
//! the part that the walk has passed up to date.

use holdfast_wire::balance::SharedBytes;
use holdfast_wire::id::BlobId;
use serde::{Deserialize, Serialize};

use super::record::BlobRow;
use super::{Index, IndexError};

/// The number of blob rows that are counted while entries have to wait.
const PAGE: usize = if cfg!(test) { 2 } else { 500 };

/// The totals of some referenced blobs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlobTotals {
    pub blobs: u64,
    /// Their combined length.
    pub bytes: u64,
    /// The number of those that are [codable](BlobRow::is_codable).
    pub codable: u64,
    /// The bytes that objects share, for example after CopyObject: a blob's length for each reference but the first.
    pub shared: SharedBytes,
}

impl BlobTotals {
    fn of(row: Option<BlobRow>) -> Self {
        let Some(row) = row.filter(|row| row.references > 0) else { return Self::default() };
        let bytes = (row.references - 1).saturating_mul(row.len);
        let (coded, copied) = if row.k.is_coded() { (bytes, 0) } else { (0, bytes) };
        Self { blobs: 1, bytes: row.len, codable: row.is_codable().into(), shared: SharedBytes { coded, copied } }
    }

    /// Follows a row that changes from `before` to `after`.
    pub(super) fn recount(&mut self, before: Option<BlobRow>, after: Option<BlobRow>) {
        let (before, after) = (Self::of(before), Self::of(after));
        let change = |total: &mut u64, before, after| *total = total.saturating_add(after).saturating_sub(before);
        change(&mut self.blobs, before.blobs, after.blobs);
        change(&mut self.bytes, before.bytes, after.bytes);
        change(&mut self.codable, before.codable, after.codable);
        change(&mut self.shared.coded, before.shared.coded, after.shared.coded);
        change(&mut self.shared.copied, before.shared.copied, after.shared.copied);
    }
}

/// The totals of the blobs that have been counted so far.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct BlobCount {
    totals: BlobTotals,
    /// The last blob that the walk has counted.
    walked_to: Option<BlobId>,
    is_complete: bool,
}

impl BlobCount {
    pub fn complete(totals: BlobTotals) -> Self {
        Self { totals, walked_to: None, is_complete: true }
    }

    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Follows the change of a blob's row.
    pub fn update(&mut self, blob: BlobId, before: Option<BlobRow>, after: BlobRow) {
        if self.is_complete || Some(blob) <= self.walked_to {
            self.totals.recount(before, Some(after));
        }
    }

    /// Counts the next row of a walk. Returns `None` if the row is out of order.
    pub fn walk(mut self, blob: BlobId, row: BlobRow) -> Option<Self> {
        self.totals.recount(None, Some(row));
        (self.walked_to.replace(blob) < Some(blob)).then_some(self)
    }

    /// Ends a walk that has seen every row.
    pub fn finish(self) -> Self {
        Self::complete(self.totals)
    }
}

impl Index {
    /// `None` until [`count_blobs`](Self::count_blobs) has finished.
    pub fn blob_totals(&self) -> Option<BlobTotals> {
        let count = self.0.state.read().local.count;
        count.is_complete.then_some(count.totals)
    }

    /// Counts the next page of blobs, unless the count is complete. Returns the totals once it is.
    pub fn count_blobs(&self) -> Result<Option<BlobTotals>, IndexError> {
        if self.blob_totals().is_none() {
            self.change_local(|local, _| {
                if !local.count.is_complete {
                    let page = self.reader().blob_rows(local.count.walked_to, PAGE)?;
                    page.iter().for_each(|(_, row)| local.count.totals.recount(None, Some(*row)));
                    local.count.walked_to = page.last().map(|(blob, _)| *blob);
                    local.count.is_complete = page.len() < PAGE;
                }
                Ok(())
            })?;
        }
        Ok(self.blob_totals())
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::erasure::CodeWidth;

    use super::*;

    #[test]
    fn a_change_counts_only_once_the_walk_has_passed_its_blob() {
        let row = |references, k| BlobRow { references, len: 10, trashed_ms: None, k: CodeWidth(k) };
        let mut count = BlobCount::default().walk(BlobId(5), row(1, 1)).unwrap();
        count.update(BlobId(6), Some(row(1, 1)), row(2, 1));
        assert_eq!(count.totals, BlobTotals { blobs: 1, bytes: 10, ..BlobTotals::default() });
        count.update(BlobId(5), Some(row(1, 1)), row(3, 1));
        assert_eq!(count.totals.shared, SharedBytes { coded: 0, copied: 20 });
        count.update(BlobId(5), Some(row(3, 1)), row(3, 2));
        assert_eq!(count.totals.shared, SharedBytes { coded: 20, copied: 0 });
        count.update(BlobId(5), Some(row(3, 2)), row(0, 2));
        assert_eq!(count.totals, BlobTotals::default());
        assert!(count.walk(BlobId(5), row(1, 1)).is_none());
    }
}
