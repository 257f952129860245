//! Frees the space of rows that were removed in bulk, as after a split, a move or the emptying of a bucket.
//!
//! The library frees a separately stored value only when a compaction meets its tombstone, and it schedules compactions
//! by key size alone. The whole tree is therefore compacted in passes. The first pass finds the stale values. Each
//! further pass drops the files that are entirely stale and rewrites a quarter of the partly stale ones, rounded down,
//! so up to three of those remain. A pass yields to writers and to shutdown.

use std::io;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use lsm_tree::{AbstractTree, AnyTree};

use super::LsmShared;
use crate::file::{Files, RealFiles};

/// A full compaction starts once removed rows make up `1 / REMOVED_DIVISOR` of the tree. This bounds the work per byte
/// freed.
const REMOVED_DIVISOR: u64 = 8;
/// Passes end when stale values make up less than `1 / STALE_DIVISOR` of the tree.
const STALE_DIVISOR: u64 = 16;
/// The number of uncompacted runs at which a pass is interrupted, well before writers would stall.
const ABORT_AT_RUNS: usize = 16;
/// The delay after a pass that was interrupted or ran out of disk space.
const RETRY_DELAY: Duration = Duration::from_secs(if cfg!(test) { 1 } else { 120 });

/// Individually removed rows trigger a pass once they are `1 / TOMBSTONE_DIVISOR` of all rows, and at least
/// [`MIN_ROWS`].
const TOMBSTONE_DIVISOR: u64 = 4;
const MIN_ROWS: u64 = 1000;
/// Such a pass waits until no buffer has filled up for this long. Under heavy writes, ordinary compactions drop the
/// tombstones.
const IDLE_DELAY: Duration = Duration::from_secs(if cfg!(test) { 2 } else { 20 });

/// Whether enough rows were removed for a pass, and writes have been light since `flushed`.
pub fn is_worth_a_pass(shared: &LsmShared, flushed: Instant) -> bool {
    let removed = shared.removed.load(Ordering::Relaxed);
    removed >= MIN_ROWS
        && flushed.elapsed() >= IDLE_DELAY
        && removed >= shared.tree.approximate_len() as u64 / TOMBSTONE_DIVISOR
}

/// The schedule of the compaction passes that free space.
#[derive(Default)]
pub struct Reclaim {
    /// Bytes removed since passes last began.
    removed: u64,
    /// When the next pass is due, if one is.
    pub due: Option<Instant>,
    /// Stale bytes after the previous pass.
    stale: Option<u64>,
}

impl Reclaim {
    /// Counts removed bytes, and schedules a pass if they are worth it.
    pub fn add(&mut self, bytes: u64, tree: &AnyTree) {
        self.removed += bytes;
        if self.removed >= (tree.disk_space() / REMOVED_DIVISOR).max(1 << 20) {
            self.begin();
        }
    }

    /// Schedules a pass.
    pub fn begin(&mut self) {
        *self = Self { due: Some(Instant::now()), ..Self::default() };
    }

    /// Schedules the next pass, if one is needed and further removals have not already scheduled it.
    pub fn passed(&mut self, completed: bool, tree: &AnyTree) {
        if self.due.is_some() {
            return;
        }
        if !completed {
            self.due = Some(Instant::now() + RETRY_DELAY);
            return;
        }
        let stale = tree.stale_blob_bytes();
        let progress = self.stale.replace(stale).is_none_or(|before| stale < before);
        self.due = (progress && stale > tree.disk_space() / STALE_DIVISOR).then(Instant::now);
    }
}

/// Compacts the whole tree once, into tables of `table_bytes`. Fails with [`io::ErrorKind::Interrupted`] if the pass
/// must be postponed.
pub fn pass(shared: &LsmShared, table_bytes: u64) -> lsm_tree::Result<()> {
    let tree = &shared.tree;
    let tables: u64 = tree.current_version().iter_tables().map(|table| table.metadata.file_size).sum();
    // Leave disk space for the log. A pass rewrites a quarter of the files that are at least a quarter stale.
    let needed = tables + tree.stale_blob_bytes().min(tree.disk_space() / 4);
    if RealFiles.space(&tree.tree_config().path)?.available() < 2 * needed {
        return Err(io::Error::from(io::ErrorKind::Interrupted).into());
    }
    shared.reclaiming.store(true, Ordering::Relaxed);
    let merged = shared.commits.run(tree, || tree.major_compact(table_bytes, shared.watermark()));
    shared.reclaiming.store(false, Ordering::Relaxed);
    merged.inspect(|()| shared.gaps.clear())
}

/// Called during every compaction. Interrupts a pass if flushed tables are piling up or the engine is closing.
pub fn give_way(shared: &LsmShared) -> io::Result<()> {
    let urgent = || shared.closing.load(Ordering::Relaxed) || shared.tree.l0_run_count() >= ABORT_AT_RUNS;
    if shared.reclaiming.load(Ordering::Relaxed) && urgent() { Err(io::ErrorKind::Interrupted.into()) } else { Ok(()) }
}
