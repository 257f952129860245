//! Creates a backup.
//!
//! Shards are snapshotted one at a time, and the root group last, so that every shard either knows the state in root's
//! snapshot or is sent it again. Each snapshot is consistent and contains every write that was acknowledged before the
//! backup began. The referenced blobs that the store lacks are then copied, while garbage collection is suspended.

use std::time::Duration;

use futures::StreamExt;
use holdfast_wire::seam::Seams;
use indicatif::ProgressBar;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use super::blob_set::BlobSet;
use super::chunk::ChunkDecoder;
use super::copy::copy_blobs;
use super::draft::BackupDraft;
use super::manifest::{self, Manifest, ManifestGroup};
use super::missing::{self, MissingObject};
use super::origin::BackupOrigin;
use super::routes::HoldRequest;
use super::store::BackupStore;
use super::summary::{self, GroupSummary};
use super::trailer::TrailerHasher;
use super::{BackupError, hold};
use crate::admin::client::{AdminClient, ClientError};
use crate::command::print::Stream::Stderr;
use crate::command::progress;

/// The time allowed for a running split to finish and become visible on all nodes.
const SPLIT_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of attempts at an interrupted stream or a whole pass.
const ATTEMPTS: usize = 3;
/// The most blobs that the last pass leaves out although the cluster does not confirm their loss. More indicate an
/// outage.
const UNEXPLAINED_MAX: usize = 32;

/// A backup that has been committed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreatedBackup {
    #[serde(flatten)]
    pub manifest: Manifest,
    /// The objects that could not be saved.
    pub missing: Vec<MissingObject>,
}

/// Makes a backup of the cluster behind `client`.
pub async fn create(
    client: &AdminClient,
    store: &dyn BackupStore,
    seams: &Seams,
) -> Result<CreatedBackup, BackupError> {
    let path = format!("/v1/backup/hold?id={}", seams.random.next_u128() as u64);
    let hold = async |seconds| client.post(&path, &HoldRequest { seconds }).await.map_err(BackupError::from);
    create_from(client, hold, store, seams).await
}

/// Makes a backup of `origin`. `hold` sets the backup's hold to a number of seconds.
pub(super) async fn create_from(
    origin: &impl BackupOrigin,
    hold: impl AsyncFn(u32) -> Result<(), BackupError>,
    store: &dyn BackupStore,
    seams: &Seams,
) -> Result<CreatedBackup, BackupError> {
    store.check_overlap().await?;
    manifest::check(store, true).await?;
    hold::during(hold, until_consistent(origin, store, seams)).await
}

/// Starts over if the cluster changed under a pass; blobs that were copied already are not copied again. A shard may
/// have been split just before its nodes got the hold. A shard that moves leaves behind the blobs of objects that were
/// deleted after its cut.
pub(super) async fn until_consistent(
    origin: &impl BackupOrigin,
    store: &dyn BackupStore,
    seams: &Seams,
) -> Result<CreatedBackup, BackupError> {
    for _ in 1..ATTEMPTS {
        match make(origin, store, seams, 0).await {
            Err(BackupError::Split | BackupError::Unavailable { .. }) => tokio::time::sleep(SPLIT_TIMEOUT).await,
            made => return made,
        }
    }
    make(origin, store, seams, UNEXPLAINED_MAX).await
}

async fn make(
    origin: &impl BackupOrigin,
    store: &dyn BackupStore,
    seams: &Seams,
    unexplained_max: usize,
) -> Result<CreatedBackup, BackupError> {
    let (cluster, ids) = origin.groups().await?;
    let draft = BackupDraft::begin(store, &cluster, seams).await?;
    let wanted = Mutex::new(BlobSet::new(store, seams));

    let making = async {
        let (groups, format) = cut_all(origin, store, &draft.name, ids, &wanted).await?;
        let copied = copy_blobs(origin, store, seams, &mut *wanted.lock().await, format, unexplained_max).await?;
        let mut manifest = Manifest {
            format: format.into(),
            name: draft.name.clone(),
            cluster,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            created_ms: draft.created_ms,
            groups,
            copied_blobs: copied.count,
            copied_bytes: copied.bytes,
            missing_objects: 0,
        };

        let missing = missing::objects_of(store, &manifest, &copied.missing).await?;
        manifest.missing_objects = missing.len() as u64;
        missing::save(store, &manifest, &missing).await?;
        Ok(CreatedBackup { manifest, missing })
    };
    let made: Result<CreatedBackup, BackupError> = making.await;
    wanted.into_inner().discard().await;

    let error = match made {
        Ok(created) => match draft.commit(store, &created.manifest).await {
            Err(error @ BackupError::Removed(_)) => error,
            // After any other error the manifest may exist, and a prune may have deleted older backups in its favour.
            committed => return committed.map(|()| created),
        },
        Err(error) => error,
    };
    if let Err(error) = draft.discard(store).await {
        Stderr.line(format!("warning: failed to delete the unfinished backup {}: {error}", draft.name));
    }
    Err(error)
}

