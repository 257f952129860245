//! The engine's two background threads: one flushes full write buffers to tables, and the other compacts tables.
//!
//! An error or panic stops both threads, fails every later write and terminates the node. A full disk or a lack of
//! descriptors or memory is not treated as an error: the partial output is removed and the operation is retried, while
//! writers wait.

use std::any::Any;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{Builder, JoinHandle};
use std::time::{Duration, Instant};

use lsm_tree::compaction::Leveled;
use lsm_tree::{AbstractTree, AnyTree};
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::LsmShared;
use super::flush::flush_sealed;
use super::obsolete_files::ObsoleteFiles;
use super::reclaim::{self, Reclaim};
use super::retired::TreeFiles;
use crate::file::exhaustion;
use crate::index::engine::EngineError;

/// Writers stall when more than this many buffers are waiting to be flushed.
const WAITING: usize = 2;
/// Flushing, and therefore writing, stalls when this many flushed runs are waiting for compaction.
const UNMERGED: usize = 24;
/// The number of flushed tables that triggers a compaction.
const MERGED_AT: u8 = 6;
/// Replaces [`MERGED_AT`] while the flushed tables together are smaller than [`SMALL_LEVEL`]. Inline bodies fill a
/// buffer with few rows, and each compaction would rewrite the whole first level to add them.
const SMALL_MERGED_AT: usize = 12;
/// The size in bytes up to which the flushed tables count as small.
const SMALL_LEVEL: u64 = 2 << 20;
/// Small tables are compacted after all when nothing was flushed for this long, because each of them slows down reads.
const QUIET: Duration = Duration::from_secs(3);
/// The pause after each step of a flush.
const FLUSH_PAUSE: Duration = Duration::from_millis(2);
/// The retry delay when the disk is full.
const FULL: Duration = Duration::from_millis(200);

/// What a writer waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteStall {
    /// Room for another buffer.
    Room,
    /// Everything that is not in the active buffer is on disk.
    Flushed,
    /// Everything is flushed. Fails if the disk is full, because space may never be freed.
    End,
}

/// Owns the flush thread and the compaction thread.
pub struct Compactor {
    pub(super) common: Arc<CompactorShared>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

pub(super) struct CompactorShared {
    shared: Arc<LsmShared>,
    litter: ObsoleteFiles,
    state: Mutex<CompactorState>,
    changed: Condvar,
}

#[derive(Default)]
struct CompactorState {
    stopped: bool,
    /// A flush has finished since the last compaction began.
    unmerged: bool,
    failed: Option<String>,
    /// A flush is in progress. Its buffer leaves the tree before the directory entries of its files are synced.
    flushing: bool,
    /// The number of writers that wait for a flush.
    waiting: usize,
    /// The last flush failed because the disk was full, or for lack of a resource.
    full: bool,
    /// When the last flush ended, or the engine was opened.
    flushed: Option<Instant>,
    reclaim: Reclaim,
}

/// Why the threads have stopped.
#[derive(Debug, thiserror::Error)]
#[error("failed to flush the index: {0}")]
struct CompactorStopped(String);

impl Compactor {
    pub fn start(shared: Arc<LsmShared>) -> io::Result<Self> {
        let state =
            Mutex::new(CompactorState { unmerged: true, flushed: Some(Instant::now()), ..CompactorState::default() });
        let litter = ObsoleteFiles::of(&shared.tree)?;
        let common = Arc::new(CompactorShared { shared, litter, state, changed: Condvar::new() });
        let flushing = common.clone();
        let merging = common.clone();
        let threads = vec![
            Builder::new().name("index-flush".into()).spawn(move || flushing.run(CompactorShared::flush))?,
            Builder::new().name("index-merge".into()).spawn(move || merging.run(CompactorShared::merge))?,
        ];
        Ok(Self { common, threads: Mutex::new(threads) })
    }

    /// Triggers a flush of all sealed buffers and waits for the condition `wait`.
    pub fn wait(&self, wait: WriteStall) -> Result<(), EngineError> {
        let most = match wait {
            WriteStall::Room => WAITING,
            WriteStall::Flushed | WriteStall::End => 0,
        };
        let tree = &self.common.shared.tree;
        // Notify under the lock, so that the flush thread cannot miss the wakeup between its check and its wait.
        let mut state = self.common.state.lock();
        self.common.changed.notify_all();
        loop {
            if let Some(failed) = &state.failed {
                return Err(EngineError(Box::new(CompactorStopped(failed.clone()))));
            }
            if tree.sealed_memtable_count() <= most && (wait == WriteStall::Room || !state.flushing) {
                return Ok(());
            }
            if state.full && wait == WriteStall::End {
                return Err(EngineError(Box::new(CompactorStopped(
                    exhaustion::reason().unwrap_or_else(|| "the disk is full".into()),
                ))));
            }
            if state.stopped {
                return Err(EngineError(Box::new(CompactorStopped("the engine is shutting down".into()))));
            }
            state.waiting += 1;
            self.common.changed.wait(&mut state);
            state.waiting -= 1;
        }
    }

