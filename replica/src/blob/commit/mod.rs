//! Makes a staged file durable under its name: it is written, synced and renamed, and then its directory is synced.
//!
//! A file usually does that alone, in one trip to a lane. On a disk where concurrent commits wait for each other
//! ([`rule`]), files gather while a [`group`] commits, and then form the next one. None waits for a timer.
//!
//! Either way, each file is one job of the disk's queue, and keeps its turn and its claim until it is durable or has
//! failed. The lanes drive a commit that has its turn, so it does not depend on the caller's future.

mod group;
mod rule;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use self::rule::{GroupingRule, SLOW};
use super::error::BlobError;
use super::queue::{DiskJob, DiskTurn};
use super::refill_batch::wait_for_batch;
use super::staged::{LastWriteMode, StagedFile};
use super::store::BlobStoreShared;
use crate::file::after_io;

type CommitTurn = DiskTurn<Result<(), BlobError>>;
type LastWrite = Box<dyn FnOnce(LastWriteMode) -> Result<StagedFile, BlobError> + Send>;

/// The commits of one store.
#[derive(Default)]
pub(super) struct Commits(Mutex<CommitState>);

#[derive(Default)]
struct CommitState {
    rule: GroupingRule,
    /// The number of groups and single files that are being committed. The last to end starts the next group.
    running: usize,
    gathered: Vec<PendingFile>,
    /// The moving average of the time of single commits.
    single_time: Duration,
}

impl CommitState {
    fn single_write_mode(&self) -> LastWriteMode {
        if self.single_time >= SLOW { LastWriteMode::CachedIfShort } else { LastWriteMode::Direct }
    }
}

/// A file that has its turn.
struct PendingFile {
    write: LastWrite,
    claim: Box<dyn Send>,
    turn: CommitTurn,
}

/// Runs `write` on a lane, and commits the file that it returns. `claim` is dropped once the outcome is settled.
/// If the future is dropped, the file is discarded, unless it has its turn already.
pub(super) async fn commit(
    shared: &Arc<BlobStoreShared>,
    job: DiskJob,
    claim: impl Send + 'static,
    write: impl FnOnce(LastWriteMode) -> Result<StagedFile, BlobError> + Send + 'static,
) -> Result<(), BlobError> {
    let write: LastWrite = Box::new(write);
    let claim: Box<dyn Send> = Box::new(claim);
    wait_for_batch().await;

    let store = shared.clone();
    shared.syncing.take_turn(job, move |turn: CommitTurn| begin(store, PendingFile { write, claim, turn })).await
}

fn begin(shared: Arc<BlobStoreShared>, file: PendingFile) {
    let mut state = shared.commits.0.lock();
    if !file.turn.may_group() {
        state.rule.reset();
    }

    let is_grouping = state.rule.is_grouping();
    let is_first = state.running == 0;
    if is_grouping && !is_first {
        state.gathered.push(file);
        return;
    }
    state.running += 1;
    let mode = state.single_write_mode();
    drop(state);

    if is_grouping { group::start(shared, vec![file]) } else { start_single(shared, file, is_first, mode) }
}

fn start_single(shared: Arc<BlobStoreShared>, file: PendingFile, is_first: bool, mode: LastWriteMode) {
    let PendingFile { write, claim, turn } = file;
    let is_measured = turn.may_group();

    turn.run(move || {
        let began = Instant::now();
        let result = write(mode).and_then(StagedFile::commit_alone);
        drop(claim);

        after_io(move || {
            end(shared, |state| {
                let took = began.elapsed();
                state.single_time = (7 * state.single_time + took) / 8;

                if is_measured {
                    let was_alone = is_first && state.running == 0;
                    state.rule.observe_single(took, was_alone);
                }
            });
        });
        result
    });
}

fn end_group(shared: Arc<BlobStoreShared>, took: Duration) {
    end(shared, |state| state.rule.observe_group(took));
}

/// Ends a commit, and starts the files that have waited for it.
fn end(shared: Arc<BlobStoreShared>, observe: impl FnOnce(&mut CommitState)) {
    let mut state = shared.commits.0.lock();
    state.running -= 1;
    observe(&mut state);

    let must_wait = state.running > 0 && state.rule.is_grouping();
    if must_wait || state.gathered.is_empty() {
        return;
    }
    let files = std::mem::take(&mut state.gathered);
    state.running += 1;
    drop(state);

    group::start(shared, files);
}
