//! Commits the tree's versions one at a time, and withdraws one that the library has left half committed.
//!
//! The library writes the file `vN`, points `current` to it, and then opens files to sync them. If that fails, it forgets
//! the version, and its next commit overwrites `vN` in place. `current` must point to the previous version again by then,
//! or a crash would leave it with the checksum of other contents. The library's own lock ends too early for that.

use std::thread::{self, ThreadId};

use lsm_tree::{AbstractTree, AnyTree};
use parking_lot::{Condvar, Mutex};

use super::obsolete_files::lacking_in;
use super::stored;
use crate::file::exhaustion::retry;

/// Held by the thread that may commit a version. It is taken before the library's locks.
#[derive(Default)]
pub struct CommitLock {
    holder: Mutex<Option<ThreadId>>,
    released: Condvar,
}

/// Releases the lock, also after a panic.
struct CommitGuard<'a>(&'a CommitLock);

impl CommitLock {
    /// Runs `change`, which may commit one version. If it lacks a resource, the version in memory is current afterwards.
    pub fn run(&self, tree: &AnyTree, change: impl FnOnce() -> lsm_tree::Result<()>) -> lsm_tree::Result<()> {
        self.acquire();
        let _guard = CommitGuard(self);
        let result = change();

        if result.as_ref().is_err_and(|error| lacking_in(error).is_some()) {
            // A compaction that failed while it merged does not hold the lock.
            self.acquire();
            let version = tree.current_version().id();
            retry(|| stored::make_current(&tree.tree_config().path, version))?;
        }
        result
    }

    /// Waits for the lock, unless this thread holds it.
    pub fn acquire(&self) {
        let this_thread = thread::current().id();
        let mut holder = self.holder.lock();
        while holder.is_some_and(|other| other != this_thread) {
            self.released.wait(&mut holder);
        }
        *holder = Some(this_thread);
    }

    /// Releases the lock if this thread holds it. A compaction does so while it merges, so that flushes go on.
    pub fn release(&self) {
        let mut holder = self.holder.lock();
        if *holder == Some(thread::current().id()) {
            *holder = None;
            self.released.notify_all();
        }
    }
}

impl Drop for CommitGuard<'_> {
    fn drop(&mut self) {
        self.0.release();
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::Duration;

    use super::*;
    use crate::file::exhaustion;
    use crate::index::engine::lsm::flush::flush_sealed;
    use crate::index::engine::{Durability, Engine, EngineView, KeySpace, Lsm, LsmOptions, Mutation};

    /// An engine without background threads, with one row on disk and one in a sealed buffer.
    fn stopped_engine(directory: &Path) -> Lsm {
        let put = |key: u8| vec![Mutation::Put(KeySpace::Bodies, vec![key], vec![key; 5000].into())];
        let engine = Lsm::open(directory, LsmOptions::default()).unwrap();
        engine.write(put(0), Durability::Synced).unwrap();
        engine.upkeep.stop();

        engine.write(put(1), Durability::Buffered).unwrap();
        engine.shared.rotate_buffer();
        engine
    }

    /// The number of rows that a start would find if the process were killed now.
    fn rows_after_kill(directory: &Path) -> usize {
        let scratch = tempfile::tempdir().unwrap();
        let engine = Lsm::fork(directory, scratch.path(), LsmOptions::default()).unwrap();
        engine.range(KeySpace::Bodies, b"", b"").filter(Result::is_ok).count()
    }

    /// Does what the library has done when it gets no descriptor for its last syncs.
    fn commit_on_disk_only(folder: &Path, version: u64) {
        std::fs::copy(folder.join(format!("v{}", version - 1)), folder.join(format!("v{version}"))).unwrap();
        stored::make_current(folder, version).unwrap();
    }

    #[test]
    fn the_index_opens_after_a_kill_at_each_step_of_a_failed_commit() {
        let directory = tempfile::tempdir().unwrap();
        let engine = stopped_engine(directory.path());
        let shared = &*engine.shared;
        let folder = directory.path().join("tree");
        let next = shared.tree.current_version().id() + 1;

        let failed = shared.commits.run(&shared.tree, || {
            commit_on_disk_only(&folder, next);
            assert_eq!(rows_after_kill(directory.path()), 1, "before the withdrawal");
            Err(exhaustion::refusal().into())
        });
        assert!(failed.is_err());
        assert_eq!(rows_after_kill(directory.path()), 1, "after the withdrawal");

        std::fs::write(folder.join(format!("v{next}")), b"").unwrap();
        assert_eq!(rows_after_kill(directory.path()), 1, "when the next commit has truncated its file");

        flush_sealed(shared, None).unwrap();
        assert_eq!(rows_after_kill(directory.path()), 2, "after the next commit");
    }

    #[test]
    fn neither_a_flush_nor_a_running_compaction_commits_before_a_withdrawal() {
        for is_flush in [true, false] {
            let directory = tempfile::tempdir().unwrap();
            let engine = stopped_engine(directory.path());
            let shared = &*engine.shared;
            let folder = directory.path().join("tree");
            let next = shared.tree.current_version().id() + 1;
            let commit_another = move || {
                if is_flush {
                    flush_sealed(shared, None).unwrap();
                } else {
                    // It begins without the lock, like one that is already merging.
                    let _guard = CommitGuard(&shared.commits);
                    shared.tree.major_compact(8 << 20, 0).unwrap();
                }
            };

            thread::scope(|scope| {
                let failed = shared.commits.run(&shared.tree, || {
                    commit_on_disk_only(&folder, next);
                    scope.spawn(commit_another);
                    thread::sleep(Duration::from_millis(300));
                    assert_eq!(shared.tree.current_version().id(), next - 1, "the current file was overwritten");
                    Err(exhaustion::refusal().into())
                });
                assert!(failed.is_err());
            });

            assert_eq!(stored::current(&folder).unwrap().version, next);
            assert_eq!(rows_after_kill(directory.path()), 1 + usize::from(is_flush));
        }
    }
}
