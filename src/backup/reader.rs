//! A backup location as the source of a restore. It verifies the trailer of every file.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, try_unfold};
use futures::{FutureExt, StreamExt, TryFutureExt, TryStreamExt};
use holdfast_replica::file::Files;
use holdfast_replica::node::{
    BackupGroup, BackupId, BackupSource, BackupSummary, RestoreConfig, SourceError, SourceStream,
};
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::seam::{Clock, Seams};
use tokio::sync::Mutex;

use super::chunk::RowsFile;
use super::manifest::{self, Manifest, ManifestGroup};
use super::store::BackupStore;
use super::{BackupError, blob_files, missing};
use crate::config::RestoreSettings;
use crate::host;

/// The restore of a backup at `url`. The location is opened on first use, so a node that has data needs no credentials.
pub fn restore_config(url: String, settings: &RestoreSettings, files: Arc<dyn Files>, seams: &Seams) -> RestoreConfig {
    let RestoreSettings { backup, endpoint, erasure, allow_shared_zones, skip_damaged, .. } = settings.clone();
    let location = Location {
        url,
        endpoint,
        files,
        clock: seams.clock.clone(),
        store: OnceLock::new(),
        unsaved: Mutex::default(),
    };
    RestoreConfig {
        source: Arc::new(BackupReader(Arc::new(location))),
        backup,
        erasure,
        allow_shared_zones,
        skip_damaged,
    }
}

struct BackupReader(Arc<Location>);

struct Location {
    url: String,
    endpoint: Option<String>,
    files: Arc<dyn Files>,
    clock: Arc<dyn Clock>,
    store: OnceLock<Arc<dyn BackupStore>>,
    /// For each backup that was asked about, the blobs that it could not save and a description of their objects.
    unsaved: Mutex<BTreeMap<String, BTreeMap<BlobId, String>>>,
}

impl BackupSource for BackupReader {
    fn describe(&self, backup: Option<&str>) -> BoxFuture<'static, Result<BackupSummary, SourceError>> {
        let (location, name) = (self.0.clone(), backup.map(str::to_owned));
        async move { location.manifest(name.as_deref()).await.map(summary).map_err(unavailable) }.boxed()
    }

    fn rows(&self, backup: &str, group: GroupId) -> SourceStream {
        let (location, name) = (self.0.clone(), backup.to_owned());
        let opened = async move {
            let file = RowsFile::open(location.store()?, &name, group.0).await?;
            Ok(try_unfold(file, |mut file| async move { Ok(file.next().await?.map(|chunk| (chunk, file))) }))
        };
        self.classified(backup, None, opened.try_flatten_stream().boxed())
    }

    fn blob(&self, backup: &str, blob: BlobId) -> SourceStream {
        let location = self.0.clone();
        let opened = async move {
            let file = blob_files::open(location.store()?, blob).await?;
            Ok(try_unfold(file, |mut file| async move { Ok(file.next().await?.map(|bytes| (bytes, file))) }))
        };
        self.classified(backup, Some(blob), opened.try_flatten_stream().boxed())
    }
}

impl BackupReader {
    /// Calls a file damaged only while its backup is still there. Every file of an unmounted directory is missing.
    fn classified(
        &self,
        backup: &str,
        blob: Option<BlobId>,
        stream: BoxStream<'static, Result<Bytes, BackupError>>,
    ) -> SourceStream {
        let (location, name) = (self.0.clone(), backup.to_owned());
        let classify = move |error: BackupError| {
            let (location, name) = (location.clone(), name.clone());
            async move {
                if !matches!(error, BackupError::Damaged { .. } | BackupError::Rows { .. }) {
                    return Err(unavailable(error));
                }
                let manifest = location.manifest(Some(&name)).await.map_err(unavailable)?;
                if let Some(blob) = blob
                    && let Some(object) = location.unsaved_object(&manifest, blob).await.map_err(unavailable)?
                {
                    return Err(SourceError::Unsaved(object));
                }
                Err(SourceError::Damaged(error.to_string()))
            }
        };
        stream.or_else(classify).boxed()
    }
}

impl Location {
    fn store(&self) -> Result<&dyn BackupStore, BackupError> {
        if let Some(store) = self.store.get() {
            return Ok(&**store);
        }
        let opened = super::open(&self.url, self.endpoint.clone(), self.files.clone(), &host::variable)?;
        Ok(&**self.store.get_or_init(|| opened))
    }

    /// The manifest of the backup `name`, or of the newest.
    async fn manifest(&self, name: Option<&str>) -> Result<Manifest, BackupError> {
        manifest::select(self.store()?, name, &*self.clock).await
    }

    /// Describes an object of the blob if the backup records that it could not save it.
    async fn unsaved_object(&self, backup: &Manifest, blob: BlobId) -> Result<Option<String>, BackupError> {
        let mut unsaved = self.unsaved.lock().await;
        if !unsaved.contains_key(&backup.name) {
            let objects = match missing::load(self.store()?, backup).await {
                // Without the list the blob counts as damaged, so that `restore-skip-damaged` still applies.
                Err(BackupError::Damaged { .. }) => return Ok(None),
                objects => objects?,
            };
            let blobs = objects.iter().flat_map(|object| object.blob_ids().map(|blob| (blob, object.to_string())));
            unsaved.insert(backup.name.clone(), blobs.collect());
        }
        Ok(unsaved[&backup.name].get(&blob).cloned())
    }
}

pub fn summary(Manifest { name, cluster, created_ms, groups, .. }: Manifest) -> BackupSummary {
    let group = |ManifestGroup { id, index, rows_bytes, blobs, blob_bytes }| BackupGroup {
        id: GroupId(id),
        index,
        rows_bytes,
        blobs,
        blob_bytes,
    };
    BackupSummary { id: BackupId { name, cluster, created_ms }, groups: groups.into_iter().map(group).collect() }
}

fn unavailable(error: BackupError) -> SourceError {
    SourceError::Unavailable(error.to_string())
}