    /// Reports removed bytes. Their space is reclaimed once enough have accumulated.
    pub fn reclaim(&self, bytes: u64) {
        let shared = &*self.common.shared;
        if bytes > 0 {
            // A compaction sees only tombstones that have been flushed.
            let _writer = shared.writer.lock();
            shared.rotate_buffer();
        }
        self.common.state.lock().reclaim.add(bytes, &shared.tree);
        self.common.changed.notify_all();
    }

    /// Why the threads have stopped, if they have. Heartbeats ask, so this does not wait for a thread that is
    /// stuck behind the disk.
    pub fn failed(&self) -> Option<String> {
        self.common.state.try_lock_for(Duration::from_millis(10))?.failed.clone()
    }

    /// Stops both threads after their current operation.
    pub fn stop(&self) {
        self.common.shared.closing.store(true, Ordering::Relaxed);
        self.common.state.lock().stopped = true;
        self.common.changed.notify_all();
        for thread in self.threads.lock().drain(..) {
            thread.join().ok();
        }
    }
}

impl Drop for Compactor {
    fn drop(&mut self) {
        self.stop();
    }
}

impl CompactorShared {
    pub(super) fn run(&self, work: impl FnOnce(&Self) -> lsm_tree::Result<()>) {
        let failed = match catch_unwind(AssertUnwindSafe(|| work(self))) {
            Ok(Ok(())) => return,
            Ok(Err(error)) => error.to_string(),
            Err(panic) => format!("a background thread panicked: {}", panic_message(&*panic)),
        };
        tracing::error!(error = failed, "the index engine has failed");
        self.state.lock().failed = Some(failed);
        self.changed.notify_all();
    }

    /// Waits until `ready` holds. Returns `false` if the thread should exit.
    fn wait_until(&self, ready: impl Fn(&CompactorState) -> bool) -> bool {
        let mut state = self.state.lock();
        while !state.stopped && state.failed.is_none() && !ready(&state) {
            // Poll, because there is no notification when a pass becomes due.
            self.changed.wait_for(&mut state, Duration::from_secs(1));
        }
        !state.stopped && state.failed.is_none()
    }

    fn flush(&self) -> lsm_tree::Result<()> {
        let tree = &self.shared.tree;
        while self.wait_until(|_| tree.sealed_memtable_count() > 0 && tree.l0_run_count() < UNMERGED) {
            self.state.lock().flushing = true;
            // A retry on a full disk will probably fail too, and its output then need not reach the device.
            let pause: &dyn Fn() -> bool = &|| self.pause_flush();
            let pause = (!self.state.lock().full).then_some(pause);
            let flushed = self.litter.without(tree, || {
                let next = tree.next_table_id();
                let flushed = flush_sealed(&self.shared, pause)?;
                if tree.current_version().iter_tables().all(|table| table.id() < next) {
                    // A compaction has already replaced the new table.
                    self.litter.know_all()?;
                }
                Ok(flushed)
            })?;
            self.release()?;
            let Some(flushed) = flushed else {
                let mut state = self.state.lock();
                (state.flushing, state.full) = (false, true);
                self.changed.notify_all();
                self.leave_alone(&mut state);
                continue;
            };
            self.litter.sync_names()?;
            self.shared.buffered.fetch_sub(flushed, Ordering::AcqRel);
            {
                let mut state = self.state.lock();
                (state.unmerged, state.flushed) = (true, Some(Instant::now()));
                (state.flushing, state.full) = (false, false);
            }
            self.changed.notify_all();
        }
        Ok(())
    }

    /// Leaves the disk to the log for a moment, unless a writer waits for the flush. Returns whether it did.
    fn pause_flush(&self) -> bool {
        let is_awaited = self.state.lock().waiting > 0;
        if !is_awaited {
            std::thread::sleep(FLUSH_PAUSE);
        }
        !is_awaited
    }

    /// Waits before retrying on a full disk.
    fn leave_alone(&self, state: &mut MutexGuard<'_, CompactorState>) {
        let until = Instant::now() + FULL;
        while !state.stopped && !self.changed.wait_until(state, until).timed_out() {}
    }

    /// Releases the flushed buffers and compacted files that only older versions of the tree hold. Views that are
    /// opened from now on do not need them.
    fn release(&self) -> lsm_tree::Result<()> {
        let shared = &*self.shared;
        {
            // No batch is being written, so every batch below the next number is complete.
            let _writer = shared.writer.lock();
            shared.visible.store(shared.numbers.next() + 1, Ordering::Release);
        }
        let path = &shared.tree.tree_config().path;
        let watermark = shared.watermark();
        shared.tree.get_version_history_lock().maintenance(path, watermark)?;
        shared.retired.free_unused(watermark);
        Ok(())
    }

