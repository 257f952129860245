//! The backup that a restore reads.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::placement::{GroupPlacement, ShardMap};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::RestoreError;

/// A stream that delivers nothing for this long has failed.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);

/// The content of one file. It is verified only once the stream has ended without an error.
pub type SourceStream = BoxStream<'static, Result<Bytes, SourceError>>;

/// A location with backups.
pub trait BackupSource: Send + Sync {
    /// Describes the backup with this name, or the newest.
    fn describe(&self, backup: Option<&str>) -> BoxFuture<'static, Result<BackupSummary, SourceError>>;
    /// The rows of a group, one whole chunk in each item.
    fn rows(&self, backup: &str, group: GroupId) -> SourceStream;
    /// The bytes of a blob.
    fn blob(&self, backup: &str, blob: BlobId) -> SourceStream;
}

/// Why a part of a backup cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SourceError {
    /// The backup exists, but this file is missing or differs from what was written.
    #[error("{0}")]
    Damaged(String),
    /// The backup records that it could not save this blob. The text names its object.
    #[error("{0}")]
    Unsaved(String),
    /// Anything else. It says nothing about the file.
    #[error("{0}")]
    Unavailable(String),
}

/// Tells a backup from all others, whatever its location.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupId {
    pub name: String,
    /// The ID of the cluster that was backed up.
    pub cluster: String,
    /// In Unix milliseconds.
    pub created_ms: u64,
}

/// A backup's table of contents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupSummary {
    pub id: BackupId,
    /// The root group must have been snapshotted after all shards.
    pub groups: Vec<BackupGroup>,
}

impl BackupSummary {
    /// The snapshot of each group in the backup's own shard map. A restore needs all of them.
    pub fn snapshots_of(&self, map: &ShardMap) -> Result<Vec<(GroupPlacement, BackupGroup)>, RestoreError> {
        let mut snapshots = Vec::new();
        for place in &map.groups {
            let group = self.groups.iter().find(|group| group.id == place.group);
            snapshots.push((place.clone(), *group.ok_or(RestoreError::NoGroup(place.group))?));
        }
        Ok(snapshots)
    }
}

/// The snapshot of one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupGroup {
    pub id: GroupId,
    /// Its log index.
    pub index: u64,
    /// The size of its rows, including inline bodies.
    pub rows_bytes: u64,
    /// The number of blobs that they reference, and their total length.
    pub blobs: u64,
    pub blob_bytes: u64,
}

/// The next item of a stream; `None` once all of it is verified.
pub(super) async fn next(stream: &mut SourceStream) -> Result<Option<Bytes>, SourceError> {
    let stalled = |_| SourceError::Unavailable(format!("the backup location has sent nothing for {STALL_TIMEOUT:?}"));
    timeout(STALL_TIMEOUT, stream.next()).await.map_err(stalled)?.transpose()
}
