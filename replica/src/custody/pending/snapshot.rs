//! Lets a snapshot queue only the blobs in which it differs from the state that it replaces.
//!
//! That holds only if the files are those of the old state. After a crash they may follow entries that the index has
//! lost. Those entries are still in the log, because no file is replaced before the log is synced (`erasure::replace`).
//! A blob that they have deleted is in no later state: only its own write could name it again, and is applied once.

use std::collections::BTreeSet;

use tokio::task::yield_now;

use crate::custody::Custody;
use crate::group::RaftGroup;
use crate::index::Installer;
use crate::index::command::{Command, Envelope};

/// The bytes of the log that are read at once.
const READ: usize = 256 << 10;

/// Starts installing a snapshot from the leader.
pub async fn install(group: &RaftGroup) -> Installer {
    let (index, log) = (group.index(), group.log());
    let Some(base) = index.applied().position else { return index.install() };
    let (mut from, to) = (base.index + 1, log.state().last.map_or(0, |last| last.index + 1));
    let mut recoded = BTreeSet::new();
    while from < to {
        let entries = log.read(from, to, Some(READ)).unwrap_or_default();
        if entries.first().is_none_or(|first| first.position.index != from) {
            return index.install();
        }
        from += entries.len() as u64;
        for envelope in entries.iter().filter_map(|entry| Envelope::decode(&entry.payload).ok()) {
            match envelope.command {
                Command::Seat(_) => return index.install(),
                Command::Code { blobs, .. } => recoded.extend(blobs),
                _ => {}
            }
        }
        yield_now().await;
    }
    index.install().over(base, recoded)
}

/// Queues what the snapshot at `index` has changed, or starts a comparison.
pub fn installed(custody: &Custody, group: &RaftGroup, index: u64) {
    match group.index().snapshot_row(index) {
        Ok(Some(row)) if !custody.is_among(&row.reseated) => {
            custody.repair.with(group.id(), |queue| queue.recheck(row.blobs));
            custody.repair.work.notify_one();
        }
        Ok(_) | Err(_) => custody.repair.rescan(group.id()),
    }
}
