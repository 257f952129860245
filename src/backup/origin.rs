//! The cluster that is being backed up, as the command sees it through the admin API.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{BoxStream, unfold};
use indicatif::ProgressBar;
use tokio::time::timeout;

use super::blob_set::ListedBlob;
use super::missing::MissingCause;
use super::routes::{BlobLoss, INDEX};
use crate::admin::client::{AdminClient, ClientError};

/// A stream that delivers nothing for this long has failed, for example because a disk hangs.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

pub type OriginStream = BoxStream<'static, Result<Bytes, ClientError>>;

/// The requests of a backup. Each `attempt` begins with another member of the group.
pub trait BackupOrigin {
    /// The IDs of the cluster and of its groups.
    async fn groups(&self) -> Result<(String, Vec<u32>), ClientError>;
    /// A snapshot of a group: its log index and its rows.
    async fn rows(&self, group: u32, attempt: usize) -> Result<(u64, OriginStream), ClientError>;
    async fn blob(&self, blob: &ListedBlob, attempt: usize) -> Result<OriginStream, ClientError>;
    /// Why a blob cannot be read, if the cluster confirms that it cannot.
    async fn loss(&self, blob: &ListedBlob, attempt: usize) -> Result<Option<MissingCause>, ClientError>;
    /// The bar that shows the progress of reading from this origin.
    fn progress(&self, bar: impl FnOnce() -> ProgressBar) -> ProgressBar {
        bar()
    }
}

impl BackupOrigin for AdminClient {
    async fn groups(&self) -> Result<(String, Vec<u32>), ClientError> {
        let status = self.status().await?;
        Ok((status.cluster, status.groups.iter().map(|group| group.id).collect()))
    }

    async fn rows(&self, group: u32, attempt: usize) -> Result<(u64, OriginStream), ClientError> {
        let (headers, stream) = self.stream(&format!("/v1/backup/groups/{group}{}", query(attempt))).await?;
        let index = headers.get(INDEX).and_then(|index| index.to_str().ok()?.parse().ok());
        Ok((index.ok_or_else(|| self.unexpected_response())?, until_stalled(stream, |reason| self.unreachable(reason))))
    }

    async fn blob(&self, blob: &ListedBlob, attempt: usize) -> Result<OriginStream, ClientError> {
        let path = format!("/v1/backup/groups/{}/blobs/{}{}", blob.group, blob.id, query(attempt));
        Ok(until_stalled(self.stream(&path).await?.1, |reason| self.unreachable(reason)))
    }

    async fn loss(&self, blob: &ListedBlob, attempt: usize) -> Result<Option<MissingCause>, ClientError> {
        match self.get(&format!("/v1/backup/groups/{}/blobs/{}/loss{}", blob.group, blob.id, query(attempt))).await {
            Ok(BlobLoss { lost: Some(true) }) => Ok(Some(MissingCause::Lost)),
            Ok(BlobLoss { lost: Some(false) }) => Ok(Some(MissingCause::Unreachable)),
            // The blob is missing either way; only the cause is unknown.
            Ok(BlobLoss { lost: None }) | Err(ClientError::Refused(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Ends a stream that stalls with the error that `error` makes of the reason.
pub fn until_stalled(stream: OriginStream, error: impl FnOnce(String) -> ClientError) -> OriginStream {
    let stalled = error(format!("it has sent nothing for {STALL_TIMEOUT:?}"));
    let next = |state: Option<(OriginStream, ClientError)>| async move {
        let (mut stream, stalled) = state?;
        match timeout(STALL_TIMEOUT, stream.next()).await {
            Ok(item) => Some((item?, Some((stream, stalled)))),
            Err(_) => Some((Err(stalled), None)),
        }
    };
    unfold(Some((stream, stalled)), next).boxed()
}

/// Only a retry names its attempt, so a first request is the same as that of earlier releases.
fn query(attempt: usize) -> String {
    if attempt == 0 { String::new() } else { format!("?attempt={attempt}") }
}