/// Copies the rows of all groups. Returns their snapshots and the format version that they require.
async fn cut_all(
    origin: &impl BackupOrigin,
    store: &dyn BackupStore,
    name: &str,
    mut ids: Vec<u32>,
    wanted: &Mutex<BlobSet<'_>>,
) -> Result<(Vec<ManifestGroup>, u8), BackupError> {
    // Root is group 0.
    ids.sort_unstable_by_key(|id| (*id == 0, *id));
    let mut summaries = Vec::new();
    let bar = origin.progress(|| progress::counter("rows"));
    for id in ids {
        summaries.push(anew(|attempt| cut(origin, store, name, id, attempt, wanted, &bar)).await?);
    }
    bar.finish_and_clear();

    if summary::mismatched_shard(&summaries).is_some() {
        return Err(BackupError::Split);
    }
    let format = summaries.iter().map(|summary| summary.format).fold(1, u8::max);
    Ok((summaries.into_iter().map(|summary| summary.group).collect(), format))
}

/// Retries a copy from the start if its stream is interrupted. The node may have died, and other replicas have the
/// data.
async fn anew<T, F: Future<Output = Result<T, BackupError>>>(copy: impl Fn(usize) -> F) -> Result<T, BackupError> {
    for attempt in 0..ATTEMPTS - 1 {
        match copy(attempt).await {
            Err(BackupError::Cluster(ClientError::Unreachable { .. })) => {}
            copied => return copied,
        }
    }
    copy(ATTEMPTS - 1).await
}

/// Copies a group's rows, and adds the blobs that they reference to `wanted`.
async fn cut(
    origin: &impl BackupOrigin,
    store: &dyn BackupStore,
    name: &str,
    id: u32,
    attempt: usize,
    wanted: &Mutex<BlobSet<'_>>,
    bar: &ProgressBar,
) -> Result<GroupSummary, BackupError> {
    let (index, mut stream) = origin.rows(id, attempt).await?;
    let mut writer = store.create(&manifest::group_path(name, id)).await?;
    let (mut trailer, mut chunks) = (TrailerHasher::default(), ChunkDecoder::default());
    let mut summary = GroupSummary::new(id, index);
    let rows = |source| BackupError::Rows { group: id, source };
    while let Some(bytes) = stream.next().await.transpose()? {
        bar.inc(bytes.len() as u64);
        trailer.update(&bytes);
        chunks.push(&bytes);
        while let Some(chunk) = chunks.next().map_err(rows)? {
            let listed = summary.add(&chunk).map_err(rows)?;
            wanted.lock().await.extend(listed).await?;
        }
        writer.write(bytes).await?;
    }
    chunks.end().map_err(rows)?;
    writer.write(trailer.trailer()).await?;
    writer.finish().await?;
    Ok(summary)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_what_broke_off_is_copied_anew_and_not_for_ever() {
        let broken: fn() -> ClientError = || ClientError::Unreachable { url: String::new(), reason: String::new() };
        let refused = || ClientError::Refused(String::new());
        for (error, failures, expected) in [(broken, 2, (true, 3)), (broken, 9, (false, 3)), (refused, 1, (false, 1))] {
            let begun = std::cell::Cell::new(0);
            let copy =
                |_| async { if begun.replace(begun.get() + 1) < failures { Err(error().into()) } else { Ok(()) } };
            assert_eq!((anew(copy).await.is_ok(), begun.get()), expected);
        }
    }
}
