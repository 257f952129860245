//! The footer values that all copies and fragments of a blob share, against which a read checks every block. Pure.

use std::ops::Range;

use bytes::Bytes;
use holdfast_wire::erasure::VOTERS_MAX;
use holdfast_wire::id::BlobId;
use holdfast_wire::request::FooterExcerpt;
use holdfast_wire_sum::crc32c;

use super::local::LocalFile;
use crate::form::BlobForm;
use crate::format::{self, BLOCK, SUM};

/// The most blocks that a stripe of any code has beside a given one.
const STRIPE_REACH: u64 = VOTERS_MAX as u64 / 2;

#[derive(Clone)]
pub struct BlobOutline {
    pub(super) id: BlobId,
    pub(super) len: u64,
    pub(super) created_ms: u64,
    /// The [`table_sum`] of the whole blob.
    pub(super) table_sum: u32,
    first_block: u64,
    /// The checksums that the blocks from `first_block` on got at the upload.
    pub(super) table: Vec<u8>,
}

impl BlobOutline {
    /// `table` has the checksums of all blocks.
    pub(super) fn new(id: BlobId, len: u64, created_ms: u64, table: Vec<u8>) -> Self {
        Self { id, len, created_ms, table_sum: table_sum(&table), first_block: 0, table }
    }

    pub(super) fn of(id: BlobId, file: &dyn LocalFile) -> Self {
        Self::new(id, file.held().len, file.created_ms(), file.original().to_vec())
    }

    /// No block outside of the excerpt matches this outline.
    pub(super) fn of_excerpt(id: BlobId, excerpt: FooterExcerpt) -> Self {
        let FooterExcerpt { len, created_ms, table_sum, first_block, sums, .. } = excerpt;
        Self { id, len, created_ms, table_sum, first_block, table: sums.into() }
    }

    /// Whether `file` was made from the same bytes.
    pub(super) fn describes(&self, file: &dyn LocalFile) -> bool {
        let skipped = (self.first_block as usize).saturating_mul(SUM);
        file.held().len == self.len && file.original().get(skipped..).is_some_and(|sums| sums.starts_with(&self.table))
    }

    pub(super) fn block_len(&self, number: u64) -> usize {
        self.len.saturating_sub(number * BLOCK as u64).min(BLOCK as u64) as usize
    }

    pub(super) fn matches(&self, number: u64, block: &[u8]) -> bool {
        let sum = number.checked_sub(self.first_block).and_then(|index| format::sum_in(&self.table, index));
        sum == Some(format::block_sum(self.id, number, block))
    }
}

/// Identifies a table of checksums.
pub fn table_sum(table: &[u8]) -> u32 {
    crc32c(table)
}

/// What a reader of the bytes of `range` needs of a file's footer. It covers whole stripes, whichever code is used.
pub fn excerpt(file: &dyn LocalFile, range: &Range<u64>) -> FooterExcerpt {
    let held = file.held();
    let end_block = (format::blocks(range.end) + STRIPE_REACH).min(format::blocks(held.len));
    let first_block = (range.start / BLOCK as u64).saturating_sub(STRIPE_REACH).min(end_block);
    let sums = &file.original()[first_block as usize * SUM..end_block as usize * SUM];

    FooterExcerpt {
        len: held.len,
        created_ms: file.created_ms(),
        fragment: match held.form {
            BlobForm::Copy => None,
            BlobForm::Fragment(kind) => Some(kind),
        },
        table_sum: table_sum(file.original()),
        first_block,
        sums: Bytes::copy_from_slice(sums),
    }
}