    /// Runs a compaction, whose input is then deleted by [`release`](Self::release). Returns `None` if it has to be
    /// repeated.
    fn replace_files(&self, compact: impl FnOnce() -> lsm_tree::Result<()>) -> lsm_tree::Result<Option<()>> {
        let shared = &*self.shared;
        let before = TreeFiles::of(&shared.tree);
        let version = shared.tree.current_version().id();
        let completed = self.litter.without(&shared.tree, compact)?;

        if shared.tree.current_version().id() != version {
            shared.retired.add_files(before, shared.numbers.get());
        }
        Ok(completed)
    }

    /// Runs one compaction step, if one is due.
    fn compact(&self) -> lsm_tree::Result<()> {
        let (tree, watermark) = (&self.shared.tree, self.shared.watermark());
        let before = tree.current_version().id();
        let usual = Leveled::default().with_l0_threshold(MERGED_AT).with_table_target_size(table_bytes(tree));
        self.shared.commits.run(tree, || tree.compact(Arc::new(usual), watermark))?;
        if tree.current_version().id() == before && tree.l0_run_count() >= MERGED_AT.into() {
            // The library does nothing if the fullest level has no table that fits into fifty of the next level, which
            // happens with the larger tables of an earlier release. Writers would stall forever.
            self.shared.commits.run(tree, || tree.compact(Arc::new(Leveled::default()), watermark))?;
        }
        Ok(())
    }

    /// Schedules a pass that drops all tombstones so far. It begins when they are flushed.
    fn schedule_pass(&self) {
        {
            let _writer = self.shared.writer.lock();
            self.shared.removed.store(0, Ordering::Relaxed);
            self.shared.rotate_buffer();
        }
        self.state.lock().reclaim.begin();
        self.changed.notify_all();
    }

    /// Runs one compaction pass to free space.
    fn reclaim(&self) -> lsm_tree::Result<()> {
        let tree = &self.shared.tree;
        self.state.lock().reclaim.due = None;
        let completed = self.replace_files(|| reclaim::pass(&self.shared, table_bytes(tree)))?.is_some();
        self.litter.sync_names()?;
        self.release()?;
        self.state.lock().reclaim.passed(completed, tree);
        self.changed.notify_all();
        Ok(())
    }

    fn merge(&self) -> lsm_tree::Result<()> {
        let tree = &self.shared.tree;
        let flushed = |state: &CompactorState| !state.flushing && tree.sealed_memtable_count() == 0;
        let reclaims =
            |state: &CompactorState| state.reclaim.due.is_some_and(|due| due <= Instant::now()) && flushed(state);
        let has_tombstones =
            |state: &CompactorState| state.flushed.is_some_and(|at| reclaim::is_worth_a_pass(&self.shared, at));
        let is_early = |state: &CompactorState| {
            (MERGED_AT.into()..merged_at(&self.shared)).contains(&tree.l0_run_count())
                && state.flushed.is_some_and(|at| at.elapsed() < QUIET)
        };
        while self.wait_until(|state| state.unmerged && !is_early(state) || reclaims(state) || has_tombstones(state)) {
            if has_tombstones(&self.state.lock()) {
                self.schedule_pass();
                continue;
            }
            if !std::mem::take(&mut self.state.lock().unmerged) {
                self.reclaim()?;
                continue;
            }
            loop {
                let before = tree.current_version().id();
                let merged = self.replace_files(|| self.compact())?;
                let merges = merged.is_some() && tree.current_version().id() != before;
                if merges || merged.is_none() {
                    self.release()?;
                }
                if merged.is_none() {
                    let mut state = self.state.lock();
                    state.unmerged = true;
                    self.leave_alone(&mut state);
                    break;
                }
                // Notify under the lock, so that the flush thread cannot miss the wakeup between check and wait.
                let stopped = {
                    let state = self.state.lock();
                    self.changed.notify_all();
                    state.stopped
                };
                if stopped || !merges {
                    break;
                }
                self.litter.sync_names()?;
            }
        }
        Ok(())
    }
}

/// The number of flushed tables that triggers a compaction while writes go on. It is not raised during a pass that frees
/// space, which has to finish before flushed tables pile up.
pub(super) fn merged_at(shared: &LsmShared) -> usize {
    let is_small = shared.tree.current_version().l0().size() < SMALL_LEVEL;
    if is_small && !shared.reclaiming.load(Ordering::Relaxed) { SMALL_MERGED_AT } else { MERGED_AT.into() }
}

/// The target size of compacted tables. Every flushed table spans all groups, so compacting them rewrites the whole
/// first level, which holds [`MERGED_AT`] tables of this size. Tables are therefore small, but large enough that their
/// number stays within the 256 that the library keeps open.
fn table_bytes(tree: &AnyTree) -> u64 {
    let all: u64 = tree.current_version().iter_tables().map(|table| table.metadata.file_size).sum();
    (all / 128).next_power_of_two().clamp(8 << 20, 64 << 20)
}

/// Extracts the message from a panic payload.
fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message")
}
