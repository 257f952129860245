//! Backup storage: named, immutable files in a directory or an S3 bucket.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::TryStreamExt;
use futures::stream::BoxStream;
use holdfast_replica::file::Files;

use super::directory::DirectoryStore;
use super::s3::S3BackupStore;
use crate::sdk::MissingCredentials;

/// An error from a backup store. Each message is one line.
#[derive(Debug, thiserror::Error)]
pub enum BackupStoreError {
    /// A file operation failed.
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    /// An S3 request failed.
    #[error("s3://{bucket}/{key}: {reason}")]
    S3 {
        bucket: String,
        /// The key or prefix.
        key: String,
        /// The SDK's error message.
        reason: String,
    },
    /// S3 credentials are missing.
    #[error(transparent)]
    NoKeys(#[from] MissingCredentials),
    /// The location would share a directory with a node or with another location.
    #[error("{} belongs to {owner}; give the backups a directory of their own", path.display())]
    Overlap { path: PathBuf, owner: &'static str },
    /// The URL does not name a bucket.
    #[error("{0:?}: expected a directory or s3://BUCKET/PREFIX")]
    Url(String),
}

/// Named, immutable files. Names are relative paths with `/`.
#[async_trait]
pub trait BackupStore: Send + Sync {
    /// The location as the user specified it.
    fn url(&self) -> &str;
    /// Fails if a node or another location manages any of the directories that this one uses.
    async fn check_overlap(&self) -> Result<(), BackupStoreError> {
        Ok(())
    }
    /// Lists the names and lengths of all files under a directory, whose name must end with `/`. They come in pages,
    /// and in no particular order.
    fn pages(&self, directory: &str) -> BoxStream<'_, Result<Vec<(String, u64)>, BackupStoreError>>;
    /// All [`pages`](Self::pages) at once.
    async fn list(&self, directory: &str) -> Result<Vec<(String, u64)>, BackupStoreError> {
        self.pages(directory).try_concat().await
    }
    /// Creates or replaces a file. It becomes visible when its writer finishes, and never if the writer is dropped first.
    async fn create(&self, name: &str) -> Result<Box<dyn BackupWriter>, BackupStoreError>;
    /// Writes a small file.
    async fn put(&self, name: &str, bytes: Bytes) -> Result<(), BackupStoreError> {
        let mut writer = self.create(name).await?;
        writer.write(bytes).await?;
        writer.finish().await
    }
    /// When a file was written, in Unix milliseconds; `None` if it does not exist.
    async fn modified_ms(&self, name: &str) -> Result<Option<u64>, BackupStoreError>;
    /// Deletes what killed writers left behind before this time. In a bucket, that is the job of a lifecycle rule.
    async fn remove_abandoned_writes(&self, _before_ms: u64) -> Result<(), BackupStoreError> {
        Ok(())
    }
    /// Deletes a file. Succeeds if the file does not exist.
    async fn remove(&self, name: &str) -> Result<(), BackupStoreError>;
    /// Reads a few bytes of a file; `None` if it does not exist, or if a symbolic link leads to it.
    async fn peek(&self, name: &str, range: Range<u64>) -> Result<Option<Vec<u8>>, BackupStoreError>;
    /// Reads a file as it is stored, not as this machine has cached it; `None` if it does not exist.
    async fn read(
        &self,
        name: &str,
    ) -> Result<Option<BoxStream<'static, Result<Bytes, BackupStoreError>>>, BackupStoreError>;
}

/// A file being written.
#[async_trait]
pub trait BackupWriter: Send {
    /// Appends to the file.
    async fn write(&mut self, bytes: Bytes) -> Result<(), BackupStoreError>;
    /// Commits the file atomically and durably.
    async fn finish(self: Box<Self>) -> Result<(), BackupStoreError>;
}

/// Opens the store at `url`, which is `s3://BUCKET/PREFIX` or a directory. `endpoint` selects an S3 store other than
/// AWS.
pub fn open(
    url: &str,
    endpoint: Option<String>,
    files: Arc<dyn Files>,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Result<Arc<dyn BackupStore>, BackupStoreError> {
    match url.split_once("://") {
        None if !url.is_empty() => Ok(Arc::new(DirectoryStore::new(url, files))),
        Some(("s3", rest)) => Ok(Arc::new(S3BackupStore::new(url, rest, endpoint, variable)?)),
        _ => Err(BackupStoreError::Url(url.to_owned())),
    }
}
