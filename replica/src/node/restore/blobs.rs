//! Copies the blobs that a node's groups reference, a page of the index at a time. Of a coded blob, only the node's own
//! fragment reaches the disk.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryStreamExt};
use holdfast_wire::id::{BlobId, ClusterId, GroupId, NodeId};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::plan::RestorePlan;
use super::source::{self, BackupSource, SourceError};
use super::target::Target;
use super::{RestoreError, state_file};
use crate::blob::BlobForm;
use crate::blob::format::BlobTrailer;
use crate::blob::refill_batch::{MOST_FILES, RefillBatch};
use crate::custody::share;
use crate::index::Index;
use crate::node::NodeConfig;

/// The number of blobs between two saves of the cursor.
const PAGE: usize = if cfg!(test) { 4 } else { 1000 };
/// The number of blobs that are read concurrently.
const PARALLEL: usize = 8;
/// The attempts at a blob whose stream breaks off, before the other blobs in flight are given up too.
const ATTEMPTS: u32 = 3;
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// The copy stops at this many damaged blobs.
const DAMAGED_MAX: usize = 1000;

/// How far the blobs are done. It is stored beside them, so it is lost or rolled back only together with them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BlobCursor {
    owner: (ClusterId, NodeId),
    /// Every blob up to this one is stored, skipped or in `damaged`.
    last: Option<(GroupId, BlobId)>,
    damaged: Vec<WantedBlob>,
    /// The number of stored blobs and their total length.
    pub blobs: u64,
    pub bytes: u64,
    /// The number of damaged blobs that were left out.
    pub skipped: u64,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct WantedBlob {
    group: GroupId,
    id: BlobId,
    len: u64,
    form: BlobForm,
}

impl BlobCursor {
    pub fn path(config: &NodeConfig) -> PathBuf {
        config.blob_dir().join("restore-progress")
    }
}

struct Copier<'a> {
    target: &'a Target<'a>,
    plan: &'a RestorePlan,
    /// Opened only if there is something to copy.
    source: Option<&'a dyn BackupSource>,
    cursor: BlobCursor,
    /// What is wrong with the first damaged blob.
    first_damage: Option<String>,
}

/// Copies every blob that the node lacks. Damaged ones are an error only at the end, and the next call tries them again.
pub async fn copy(target: &Target<'_>, plan: &RestorePlan, node: NodeId) -> Result<BlobCursor, RestoreError> {
    let stored: Option<BlobCursor> = state_file::load(&**target.files, &BlobCursor::path(target.config))?;
    let owner = (plan.cluster, node);
    let cursor =
        stored.unwrap_or(BlobCursor { owner, last: None, damaged: Vec::new(), blobs: 0, bytes: 0, skipped: 0 });
    if cursor.owner != owner {
        return Err(RestoreError::Taken(target.config.blob_dir()));
    }
    target.progress.done(cursor.bytes, cursor.blobs);
    // A file that is found under its name is complete, but an earlier process may not have synced the name.
    target.blobs.sync_earlier_names().await?;
    let mut copier = Copier { target, plan, source: None, cursor, first_damage: None };
    let damaged = std::mem::take(&mut copier.cursor.damaged);
    copier.copy_page(damaged).await?;
    for (place, _) in plan.groups_of(node) {
        if copier.cursor.last.is_none_or(|(group, _)| group <= place.group) {
            copier.copy_group(place.group, node).await?;
        }
    }
    copier.check_damage(1)?;
    Ok(copier.cursor)
}

