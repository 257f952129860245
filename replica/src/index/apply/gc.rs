//! Garbage collection of old rows: blobs in the trash and records of completed uploads.

use holdfast_wire::id::{BlobId, UploadId};

use super::draft::Draft;
use crate::index::IndexError;
use crate::index::command::CommandOutcome;
use crate::index::key::{self, Table};

/// The maximum number of rows of each kind that one command deletes.
pub const BATCH_SIZE: usize = 1000;

pub fn collect(draft: &mut Draft<'_>, before_ms: u64) -> Result<CommandOutcome, IndexError> {
    for (at_ms, id) in older(draft, Table::Trash, before_ms)? {
        draft.remove(key::timed(Table::Trash, at_ms, id));
        draft.remove(key::blob(BlobId(id)));
    }
    for (at_ms, id) in older(draft, Table::FinishedAt, before_ms)? {
        draft.remove(key::timed(Table::FinishedAt, at_ms, id));
        draft.remove(key::by_upload(Table::Finished, UploadId(id)));
    }
    Ok(CommandOutcome::Done)
}

fn older(draft: &Draft<'_>, table: Table, before_ms: u64) -> Result<Vec<(u64, u128)>, IndexError> {
    draft
        .before()
        .older_than(table, before_ms)
        .take(BATCH_SIZE)
        .map(|row| key::read_timed(&row?.0).ok_or(IndexError::Corrupt { table: table as u8 }))
        .collect()
}
