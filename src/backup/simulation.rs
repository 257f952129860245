//! Backups and restores for the deterministic simulator: the code of the commands, without the admin API in between.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use holdfast_replica::file::Files;
use holdfast_replica::node::RestoreConfig;
use holdfast_wire::id::GroupId;
use holdfast_wire::seam::Seams;
use holdfast_wire::service::Body;
use indicatif::ProgressBar;
use tokio::time::timeout;

use super::blob_set::ListedBlob;
use super::create::create_from;
use super::directory::DirectoryStore;
use super::missing::MissingCause;
use super::origin::{BackupOrigin, OriginStream, until_stalled};
use super::{BackupError, reader, source};
use crate::admin::client::ClientError;
use crate::cluster::{Cluster, OperationError};
use crate::config::RestoreSettings;

const LOCATION: &str = "/backups";
/// How long the client of the admin API waits for a response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// A backup that has been committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SimulatedBackup {
    pub name: String,
    /// The number of objects that could not be saved.
    pub missing_objects: usize,
}

/// Runs `holdfast backup create` into the directory `/backups` of `files`. Like that of the command, the future is not
/// meant to be `Send`.
pub async fn create(cluster: Cluster, files: Arc<dyn Files>, seams: Seams) -> Result<SimulatedBackup, String> {
    let store = DirectoryStore::new(LOCATION, files).with_random(seams.random.clone());
    let id = seams.random.next_u64();
    let hold = async |seconds: u32| {
        let held = request(source::hold_blobs(&cluster, Some(id), seconds.saturating_mul(1000))).await;
        // A failed release only causes a warning on stderr, and it is common under faults.
        if seconds == 0 { Ok(()) } else { held.map_err(BackupError::from) }
    };
    let created = create_from(&cluster, hold, &store, &seams).await.map_err(|error| error.to_string())?;
    Ok(SimulatedBackup { name: created.manifest.name, missing_objects: created.missing.len() })
}

/// The configuration that restores the backup `name`. Several runtimes may share it only if the lanes of `files` need
/// no task, which is true of a simulated disk that has not been given a speed.
pub fn restore_config(name: &str, files: Arc<dyn Files>, seams: &Seams) -> RestoreConfig {
    let settings = RestoreSettings {
        from: Some(LOCATION.to_owned()),
        backup: Some(name.to_owned()),
        endpoint: None,
        erasure: None,
        allow_shared_zones: false,
        skip_damaged: false,
    };
    reader::restore_config(LOCATION.to_owned(), &settings, files, seams)
}

impl BackupOrigin for Cluster {
    async fn groups(&self) -> Result<(String, Vec<u32>), ClientError> {
        let view = self.view().ok_or_else(|| refused(OperationError::NoView))?;
        Ok((view.cluster.to_string(), view.layout.map.groups.iter().map(|place| place.group.0).collect()))
    }

    async fn rows(&self, group: u32, attempt: usize) -> Result<(u64, OriginStream), ClientError> {
        let (index, body) = request(source::cut(self, GroupId(group), attempt)).await?;
        Ok((index, stream(body)))
    }

    async fn blob(&self, blob: &ListedBlob, attempt: usize) -> Result<OriginStream, ClientError> {
        request(source::blob(self, GroupId(blob.group), blob.id, attempt)).await.map(stream)
    }

    async fn loss(&self, blob: &ListedBlob, attempt: usize) -> Result<Option<MissingCause>, ClientError> {
        let lost = source::blob_loss(self, GroupId(blob.group), blob.id, attempt).await;
        Ok(lost.map(|lost| if lost { MissingCause::Lost } else { MissingCause::Unreachable }))
    }

    /// A visible bar starts a thread.
    fn progress(&self, _bar: impl FnOnce() -> ProgressBar) -> ProgressBar {
        ProgressBar::hidden()
    }
}

/// The outcome of a route as the client of the admin API reports it.
async fn request<T>(route: impl Future<Output = Result<T, OperationError>>) -> Result<T, ClientError> {
    timeout(REQUEST_TIMEOUT, route).await.map_err(|_| broken("the request timed out"))?.map_err(refused)
}

/// An error in the body of a response breaks the connection.
fn stream(body: Body) -> OriginStream {
    until_stalled(body.stream.map_err(broken).boxed(), broken)
}

fn refused(error: OperationError) -> ClientError {
    ClientError::Refused(error.to_string())
}

fn broken(reason: impl ToString) -> ClientError {
    ClientError::Unreachable { url: "the simulated cluster".to_owned(), reason: reason.to_string() }
}