impl Copier<'_> {
    async fn copy_group(&mut self, group: GroupId, node: NodeId) -> Result<(), RestoreError> {
        let (engine, failed) = (self.target.engine.clone(), RestoreError::in_group(group));
        let index = self.target.lane.run(move || Index::open(engine, group)).await.map_err(failed)?;
        let seat = index.coding().seats.get(&node).copied();
        loop {
            self.check_damage(DAMAGED_MAX)?;
            let after = self.cursor.last.filter(|(of, _)| *of == group).map(|(_, blob)| blob);
            let reader = index.reader();
            let page = self.target.lane.run(move || reader.blob_rows(after, PAGE)).await.map_err(failed)?;
            let Some((last, _)) = page.last() else { return Ok(()) };
            self.cursor.last = Some((group, *last));
            let form = |k| share::called_for(k, seat).unwrap_or(BlobForm::Copy);
            let wanted = page.iter().map(|(id, row)| WantedBlob { group, id: *id, len: row.len, form: form(row.k) });
            let wanted = wanted.collect();
            self.copy_page(wanted).await?;
        }
    }

    /// Copies the blobs and then saves the cursor.
    async fn copy_page(&mut self, wanted: Vec<WantedBlob>) -> Result<(), RestoreError> {
        let (target, plan) = (self.target, self.plan);
        if wanted.is_empty() {
            return Ok(());
        }
        let source = match self.source {
            Some(source) => source,
            None => *self.source.insert(target.source(plan).await?),
        };
        let results = copy_blobs(target, plan, source, wanted).await?;
        let skips = target.config.restore.as_ref().is_some_and(|restore| restore.skip_damaged);
        for (blob, damage) in results {
            let Some(damage) = damage else {
                (self.cursor.blobs, self.cursor.bytes) = (self.cursor.blobs + 1, self.cursor.bytes + blob.len);
                continue;
            };
            let is_unsaved = matches!(damage, SourceError::Unsaved(_));
            let damage = damage.to_string();
            if is_unsaved {
                tracing::error!(group = %blob.group, object = damage, "the backup lacks an object; restoring the others");
                self.cursor.skipped += 1;
            } else if skips {
                tracing::error!(group = %blob.group, damage, "skipping a damaged blob; its objects are lost");
                self.cursor.skipped += 1;
            } else {
                tracing::error!(group = %blob.group, damage, "the backup has a damaged blob; continuing with the others");
                self.cursor.damaged.push(blob);
                self.first_damage.get_or_insert(damage);
            }
        }
        target.blobs.checkpoint().await?;
        let (files, path, cursor) = (target.files.clone(), BlobCursor::path(target.config), self.cursor.clone());
        target.lane.run(move || state_file::save(&*files, &path, &cursor)).await
    }

    fn check_damage(&self, limit: usize) -> Result<(), RestoreError> {
        match (self.cursor.damaged.len(), &self.first_damage) {
            (count, Some(first)) if count >= limit => Err(RestoreError::DamagedBlobs { count, first: first.clone() }),
            _ => Ok(()),
        }
    }
}

/// Reads a few blobs at a time, and commits their files in batches. Returns the results of [`copy_blob`].
async fn copy_blobs(
    target: &Target<'_>,
    plan: &RestorePlan,
    source: &dyn BackupSource,
    wanted: Vec<WantedBlob>,
) -> Result<Vec<(WantedBlob, Option<SourceError>)>, RestoreError> {
    let batch = Arc::<RefillBatch>::default();
    let mut backlog = wanted.len();
    let mut running = FuturesUnordered::new();
    let mut results = Vec::new();

    for blob in wanted {
        backlog -= 1;
        batch.set_backlog(backlog);
        running.push(batch.slot().scope(copy_blob(target, plan, source, blob)));

        while batch.fetching() >= PARALLEL || running.len() >= MOST_FILES {
            tokio::select! {
                biased;
                copied = running.next() => results.extend(copied.transpose()?),
                () = batch.slot_freed() => {}
            }
        }
    }

    while let Some(copied) = running.try_next().await? {
        results.push(copied);
    }
    Ok(results)
}

/// Returns the blob, with a description of the damage if the backup has no intact file of it.
async fn copy_blob(
    target: &Target<'_>,
    plan: &RestorePlan,
    source: &dyn BackupSource,
    blob: WantedBlob,
) -> Result<(WantedBlob, Option<SourceError>), RestoreError> {
    // Only the group's own directory counts. Another group may have the same blob for another seat.
    if target.blobs.holds(blob.group, blob.id).await? {
        target.progress.done(blob.len, 1);
        return Ok((blob, None));
    }
    let mut attempt = 1;
    loop {
        let mut read = 0;
        let Err(error) = transfer(target, plan, source, blob, &mut read).await else {
            target.progress.done(0, 1);
            return Ok((blob, None));
        };
        target.progress.discard(read);
        match error {
            RestoreError::Source(damage @ (SourceError::Damaged(_) | SourceError::Unsaved(_))) => {
                return Ok((blob, Some(damage)));
            }
            RestoreError::Source(SourceError::Unavailable(error)) if attempt < ATTEMPTS => {
                tracing::warn!(blob = %blob.id, error, "failed to read a blob of the backup; will retry");
                sleep(RETRY_DELAY * attempt).await;
                attempt += 1;
            }
            error => return Err(error),
        }
    }
}

/// Stores the file, but only after the source has verified all of the blob.
async fn transfer(
    target: &Target<'_>,
    plan: &RestorePlan,
    source: &dyn BackupSource,
    WantedBlob { group, id, len, form }: WantedBlob,
    read: &mut u64,
) -> Result<(), RestoreError> {
    let trailer = BlobTrailer { group, id, len, created_ms: plan.backup.created_ms };
    let (mut writer, mut stream) = (target.blobs.create_in_form(trailer, form)?, source.blob(&plan.backup.name, id));
    while let Some(bytes) = source::next(&mut stream).await? {
        *read += bytes.len() as u64;
        target.progress.read(bytes.len() as u64);
        if *read > len {
            break;
        }
        writer.write(bytes).await?;
    }
    if *read != len {
        return Err(SourceError::Damaged(format!("blob {id}: its length is not {len} bytes")).into());
    }
    Ok(writer.finish().await?)
}
