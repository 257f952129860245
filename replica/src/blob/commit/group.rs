//! Commits several files in phases, so that they share the file system's journal writes and the device's flushes.
//!
//! ```text
//! write all ──▶ await the writeback of all ──▶ sync all ──▶ rename all ──▶ sync each directory once ──▶ respond
//! ```
//!
//! Each phase is spread over the lanes, and the lane that ends it starts the next. A failed sync fails the whole group.
//! A lack of space or a vanished directory fails only the files that it concerns.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use holdfast_wire::planted::PlantedBug;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{CommitTurn, PendingFile, end_group};
use crate::blob::error::BlobError;
use crate::blob::queue::QueuedLanes;
use crate::blob::staged::{LastWriteMode, StagedFile, sync_names};
use crate::blob::store::BlobStoreShared;
use crate::file::is_full;

struct GroupMember {
    /// After an error, the member skips the remaining phases.
    file: Result<StagedFile, BlobError>,
    claim: Box<dyn Send>,
    turn: CommitTurn,
}

/// The phases between the writes and the syncs of the directories.
#[derive(Clone, Copy)]
enum FilePhase {
    /// The end of a file's writeback changes its metadata. After this phase, one journal write covers all files.
    AwaitWriteback,
    Sync,
    Rename,
}

impl FilePhase {
    fn all() -> &'static [Self] {
        if PlantedBug::RenamedUnsynced.is_planted() {
            return &[Self::AwaitWriteback, Self::Rename, Self::Sync];
        }
        &[Self::AwaitWriteback, Self::Sync, Self::Rename]
    }

    fn lanes(self, shared: &BlobStoreShared) -> &QueuedLanes {
        match self {
            Self::Sync => &shared.syncing,
            Self::AwaitWriteback | Self::Rename => &shared.writing,
        }
    }

    fn run(self, shared: &BlobStoreShared, file: &StagedFile) -> Result<(), BlobError> {
        match self {
            Self::AwaitWriteback => file.await_writeback(),
            Self::Sync => file.sync(),
            Self::Rename if shared.failed.load(Ordering::Relaxed) => Err(BlobError::SyncFailed),
            Self::Rename => file.rename(),
        }
    }
}

/// Starts to commit `files`, without blocking.
pub(super) fn start(shared: Arc<BlobStoreShared>, files: Vec<PendingFile>) {
    let began = Instant::now();
    let write = |pending: PendingFile| {
        let PendingFile { write, claim, turn } = pending;
        let file = write(LastWriteMode::Cached).and_then(|file| file.start_writeback().map(|()| file));
        GroupMember { file, claim, turn }
    };

    let store = shared.clone();
    spread(&shared.writing, files, write, move |members| run_phases(store, members, FilePhase::all(), began));
}

fn run_phases(shared: Arc<BlobStoreShared>, members: Vec<GroupMember>, phases: &'static [FilePhase], began: Instant) {
    let Some((&phase, later)) = phases.split_first() else {
        sync_directories(shared, members, began);
        return;
    };

    let store = shared.clone();
    let step = move |member: GroupMember| {
        let GroupMember { file, claim, turn } = member;
        let file = file.and_then(|file| phase.run(&store, &file).map(|()| file));
        GroupMember { file, claim, turn }
    };

    let store = shared.clone();
    spread(phase.lanes(&shared), members, step, move |members| run_phases(store, members, later, began));
}

fn sync_directories(shared: Arc<BlobStoreShared>, members: Vec<GroupMember>, began: Instant) {
    let renamed = members.iter().filter_map(|member| member.file.as_ref().ok());
    let mut directories: BTreeSet<PathBuf> = renamed.map(StagedFile::directory).collect();
    if PlantedBug::DirectorySkipped.is_planted() && directories.len() > 1 {
        directories.pop_last();
    }

    let store = shared.clone();
    let sync = move |directory: PathBuf| sync_names(&store, &directory).err().map(|error| (directory, error));

    let store = shared.clone();
    let finish = move |failures: Vec<Option<(PathBuf, io::Error)>>| {
        let failures: BTreeMap<PathBuf, io::Error> = failures.into_iter().flatten().collect();
        // Jobs that take over the members' turns join the next group, because this one has not ended yet.
        respond(members, &failures);
        end_group(store, began.elapsed());
    };
    spread(&shared.syncing, directories.into_iter().collect(), sync, finish);
}

/// `failures` has the directories whose syncs have failed.
fn respond(members: Vec<GroupMember>, failures: &BTreeMap<PathBuf, io::Error>) {
    let disk_error = failures.values().find(|error| !is_full(error.kind()) && error.kind() != io::ErrorKind::NotFound);

    for GroupMember { file, claim, turn } in members {
        let result = file.and_then(|file| {
            let failure = disk_error.or(failures.get(&file.directory()));
            file.confirm(failure.map_or(Ok(()), |error| Err(io::Error::new(error.kind(), error.to_string()))))
        });
        drop(claim);
        turn.finish(result);
    }
}

/// Runs `step` for all items on the lanes. The last to end passes the results to `then`, in the order of the items.
fn spread<T: Send + 'static, U: Send + 'static>(
    lanes: &QueuedLanes,
    items: Vec<T>,
    step: impl Fn(T) -> U + Clone + Send + 'static,
    then: impl FnOnce(Vec<U>) + Send + 'static,
) {
    let count = items.len();
    if count == 0 {
        then(Vec::new());
        return;
    }

    let progress = Arc::new(Mutex::new((BTreeMap::<usize, U>::new(), Some(then))));
    for (position, item) in items.into_iter().enumerate() {
        let step = step.clone();
        let progress = progress.clone();
        let collect = move |output: U| {
            let mut guard = progress.lock();
            let (outputs, then) = &mut *guard;
            outputs.insert(position, output);
            if outputs.len() < count {
                return;
            }

            let outputs: Vec<U> = std::mem::take(outputs).into_values().collect();
            let then = then.take().expect("only one step is the last");
            drop(guard);
            then(outputs);
        };
        lanes.run_step(move || step(item), collect);
    }
}
