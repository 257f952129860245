//! Copies the blobs of which a location has no reliable file, and goes on past those that the cluster cannot supply.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use holdfast_wire::id::BlobId;
use holdfast_wire::seam::Seams;
use indicatif::ProgressBar;

use super::blob_files::{self, BlobFiles};
use super::blob_set::{BlobSet, ListedBlob};
use super::missing::{MISSING_MAX, MissingCause};
use super::origin::BackupOrigin;
use super::store::BackupStore;
use super::trailer::{BOUND_FORMAT, TrailerHasher};
use super::{BackupError, manifest, sweep};
use crate::command::progress;

/// The number of blobs that are copied concurrently.
const PARALLEL: usize = 8;
/// The delay before each further attempt at a blob.
const RETRY_DELAYS: [Duration; 3] = [Duration::ZERO, Duration::from_secs(2), Duration::from_secs(4)];

/// The result of [`copy_blobs`].
#[derive(Default)]
pub struct CopiedBlobs {
    pub count: u64,
    pub bytes: u64,
    pub missing: BTreeMap<BlobId, MissingCause>,
}

/// Copies what the location needs of `wanted`. The rows that reference them must be stored already; see [`sweep`].
/// `format` is the data format of those rows.
///
/// # Errors
/// [`BackupError::Unavailable`] if more than `unexplained_max` blobs fail without the cluster confirming their loss.
pub async fn copy_blobs(
    origin: &impl BackupOrigin,
    store: &dyn BackupStore,
    seams: &Seams,
    wanted: &mut BlobSet<'_>,
    format: u8,
    unexplained_max: usize,
) -> Result<CopiedBlobs, BackupError> {
    sweep::check_old_marker(store, seams.clock.unix_millis()).await?;
    let announced = sweep::announced(store).await?;
    let files = BlobFiles::load(store).await?;
    let bar = origin.progress(|| progress::bar("blobs", 0));
    let copier = &BlobCopier { origin, store, seams, format, announced, files, bar };

    let mut copied = CopiedBlobs::default();
    let mut unexplained = 0;
    while let Some(window) = wanted.next_window().await? {
        let sizes = blob_files::sizes(store, &window).await?;
        let needed = || {
            let blobs = window.blobs.iter().zip(&sizes);
            blobs.flat_map(|(blob, size)| copier.paths_to_write(blob, *size).into_iter().map(move |path| (blob, path)))
        };
        copier.bar.inc_length(needed().map(|(blob, _)| blob.len).sum());

        let copies = needed().map(|(blob, path)| async move { (blob, copier.copy(blob, &path).await) });
        let mut copies = futures::stream::iter(copies).buffer_unordered(PARALLEL);
        while let Some((blob, result)) = copies.next().await {
            match result {
                Ok(None) => {
                    copied.count += 1;
                    copied.bytes += blob.len;
                }
                Ok(Some(cause)) => drop(copied.missing.insert(blob.id, cause)),
                Err(BackupError::Unavailable { .. }) if unexplained < unexplained_max => {
                    unexplained += 1;
                    copied.missing.insert(blob.id, MissingCause::Unreadable);
                }
                Err(error) => return Err(error),
            }
            if copied.missing.len() > MISSING_MAX {
                return Err(BackupError::TooManyMissing);
            }
        }
    }
    copier.bar.finish_and_clear();
    Ok(copied)
}

struct BlobCopier<'a, O> {
    origin: &'a O,
    store: &'a dyn BackupStore,
    seams: &'a Seams,
    format: u8,
    announced: BTreeSet<String>,
    files: BlobFiles,
    bar: ProgressBar,
}

impl<O: BackupOrigin> BlobCopier<'_, O> {
    /// A restore may open any file of a blob, so all of them have to be intact, and one has to be safe from deletion.
    fn paths_to_write(&self, blob: &ListedBlob, size: Option<u64>) -> Vec<String> {
        let files = self.files.of(blob, size);
        let has_lasting_file = files.iter().any(|file| !self.announced.contains(&file.path));
        let mut paths: Vec<String> = files.into_iter().filter(|file| !file.is_trusted).map(|file| file.path).collect();

        if !has_lasting_file {
            let usual = manifest::blob_path(&blob.id.to_string());
            if self.announced.contains(&usual) {
                paths.push(blob_files::spare_path(blob.id, self.seams.random.next_u64()));
            } else {
                paths.push(usual);
            }
        }
        paths
    }

    /// Returns the cause if the cluster confirms that it cannot supply the blob.
    async fn copy(&self, blob: &ListedBlob, path: &str) -> Result<Option<MissingCause>, BackupError> {
        let mut attempt = 0;
        loop {
            let error = match self.transfer(blob, path, attempt).await {
                Err(error @ (BackupError::Cluster(_) | BackupError::Length { .. })) => error,
                result => return result.map(|()| None),
            };

            // One failure may be that of a single node, which is no reason to have every node read its file.
            let loss = if attempt == 0 { Ok(None) } else { self.origin.loss(blob, attempt).await };
            match (loss, RETRY_DELAYS.get(attempt)) {
                (Ok(Some(cause)), _) => return Ok(Some(cause)),
                (_, Some(delay)) => tokio::time::sleep(*delay).await,
                (Err(admin_error), None) => return Err(admin_error.into()),
                (Ok(None), None) => {
                    return Err(BackupError::Unavailable { blob: blob.id.to_string(), reason: error.to_string() });
                }
            }
            attempt += 1;
        }
    }

    async fn transfer(&self, blob: &ListedBlob, path: &str, attempt: usize) -> Result<(), BackupError> {
        let mut stream = self.origin.blob(blob, attempt).await?;
        let mut writer = self.store.create(path).await?;
        let mut trailer = TrailerHasher::default();
        while let Some(bytes) = stream.try_next().await? {
            self.bar.inc(bytes.len() as u64);
            trailer.update(&bytes);
            writer.write(bytes).await?;
        }

        let found = trailer.len();
        if found != blob.len {
            return Err(BackupError::Length { group: blob.group, blob: blob.id.to_string(), found, wanted: blob.len });
        }
        let trailer = if self.format >= BOUND_FORMAT { trailer.bound_trailer(blob.id) } else { trailer.trailer() };
        writer.write(trailer).await?;
        writer.finish().await?;

        if self.files.is_marked(path) {
            blob_files::clear_mark(self.store, path).await?;
        }
        Ok(())
    }
}
