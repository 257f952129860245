//! An offline `fsck` of a data directory. It checks the log, the index and the blobs, individually and against each
//! other.
//!
//! It opens everything as a normal start does, so a torn tail of the log is truncated. It contacts no other node and
//! repairs nothing.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use holdfast_wire::erasure::FragmentKind;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::seam::Clock;

use crate::blob::{BlobForm, BlobStore, HeldBlob};
use crate::file::{self, Files};
use crate::index::engine::Engine;
use crate::index::{BlobRow, Index};
use crate::log::{Log, LogEntry, LogOptions};
use crate::node::NodeIdentity;
use crate::node::blob_dir::{self, BlobDirError, BlobDirState};
use crate::position::Position;

/// The number of blobs looked up per batch.
const PAGE: usize = 1000;

/// The findings of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VerifyReport {
    /// The problems found, one sentence each.
    pub problems: Vec<String>,
    /// Groups of which the directory holds a member.
    pub groups: u64,
    /// Log entries read.
    pub entries: u64,
    /// The number of blobs that were fully verified.
    pub blobs: u64,
    /// The total size of those blobs in bytes.
    pub bytes: u64,
    /// The number of unreferenced blobs. They are harmless, and a running node eventually collects them.
    pub orphans: u64,
    /// What each group's member has applied.
    pub states: Vec<ReplicaDigest>,
}

/// The state of a group's member. Members with the same applied index have the same hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaDigest {
    pub group: GroupId,
    /// Index of the last entry applied.
    pub applied: u64,
    /// The digest of the whole index at that entry.
    pub hash: u64,
}

/// Checks the directory `data` with the index in `engine`, and the blobs where it has recorded them.
pub async fn verify(
    files: Arc<dyn Files>,
    data: &Path,
    engine: Arc<dyn Engine>,
    clock: Arc<dyn Clock>,
) -> VerifyReport {
    verify_with(files, data, None, engine, clock).await
}

/// As [`verify`], with the setting `blobs`.
pub async fn verify_with(
    files: Arc<dyn Files>,
    data: &Path,
    blobs: Option<&Path>,
    engine: Arc<dyn Engine>,
    clock: Arc<dyn Clock>,
) -> VerifyReport {
    let mut report = VerifyReport::default();
    let salt = match file::read(&*files, &data.join("log.salt")) {
        Ok(Some(bytes)) => <[u8; 8]>::try_from(&bytes[..]).ok().map(u64::from_le_bytes),
        Ok(None) | Err(_) => None,
    };
    let Some(salt) = salt else {
        report.problems.push("log.salt is missing or damaged: the log cannot be read".to_owned());
        return report;
    };
    let log =
        match Log::open_existing(files.clone(), data.join("log"), LogOptions { salt, ..LogOptions::default() }).await {
            Ok(log) => log,
            Err(error) => {
                report.problems.push(format!("failed to open the log: {error}"));
                return report;
            }
        };
    let node = NodeIdentity::owner_of(&*files, data);
    let blobs = match open_blobs(files, data, blobs, clock).await {
        Ok(blobs) => blobs,
        Err(error) => {
            report.problems.push(format!("failed to open the blob store: {error}"));
            log.close().await;
            return report;
        }
    };
    for file in engine.stored() {
        report.problems.extend((file.verify)().err().map(|error| format!("the index is damaged: {error}")));
    }
    for id in log.groups() {
        report.groups += 1;
        let index = match Index::open(engine.clone(), id) {
            Ok(index) => index,
            Err(error) => {
                report.problems.push(format!("group {id}: failed to read the index: {error}"));
                continue;
            }
        };
        report.states.extend(index.digest().map(|(applied, hash)| ReplicaDigest { group: id, applied, hash }));
        check_log(&log.group(id), &index, &mut report);
        match index.reader().unsound() {
            Ok(problems) => {
                report.problems.extend(problems.iter().map(|problem| format!("group {id}: invalid index: {problem}")))
            }
            Err(error) => report.problems.push(format!("group {id}: failed to read the index: {error}")),
        }
        let applied = index.applied().position.map_or(0, |position| position.index);
        let lagging = log.group(id).state().last.is_some_and(|last| last.index > applied);
        if let Err(error) = check_blobs(&blobs, &index, node, lagging, &mut report).await {
            report.problems.push(format!("group {id}: {error}"));
        }
    }
    log.close().await;
    report
}

async fn open_blobs(
    files: Arc<dyn Files>,
    data: &Path,
    blobs: Option<&Path>,
    clock: Arc<dyn Clock>,
) -> Result<BlobStore, BlobDirError> {
    let separate = blob_dir::locate(&*files, data, blobs)?;
    let dir = blob_dir::path(data, separate.as_deref());
    match blob_dir::inspect(&*files, data, separate.as_deref())? {
        BlobDirState::Inside | BlobDirState::Paired => Ok(BlobStore::open(files, dir, clock).await?),
        BlobDirState::New | BlobDirState::Emptied => Err(BlobDirError::Emptied { blobs: dir, data: data.to_owned() }),
    }
}

/// A summary of a group's log on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogMarks {
    pub group: GroupId,
    /// Index of the last entry, purged or not.
    pub last: u64,
    /// Term and node of the leader that wrote it.
    pub leader: (u64, u64),
    /// The term of the vote.
    pub term: u64,
    /// The position and payload hash of each unpurged entry, in order.
    pub entries: Vec<(Position, u64)>,
}

