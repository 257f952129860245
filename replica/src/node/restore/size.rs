//! The space that restored data takes on one voter. Pure.

use std::iter::Sum;

use holdfast_wire::erasure::{CodeWidth, FragmentKind, Seat};
use serde::{Deserialize, Serialize};

use super::source::BackupGroup;
use crate::blob::format::{self, BLOCK};
use crate::blob::fragment;
use crate::index::RowWeight;

/// A blob up to this length is never coded.
pub const UNCODED_MAX: u64 = BLOCK as u64;
/// The unit in which common file systems allocate space.
const CLUSTER: u64 = 4096;
/// The 256 directories of a group that has blobs.
const DIRECTORIES: u64 = 256 * CLUSTER;

/// The size of a group or of a part of one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Size {
    /// The bytes of rows and inline bodies.
    pub index: u64,
    /// The bytes of blob files, for the seat with the largest fragments.
    pub files: u64,
    /// The number of blobs and their total length, which is what a voter reads.
    pub blobs: u64,
    pub blob_bytes: u64,
}

impl Size {
    /// A lower bound that needs only the backup's summary.
    pub fn at_least(group: &BackupGroup, k: CodeWidth) -> Self {
        let BackupGroup { rows_bytes, blobs, blob_bytes, .. } = *group;
        Self { index: rows_bytes, files: blob_bytes / u64::from(k.0), blobs, blob_bytes }
    }

    /// An upper bound that needs only the backup's summary. A blob's last stripe may take a whole block.
    pub fn at_most(group: &BackupGroup, k: CodeWidth) -> Self {
        let least = Self::at_least(group, k);
        let padding = group.blobs.saturating_mul(BLOCK as u64 - BLOCK as u64 / u64::from(k.0));
        let data = least.files.saturating_add(padding).min(group.blob_bytes);
        let sums = 2 * format::blocks(group.blob_bytes) * format::SUM as u64;
        let per_file = group.blobs.saturating_mul(CLUSTER + fragment::footer_len(1, k));
        Self { files: data.saturating_add(sums).saturating_add(per_file), ..least }
    }

    pub fn of_row(row: &RowWeight, k: CodeWidth) -> Self {
        let file = |&len: &u64| match k.is_coded() && len > UNCODED_MAX {
            true => fragment::blocks_len(len, FragmentKind { k, seat: Seat(0) }) + fragment::footer_len(len, k),
            false => len + format::footer_len(len),
        };
        Self {
            index: row.index_bytes,
            files: row.blobs.iter().map(|len| file(len).next_multiple_of(CLUSTER)).sum(),
            blobs: row.blobs.len() as u64,
            blob_bytes: row.blobs.iter().sum(),
        }
    }

    /// The size as a group of its own.
    pub fn with_directories(self) -> Self {
        Self { files: self.files.saturating_add(if self.blobs > 0 { DIRECTORIES } else { 0 }), ..self }
    }

    pub fn plus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_add)
    }

    pub fn capped(self, by: Self) -> Self {
        self.combine(by, u64::min)
    }

    fn combine(self, other: Self, with: fn(u64, u64) -> u64) -> Self {
        Self {
            index: with(self.index, other.index),
            files: with(self.files, other.files),
            blobs: with(self.blobs, other.blobs),
            blob_bytes: with(self.blob_bytes, other.blob_bytes),
        }
    }
}

impl Sum for Size {
    fn sum<I: Iterator<Item = Self>>(sizes: I) -> Self {
        sizes.fold(Self::default(), Self::plus)
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::id::GroupId;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_bounds_from_a_summary_hold(blobs in prop::collection::vec(0..1_000_000_u64, 0..20), k in 1..=4_u8) {
            let (k, row) = (CodeWidth(k), RowWeight { point: None, index_bytes: 0, blobs });
            let exact = Size::of_row(&row, k);
            let group =
                BackupGroup { id: GroupId(1), index: 1, rows_bytes: 0, blobs: exact.blobs, blob_bytes: exact.blob_bytes };
            prop_assert!((Size::at_least(&group, k).files..=Size::at_most(&group, k).files).contains(&exact.files));
        }
    }
}
