//! Deletes unreferenced blobs while other commands run. Any command may be paused for any time, so nothing here depends
//! on a lock or a clock.
//!
//! ```text
//! a sweep, for each batch                      a backup
//! 1. announces the files in `deleting/`        1. writes its rows
//! 2. stops if `backups/` has a new file        2. reads the announcements
//! 3. deletes the files                         3. lists the blobs, and relies on no announced file
//! 4. withdraws the announcement
//! ```
//!
//! At least one of the two sees what the other wrote first. The announcement of a killed sweep stays, because it cannot
//! be told from that of a paused one. It blocks nothing: a backup stores an announced blob in a spare file.

use std::collections::BTreeSet;

use futures::{StreamExt, TryStreamExt};
use holdfast_wire::id::BlobId;
use holdfast_wire::seam::Seams;

use super::blob_files::{self, BlobFiles};
use super::blob_set::BlobSet;
use super::orphans::{Orphan, OrphanFilter};
use super::remove::RemovedBackups;
use super::store::BackupStore;
use super::{BackupError, manifest, names, trailer};
use crate::command::print::Stream::Stderr;
use crate::command::progress;

const ANNOUNCEMENTS: &str = "deleting/";
/// The most files in an announcement.
const BATCH: usize = if cfg!(test) { 2 } else { 1000 };
/// The number of files that are deleted concurrently.
const PARALLEL: usize = 8;
/// Releases up to 0.2.0 announce no files. They keep this one while they delete, and leave it if they are killed.
const OLD_MARKER: &str = "removing";
const OLD_MARKER_CONTENT: &[u8] = b"old backups are being removed\n";
pub const OLD_MARKER_HOURS: u64 = 3;

/// The files that a sweep may delete at any later time.
pub async fn announced(store: &dyn BackupStore) -> Result<BTreeSet<String>, BackupError> {
    let mut files = BTreeSet::new();
    for (path, _) in store.list(ANNOUNCEMENTS).await?.into_iter().filter(|(path, _)| names::is_announcement(path)) {
        match trailer::load::<Vec<String>>(store, path).await {
            Ok(batch) => files.extend(batch.unwrap_or_default()),
            Err(error @ BackupError::Damaged { .. }) => {
                Stderr.line(format!("warning: {error}; delete it while no `backup prune` is running"));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(files)
}

/// Fails if an earlier release may be deleting blobs. Deletes the marker of one that was killed.
pub async fn check_old_marker(store: &dyn BackupStore, now_ms: u64) -> Result<(), BackupError> {
    let Some(written_ms) = store.modified_ms(OLD_MARKER).await? else { return Ok(()) };
    if written_ms.abs_diff(now_ms) < OLD_MARKER_HOURS * 3_600_000 {
        return Err(BackupError::Removing(store.url().to_owned()));
    }

    if manifest::whole(store, OLD_MARKER).await?.as_deref() == Some(OLD_MARKER_CONTENT) {
        store.remove(OLD_MARKER).await?;
    }
    Ok(())
}

/// One pass over all blobs.
pub struct BlobSweep<'a> {
    pub store: &'a dyn BackupStore,
    pub seams: &'a Seams,
    /// The files in `backups/` from which the referenced blobs were collected.
    pub known: BTreeSet<String>,
    pub removed: &'a mut RemovedBackups,
}

impl BlobSweep<'_> {
    /// Deletes the files of all blobs that are not `referenced`. `released` has those of the backups just deleted.
    ///
    /// # Errors
    /// [`BackupError::Busy`] if a backup has written files that are not `known`.
    pub async fn run(mut self, referenced: &mut BlobSet<'_>, released: &mut BlobSet<'_>) -> Result<(), BackupError> {
        let files = BlobFiles::load(self.store).await?;
        let bar = progress::counter("removing");
        let mut orphans = Vec::new();
        let mut filter = OrphanFilter::default();

        // The two sets divide the IDs differently. Each round takes the IDs that both windows cover.
        let mut referenced_window = referenced.next_window().await?;
        let mut released_window = released.next_window().await?;
        while let Some((kept, freed)) = referenced_window.as_ref().zip(released_window.as_ref()) {
            let orphan = |blob: BlobId, path: String, size: u64| {
                let is_orphan = kept.rules_out(blob) && freed.ids.contains(&blob.0);
                is_orphan.then(|| Orphan { path, size, is_released: freed.position(blob).is_some() })
            };
            for (blob, spares) in &files.spares {
                orphans.extend(spares.iter().filter_map(|(path, size)| orphan(*blob, path.clone(), *size)));
            }

            let directory = std::cmp::max_by_key(&kept.directory, &freed.directory, |directory| directory.len());
            let mut pages = self.store.pages(directory);
            while let Some(page) = pages.try_next().await? {
                orphans
                    .extend(page.into_iter().filter_map(|(path, size)| orphan(manifest::blob_at(&path)?, path, size)));
                while orphans.len() >= BATCH {
                    let own = filter.own_files(self.store, &orphans.split_off(orphans.len() - BATCH)).await;
                    self.delete(&own, &files).await?;
                    bar.set_position(self.removed.bytes);
                }
            }

            let order = kept.ids.end().cmp(freed.ids.end());
            if order.is_le() {
                referenced_window = referenced.next_window().await?;
            }
            if order.is_ge() {
                released_window = released.next_window().await?;
            }
        }

        for batch in orphans.chunks(BATCH) {
            let own = filter.own_files(self.store, batch).await;
            self.delete(&own, &files).await?;
        }
        for batch in filter.own_empty_files().chunks(BATCH) {
            self.delete(batch, &files).await?;
        }
        bar.finish_and_clear();
        self.removed.unrecognized = filter.finish()?;
        Ok(())
    }

    async fn delete(&mut self, batch: &[(String, u64)], files: &BlobFiles) -> Result<(), BackupError> {
        if batch.is_empty() {
            return Ok(());
        }

        let store = self.store;
        let announcement = format!("{ANNOUNCEMENTS}{:032x}", self.seams.random.next_u128());
        let paths: Vec<&String> = batch.iter().map(|(path, _)| path).collect();
        trailer::save(store, &announcement, &paths).await?;

        let is_new = |path: &str| manifest::backup_at(path).is_some() && !self.known.contains(path);
        if store.list(manifest::BACKUPS).await?.iter().any(|(path, _)| is_new(path)) {
            store.remove(&announcement).await?;
            return Err(BackupError::Busy(store.url().to_owned()));
        }

        // After an error the announcement stays, because a request that timed out may still take effect.
        let deletions = paths.into_iter().map(|path| async move {
            store.remove(path).await?;
            if files.is_marked(path) { blob_files::clear_mark(store, path).await } else { Ok(()) }
        });
        futures::stream::iter(deletions).buffer_unordered(PARALLEL).try_collect::<()>().await?;
        self.removed.blobs += batch.len() as u64;
        self.removed.bytes += batch.iter().map(|(_, len)| len).sum::<u64>();

        Ok(store.remove(&announcement).await?)
    }
}
