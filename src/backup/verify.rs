//! Checks a backup without a cluster: all its rows, the names and sizes of its blobs, and the content of some or all.

use std::collections::BTreeMap;

use futures::StreamExt;
use holdfast_wire::id::BlobId;
use holdfast_wire::seam::Seams;
use serde::{Deserialize, Serialize};

use super::blob_files::{self, BlobFiles};
use super::blob_set::{BlobSet, ListedBlob, Window};
use super::manifest::{self, Manifest};
use super::missing::{self, MISSING_MAX, MissingCause, MissingObject};
use super::store::{BackupStore, BackupStoreError};
use super::trailer::BOUND_FORMAT;
use super::{BackupError, restorable};
use crate::command::print::Stream::Stderr;
use crate::command::progress::{self, ReportThrottle};

/// The number of blobs that are read concurrently.
const PARALLEL: usize = 8;
/// The attempts at a file whose stream breaks off.
const ATTEMPTS: usize = 3;

/// The result of a verification.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifiedBackup {
    pub name: String,
    /// The number of blobs whose names and sizes were checked.
    pub blobs: u64,
    /// The number of blobs that were read, and their total size.
    pub read_blobs: u64,
    pub read_bytes: u64,
    /// The number of blobs that were saved, and are now missing or damaged.
    pub damaged_blobs: u64,
    /// The objects that cannot be restored.
    pub missing: Vec<MissingObject>,
}

/// Verifies the backup `name`, or the newest, and reads `percent` of its blobs. Damaged metadata is an error.
pub async fn verify(
    store: &dyn BackupStore,
    name: Option<&str>,
    percent: f64,
    seams: &Seams,
) -> Result<VerifiedBackup, BackupError> {
    let backup = manifest::select(store, name, &*seams.clock).await?;
    let mut blobs = BlobSet::new(store, seams);
    let verified = check(store, &backup, percent, seams, &mut blobs).await;
    blobs.discard().await;

    // A backup that was pruned or unmounted meanwhile is not damaged.
    Manifest::load(store, &backup.name).await?;
    verified
}

async fn check(
    store: &dyn BackupStore,
    backup: &Manifest,
    percent: f64,
    seams: &Seams,
    blobs: &mut BlobSet<'_>,
) -> Result<VerifiedBackup, BackupError> {
    blobs.allow_read_only();
    restorable::check(store, backup, blobs).await?;

    let mut unsaved = BTreeMap::new();
    for object in missing::load(store, backup).await? {
        unsaved.extend(object.blob_ids().map(|blob| (blob, object.cause)));
    }

    let files = &BlobFiles::load(store).await?;
    let mut report = VerifiedBackup { name: backup.name.clone(), ..VerifiedBackup::default() };
    let mut causes: BTreeMap<BlobId, MissingCause> = BTreeMap::new();
    let total = backup.blobs().0;
    let bar = progress::steps("blobs", total);
    let mut throttle = ReportThrottle::default();
    let mut unbound = 0;

    while let Some(window) = blobs.next_window().await? {
        let sizes = blob_files::sizes(store, &window).await?;
        let sample = sample(&window, percent, seams.random.next_u64());
        let checks = window.blobs.iter().zip(sizes).zip(sample).map(|((blob, size), is_sampled)| async move {
            (blob, check_blob(store, files, blob, size, is_sampled).await)
        });

        let mut checks = futures::stream::iter(checks).buffer_unordered(PARALLEL);
        while let Some((blob, checked)) = checks.next().await {
            let CheckedBlob { is_intact, was_read, is_unbound } = checked?;
            unbound += u64::from(is_unbound);
            report.blobs += 1;
            if was_read {
                report.read_blobs += 1;
                report.read_bytes += blob.len;
            }
            if !is_intact {
                let cause = unsaved.get(&blob.id).copied().unwrap_or(MissingCause::Damaged);
                report.damaged_blobs += u64::from(cause == MissingCause::Damaged);
                if causes.len() < MISSING_MAX {
                    causes.insert(blob.id, cause);
                }
            }

            bar.inc(1);
            let line = format!("checked {} of {total} blobs, and read {} bytes", report.blobs, report.read_bytes);
            if bar.is_hidden() && (report.blobs == total || throttle.is_due(&line)) {
                Stderr.line(line);
            }
        }
    }
    bar.finish_and_clear();
    if unbound > 0 {
        Stderr.line(format!(
            "warning: {unbound} blobs were saved before data format {BOUND_FORMAT}, so their checksums do not cover \
             their names; after `holdfast cluster finalize`, back up to a new location"
        ));
    }

    report.missing = missing::objects_of(store, backup, &causes).await?;
    Ok(report)
}

/// Whether to read each blob of a window. The sample is evenly spaced from a random start, and its size is rounded up.
fn sample(window: &Window, percent: f64, random: u64) -> impl Iterator<Item = bool> {
    let len = window.blobs.len() as u64;
    let count = (len as f64 * percent / 100.0).ceil() as u64;
    (0..len).map(move |at| (at * count + random % len) % len < count)
}

#[derive(Default)]
struct CheckedBlob {
    is_intact: bool,
    was_read: bool,
    /// Whether the file was read, and would also pass as another blob of its length.
    is_unbound: bool,
}

/// A file that matches its trailer.
pub struct VerifiedFile {
    len: u64,
    is_bound: bool,
}

/// Checks the file that a restore would read. A marked file is always read, since it may have been replaced.
async fn check_blob(
    store: &dyn BackupStore,
    files: &BlobFiles,
    blob: &ListedBlob,
    size: Option<u64>,
    is_sampled: bool,
) -> Result<CheckedBlob, BackupError> {
    let Some(file) = files.of(blob, size).into_iter().next() else {
        return Ok(CheckedBlob::default());
    };
    let is_marked = files.is_marked(&file.path);
    if !is_marked && !is_sampled {
        return Ok(CheckedBlob { is_intact: file.is_trusted, ..CheckedBlob::default() });
    }

    let verified = verified_file(store, blob.id).await?.filter(|found| found.len == blob.len);
    let is_intact = verified.is_some();
    let recorded = if !is_intact {
        blob_files::mark_damaged(store, &file.path).await
    } else if is_marked {
        blob_files::clear_mark(store, &file.path).await
    } else {
        Ok(())
    };
    if let Err(error) = recorded {
        Stderr.line(format!("warning: the next backup will not know the result for {}: {error}", file.path));
    }
    Ok(CheckedBlob { is_intact, was_read: true, is_unbound: verified.is_some_and(|found| !found.is_bound) })
}

/// Reads a blob; `None` if its file is missing or damaged.
pub async fn verified_file(store: &dyn BackupStore, blob: BlobId) -> Result<Option<VerifiedFile>, BackupError> {
    let mut attempt = 1;
    loop {
        match read(store, blob).await {
            Err(BackupError::Damaged { .. }) => return Ok(None),
            Err(_) if attempt < ATTEMPTS => attempt += 1,
            Err(BackupError::Store(BackupStoreError::File { source, .. }))
                if source.raw_os_error() == Some(libc::EIO) =>
            {
                return Ok(None);
            }
            result => return result.map(Some),
        }
    }
}

async fn read(store: &dyn BackupStore, blob: BlobId) -> Result<VerifiedFile, BackupError> {
    let mut file = blob_files::open(store, blob).await?;
    let mut len = 0;
    while let Some(bytes) = file.next().await? {
        len += bytes.len() as u64;
    }
    Ok(VerifiedFile { len, is_bound: file.is_bound() })
}
