//! Keeps the repair queue in step with its stored form in the index, so that a restart forgets no blob and opens no
//! other: *every referenced blob whose right file is not durable is pending*.
//!
//! ```text
//! entry, snapshot ────▶ journal ─┐                        ┌─▶ settled: its rows are removed
//! first snapshot, ────▶ cursor ──┼─▶ window in memory ────┤
//! split, seat           backlog ─┘                        └─▶ not yet: it gets a row in the backlog
//! ```
//!
//! [`load`] reads the stored queue when a group starts, and [`spot_check`] tests whether it can be trusted. [`compare`]
//! and [`reload`] fill the window, and [`save`] is the only place where a blob stops being pending. All of them are
//! called by one worker, so only `save` needs a lock, against the last save of a shutdown.

mod compare;
mod sampler;
mod save;
pub mod snapshot;
pub mod spot_check;

use std::sync::Arc;

use holdfast_wire::id::BlobId;

pub use self::compare::compare;
pub use self::save::{discard, save};
use super::Custody;
use super::wanted::{GroupQueue, Lack};
use crate::blob::BlobError;
use crate::group::RaftGroup;
use crate::index::{BlobRow, IndexError};

/// A journal is longer than this only if saves have failed for a long time. A comparison then needs less memory.
const JOURNAL_MAX: usize = 100_000;
const PAGE: usize = 1000;

/// Why a step was not taken.
#[derive(Debug, thiserror::Error)]
pub enum PendingError {
    #[error("the group has left this node")]
    Left,
    #[error(transparent)]
    Index(#[from] IndexError),
    #[error(transparent)]
    Blob(#[from] BlobError),
}

/// Reads the stored queue of a group that has just started, and looks up the names of `sample` of its other blobs.
pub async fn load(custody: &Custody, group: &Arc<RaftGroup>, sample: u64) -> Result<(), PendingError> {
    let index = group.index();
    if !index.coding().seats.is_empty() {
        custody.blobs.sync_earlier_names().await?;
    }
    let (journal, backlog, cursor) = (index.journal(JOURNAL_MAX)?, index.backlog_len(), index.comparison());
    with_queue(custody, group, |queue| {
        queue.recheck(journal.iter().flat_map(|row| row.blobs.iter().copied()));
        queue.load(backlog, cursor);
        if journal.len() == JOURNAL_MAX || journal.iter().any(|row| custody.is_among(&row.reseated)) {
            queue.restart_comparison();
        }
    })?;
    custody.repair.work.notify_one();
    spot_check::run(custody, group, sample).await?;
    with_queue(custody, group, GroupQueue::finish_loading)
}

/// Takes parked blobs back into the window, as far as there is room.
pub fn reload(custody: &Custody, group: &Arc<RaftGroup>) -> Result<(), PendingError> {
    let Some((after, room)) = with_queue(custody, group, |queue| queue.reload_step())? else { return Ok(()) };
    let rows = group.index().backlog::<Lack>(after, room)?;
    if rows.is_empty() {
        return Err(IndexError::Corrupt { table: 0 }.into());
    }
    with_queue(custody, group, |queue| queue.reload(rows))?;
    custody.repair.work.notify_one();
    Ok(())
}

/// The referenced blobs that are not pending in the index, and that a start would therefore trust. It reads every row.
pub fn settled(custody: &Custody, group: &RaftGroup) -> Result<Vec<(BlobId, BlobRow)>, IndexError> {
    let (index, mut settled) = (group.index(), Vec::new());
    let (journal, cursor) = (index.journal(usize::MAX)?, index.comparison());
    if journal.iter().any(|row| row.reseated.contains(&custody.member.id())) {
        return Ok(settled);
    }
    let mut after = None;
    loop {
        let page = index.reader().blob_rows(after, PAGE)?;
        let Some((last, _)) = page.last() else { return Ok(settled) };
        after = Some(*last);
        for (blob, row) in page {
            let is_pending = cursor.is_some_and(|cursor| !cursor.has_passed(blob))
                || journal.iter().any(|row| row.blobs.contains(&blob))
                || index.backlog_row::<Lack>(blob)?.is_some();
            settled.extend((!is_pending).then_some((blob, row)));
        }
    }
}

/// Calls `work` with the queue of `group`, unless the node has left it. A group that returns has a new queue, to which
/// findings about the old one must not be applied.
fn with_queue<T>(
    custody: &Custody,
    group: &Arc<RaftGroup>,
    work: impl FnOnce(&mut GroupQueue) -> T,
) -> Result<T, PendingError> {
    let is_running = custody.member.group(group.id()).is_ok_and(|running| Arc::ptr_eq(&running, group));
    is_running.then(|| custody.repair.with(group.id(), work)).ok_or(PendingError::Left)
}
