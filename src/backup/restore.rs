//! Restores a backup into an empty data directory, as the first node of a new cluster. Verifies the trailer of every
//! file, and the presence and length of every blob.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt};
use holdfast_replica::file::Files;
use holdfast_replica::index::engine::{Lsm, LsmOptions};
use holdfast_replica::index::transplant;
use holdfast_replica::node::{NodeConfig, Restore};
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::seam::Seams;
use indicatif::ProgressBar;
use serde::{Deserialize, Serialize};

use super::chunk::ChunkDecoder;
use super::manifest::{self, Manifest};
use super::store::BackupStore;
use super::trailer::CheckedFile;
use super::{BackupError, order};
use crate::command::progress;
use crate::data_dir::factor::FactorChange;
use crate::data_dir::lock::DataLock;

/// The number of blobs that are restored concurrently.
const PARALLEL: usize = 4;

/// The result of a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restored {
    /// The name of the backup.
    pub name: String,
    /// The ID of the cluster that was backed up.
    pub from_cluster: String,
    /// The number of Raft groups.
    pub groups: u64,
    /// The number of blobs that were restored and verified.
    pub blobs: u64,
    /// The total size of the blobs.
    pub blob_bytes: u64,
    #[serde(flatten)]
    pub factor: FactorChange,
}

/// Restores the backup `name`, or the newest, into the directory that `config` names.
pub async fn restore(
    store: &dyn BackupStore,
    name: Option<&str>,
    config: NodeConfig,
    seams: &Seams,
    files: Arc<dyn Files>,
) -> Result<Restored, BackupError> {
    manifest::check(store, false).await?;
    let manifest = match name {
        Some(name) => Manifest::load(store, name).await?,
        None => order::newest(&manifest::list(store).await?, seams.clock.unix_millis())
            .cloned()
            .ok_or_else(|| BackupError::Empty(store.url().to_owned()))?,
    };
    let _lock = DataLock::for_node(&*files, &config.data, config.blobs.as_deref())?;
    let path = config.data.join("index");
    let engine = Lsm::open(&path, LsmOptions::default()).map_err(|source| BackupError::Index { path, source })?;
    let replicas = config.replicas;
    let mut restore = Restore::begin(config, seams, files, Arc::new(engine)).await?;

    let (blob_count, blob_bytes) = manifest.blobs();
    let rows_bytes = manifest.groups.iter().map(|group| group.rows_bytes).sum();
    restore.check_room(rows_bytes, blob_count, blob_bytes)?;
    let bar = progress::bar("rows", rows_bytes);
    let mut groups = manifest.groups.clone();
    // The root group is restored first, because it determines the new node's identity.
    groups.sort_by_key(|group| group.id);
    let mut wanted = Vec::new();
    for group in &groups {
        let blobs = rows(store, &manifest.name, group.id, &mut restore, &bar).await?;
        wanted.extend(blobs.into_iter().map(|(blob, len)| (GroupId(group.id), blob, len)));
    }
    bar.finish_and_clear();
    let bar = progress::bar("blobs", blob_bytes);
    let (into, created_ms) = (&restore, manifest.created_ms);
    let copies = wanted.iter().map(|(group, id, len)| blob(store, into, *group, *id, *len, created_ms, &bar));
    futures::stream::iter(copies).buffer_unordered(PARALLEL).try_collect::<()>().await?;
    bar.finish_and_clear();
    let factor = FactorChange { former_replicas: restore.former_replicas().unwrap_or(replicas), replicas };
    let blobs = restore.finish().await?;
    debug_assert_eq!(blobs, blob_count);
    let Manifest { name, cluster, .. } = manifest;
    Ok(Restored { name, from_cluster: cluster, groups: groups.len() as u64, blobs, blob_bytes, factor })
}

async fn open(store: &dyn BackupStore, name: String) -> Result<CheckedFile, BackupError> {
    match store.read(&name).await? {
        Some(stream) => Ok(CheckedFile::new(name, stream)),
        None => Err(BackupError::Damaged { name }),
    }
}

/// Restores a group's rows, and returns the blobs that they reference.
async fn rows(
    store: &dyn BackupStore,
    name: &str,
    id: u32,
    restore: &mut Restore,
    bar: &ProgressBar,
) -> Result<Vec<(BlobId, u64)>, BackupError> {
    let mut file = open(store, manifest::group_path(name, id)).await?;
    let (mut chunks, mut blobs) = (ChunkDecoder::default(), Vec::new());
    let wrong = |source| BackupError::Rows { group: id, source };
    restore.begin_group(GroupId(id))?;
    while let Some(bytes) = file.next().await? {
        bar.inc(bytes.len() as u64);
        chunks.push(&bytes);
        while let Some(chunk) = chunks.next().map_err(wrong)? {
            blobs.extend(transplant::blobs(&chunk).map_err(wrong)?);
            restore.push(chunk)?;
        }
    }
    chunks.end().map_err(wrong)?;
    restore.end_group().await?;
    Ok(blobs)
}

async fn blob(
    store: &dyn BackupStore,
    restore: &Restore,
    group: GroupId,
    id: BlobId,
    len: u64,
    created_ms: u64,
    bar: &ProgressBar,
) -> Result<(), BackupError> {
    let mut file = open(store, manifest::blob_path(&id.to_string())).await?;
    let mut found = 0;
    let mut writer = restore.create_blob(group, id, created_ms)?;
    // A writer that is dropped before it finishes discards its data.
    while let Some(bytes) = file.next().await? {
        bar.inc(bytes.len() as u64);
        found += bytes.len() as u64;
        writer.write(bytes).await.map_err(holdfast_replica::node::RestoreError::from)?;
    }
    if found != len {
        return Err(BackupError::Length { group: group.0, blob: id.to_string(), found, wanted: len });
    }
    writer.finish().await.map_err(holdfast_replica::node::RestoreError::from)?;
    Ok(())
}
