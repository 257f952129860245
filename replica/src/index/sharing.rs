//! Counts the bytes that objects share with each other, for example after CopyObject. The count is not stored: one walk
//! after a start or a snapshot establishes it, and entries keep the part that the walk has passed up to date.

use holdfast_wire::balance::SharedBytes;
use holdfast_wire::id::BlobId;

use super::record::BlobRow;
use super::{Index, IndexError};

/// The number of blob rows that are counted while entries have to wait.
const PAGE: usize = if cfg!(test) { 2 } else { 500 };

/// The shared bytes of the blobs that have been counted so far.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SharingCount {
    bytes: SharedBytes,
    /// The last blob that the walk has counted.
    walked_to: Option<BlobId>,
    is_complete: bool,
}

impl SharingCount {
    pub fn complete(bytes: SharedBytes) -> Self {
        Self { bytes, walked_to: None, is_complete: true }
    }

    /// Follows the change of a blob's row.
    pub fn update(&mut self, blob: BlobId, before: Option<BlobRow>, after: BlobRow) {
        if self.is_complete || Some(blob) <= self.walked_to {
            recount(&mut self.bytes, before, Some(after));
        }
    }
}

impl Index {
    /// `None` until [`count_shared`](Self::count_shared) has finished.
    pub fn shared(&self) -> Option<SharedBytes> {
        let count = self.0.state.read().sharing;
        count.is_complete.then_some(count.bytes)
    }

    /// Counts the next page of blobs. Returns whether the count is complete.
    pub fn count_shared(&self) -> Result<bool, IndexError> {
        let _writer = self.0.writer.lock();
        let mut count = self.0.state.read().sharing;
        if !count.is_complete {
            let page = self.reader().blob_rows(count.walked_to, PAGE)?;
            page.iter().for_each(|(_, row)| recount(&mut count.bytes, None, Some(*row)));
            (count.walked_to, count.is_complete) = (page.last().map(|(blob, _)| *blob), page.len() < PAGE);
            self.0.state.write().sharing = count;
        }
        Ok(count.is_complete)
    }
}

/// What a row adds to the count: its length, for each reference but the first.
pub(super) fn shared_by(row: Option<BlobRow>) -> SharedBytes {
    let row = row.unwrap_or_default();
    let bytes = row.references.saturating_sub(1).saturating_mul(row.len);
    if row.k.is_coded() { SharedBytes { coded: bytes, copied: 0 } } else { SharedBytes { coded: 0, copied: bytes } }
}

/// Updates `bytes` for a row that changes from `before` to `after`.
pub(super) fn recount(bytes: &mut SharedBytes, before: Option<BlobRow>, after: Option<BlobRow>) {
    let (before, after) = (shared_by(before), shared_by(after));
    bytes.coded = bytes.coded.saturating_add(after.coded).saturating_sub(before.coded);
    bytes.copied = bytes.copied.saturating_add(after.copied).saturating_sub(before.copied);
}

#[cfg(test)]
mod tests {
    use holdfast_wire::erasure::CodeWidth;

    use super::*;

    #[test]
    fn a_change_counts_only_once_the_walk_has_passed_its_blob() {
        let row = |references, k| BlobRow { references, len: 10, trashed_ms: None, k: CodeWidth(k) };
        let mut count = SharingCount { walked_to: Some(BlobId(5)), ..SharingCount::default() };
        count.update(BlobId(6), Some(row(1, 1)), row(2, 1));
        assert_eq!(count.bytes, SharedBytes::default());
        count.update(BlobId(5), Some(row(1, 1)), row(3, 1));
        assert_eq!(count.bytes, SharedBytes { coded: 0, copied: 20 });
        count.update(BlobId(5), Some(row(3, 1)), row(3, 2));
        assert_eq!(count.bytes, SharedBytes { coded: 20, copied: 0 });
        count.update(BlobId(5), Some(row(3, 2)), row(0, 2));
        assert_eq!(count.bytes, SharedBytes::default());
    }
}