/// Summarizes each group's log in `data`, as a node would read it at startup.
///
/// # Errors
/// Fails if the log cannot be opened or an entry cannot be read.
pub async fn marks(files: Arc<dyn Files>, data: &Path) -> Result<Vec<LogMarks>, String> {
    let salt = file::read(&*files, &data.join("log.salt")).map_err(|error| error.to_string())?;
    let Some(salt) = salt.and_then(|bytes| <[u8; 8]>::try_from(&bytes[..]).ok()).map(u64::from_le_bytes) else {
        return Ok(Vec::new());
    };
    let options = LogOptions { salt, ..LogOptions::default() };
    let log = Log::open(files, data.join("log"), options).await.map_err(|error| error.to_string())?;
    let marks = log.groups().into_iter().map(|group| {
        let entries = log.group(group);
        let (state, ballot) = (entries.state(), entries.ballot());
        let read = entries.read(entries.first_index(), state.last.map_or(0, |last| last.index) + 1, None);
        let hashed = |entry: LogEntry| (entry.position, xxhash_rust::xxh3::xxh3_64(&entry.payload));
        Ok(LogMarks {
            group,
            last: state.last.map_or(0, |last| last.index),
            leader: state.last.map_or((0, 0), |last| (last.term, last.node.0)),
            term: ballot.map_or(0, |ballot| ballot.term),
            entries: read.map_err(|error| format!("group {group}: {error}"))?.into_iter().map(hashed).collect(),
        })
    });
    let marks = marks.collect();
    log.close().await;
    marks
}

/// Checks that the log has no gap and that purged ≤ applied ≤ last.
fn check_log(log: &crate::log::GroupLog, index: &Index, report: &mut VerifyReport) {
    let id = index.group();
    let state = log.state();
    let applied = index.applied().position.map_or(0, |position| position.index);
    let purged = state.purged.map_or(0, |position| position.index);
    let last = state.last.map_or(purged, |position| position.index);
    if purged > applied {
        report.problems.push(format!("group {id}: the log is purged up to {purged}, but applied only to {applied}"));
    }
    if applied > last {
        report.problems.push(format!("group {id}: entry {applied} is applied, but the log ends at {last}"));
    }
    if let (Some(ballot), Some(last)) = (log.ballot(), state.last)
        && ballot.term < last.term
    {
        report.problems.push(format!("group {id}: vote term {} is below entry term {}", ballot.term, last.term));
    }
    let mut next = purged + 1;
    while next <= last {
        match log.read(next, (next + PAGE as u64).min(last + 1), None) {
            Ok(entries) if entries.is_empty() => {
                report.problems.push(format!("group {id}: the log has a gap at {next}"));
                return;
            }
            Ok(entries) => {
                for entry in entries {
                    if entry.position.index != next {
                        report.problems.push(format!("group {id}: the log has a gap at {next}"));
                        return;
                    }
                    next += 1;
                    report.entries += 1;
                }
            }
            Err(error) => {
                report.problems.push(format!("group {id}: the log cannot be read at {next}: {error}"));
                return;
            }
        }
    }
}

/// After a crash the index may be `lagging` behind the log, and so behind the files: an entry that it has lost may have
/// called for any fragment. Fragments are then only verified in themselves.
async fn check_blobs(
    blobs: &BlobStore,
    index: &Index,
    node: Option<NodeId>,
    lagging: bool,
    report: &mut VerifyReport,
) -> Result<(), String> {
    let (id, mut named, mut after) = (index.group(), BTreeSet::new(), None);
    let seat = node.and_then(|node| index.coding().seats.get(&node).copied());
    loop {
        let page = index.reader().blob_rows(after, PAGE);
        let page = page.map_err(|error| format!("failed to read the index: {error}"))?;
        let Some((last, _)) = page.last() else { break };
        after = Some(*last);
        for (blob, BlobRow { len, k, .. }) in page {
            named.insert(blob);
            match blobs.verify_stored(id, blob).await {
                Ok(Some(HeldBlob { len: held, .. })) if held != len => {
                    report.problems.push(format!("group {id}: blob {blob} has {held} bytes instead of {len}"));
                }
                Ok(Some(HeldBlob { form, .. })) if !lagging && !form.fits(k, seat) => {
                    let wanted = seat.filter(|_| k.is_coded()).map(|seat| FragmentKind { k, seat });
                    let wanted = wanted.map_or(BlobForm::Copy, BlobForm::Fragment);
                    report.problems.push(format!("group {id}: blob {blob} is stored as {form} instead of {wanted}"));
                }
                Ok(Some(_)) => {
                    report.blobs += 1;
                    report.bytes += len;
                }
                Ok(None) => report.problems.push(format!("group {id}: blob {blob} is missing")),
                Err(error) => report.problems.push(error.to_string()),
            }
        }
    }

    for prefix in 0..=u8::MAX {
        let held = blobs.names(id, prefix).await.map_err(|error| error.to_string())?;
        report.orphans += held.iter().filter(|blob| !named.contains(*blob)).count() as u64;
    }
    Ok(())
}
