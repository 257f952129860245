//! Restores a backup into one data directory, as the first node of a new cluster.

use std::sync::Arc;
use std::time::Duration;

use holdfast_replica::file::Files;
use holdfast_replica::index::engine::{Lsm, LsmOptions};
use holdfast_replica::node::{NodeConfig, RestoreConfig, RestoreError, RestoreProgress, RestoredNode, restore_alone};
use holdfast_wire::expiry::PAUSE_NOTICE;
use holdfast_wire::seam::Seams;
use serde::{Deserialize, Serialize};

use super::missing::{self, MissingObject};
use super::{BackupError, BackupStore, Manifest, verify};
use crate::command::print::Stream::Stderr;
use crate::command::progress;
use crate::data_dir::factor::FactorChange;
use crate::data_dir::lock::DataLock;

const REDRAW_INTERVAL: Duration = Duration::from_millis(250);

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
    /// The number of damaged or unsaved blobs that were left out.
    pub skipped_blobs: u64,
    /// The objects that have no data, because the backup could not save them.
    pub missing: Vec<MissingObject>,
    #[serde(flatten)]
    pub factor: FactorChange,
    /// Says that expiry is paused in the new cluster, and how to resume it.
    pub notice: String,
}

/// Restores into the directory that `config` names, or continues a restore that was interrupted there.
pub async fn restore(
    store: &dyn BackupStore,
    restore: RestoreConfig,
    config: NodeConfig,
    seams: &Seams,
    files: Arc<dyn Files>,
) -> Result<Restored, BackupError> {
    // A mistyped location or name leaves nothing behind.
    restore.source.describe(restore.backup.as_deref()).await.map_err(RestoreError::from)?;
    let _lock = DataLock::for_node(&*files, &config.data, config.blobs.as_deref())?;
    let path = config.data.join("index");
    let engine = Lsm::open(&path, LsmOptions::default()).map_err(|source| BackupError::Index { path, source })?;
    let (replicas, counts, bar) = (config.replicas, RestoreProgress::default(), progress::bar("restoring", 0));
    let mut restoring = Box::pin(restore_alone(restore, config, seams, (files, Arc::new(engine)), &counts));
    let restored = loop {
        if let Ok(restored) = tokio::time::timeout(REDRAW_INTERVAL, &mut restoring).await {
            break restored;
        }
        let (done, total) = counts.bytes();
        bar.set_length(total);
        bar.set_position(done);
    };
    bar.finish_and_clear();
    let RestoredNode { backup, groups, blobs, blob_bytes, skipped_blobs, former_replicas } = restored?;
    let factor = FactorChange { former_replicas, replicas };
    let missing = unsaved_objects(store, &backup.name).await.unwrap_or_else(|error| {
        Stderr.line(format!("warning: failed to look up the objects that the backup lacks: {error}"));
        Vec::new()
    });
    Ok(Restored {
        name: backup.name,
        from_cluster: backup.cluster,
        groups,
        blobs,
        blob_bytes,
        skipped_blobs,
        missing,
        factor,
        notice: PAUSE_NOTICE.to_owned(),
    })
}

/// The objects that the backup could not save, except those whose blobs a later backup has added.
async fn unsaved_objects(store: &dyn BackupStore, name: &str) -> Result<Vec<MissingObject>, BackupError> {
    let mut unsaved = Vec::new();
    for object in missing::load(store, &Manifest::load(store, name).await?).await? {
        for blob in object.blob_ids() {
            if verify::verified_file(store, blob).await?.is_none() {
                unsaved.push(object.clone());
                break;
            }
        }
    }
    Ok(unsaved)
}
