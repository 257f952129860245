//! The errors of the object layer.

use holdfast_cluster::router::RouteError;
use holdfast_gateway_protocol::body::IntakeError;
use holdfast_gateway_protocol::error::{of_route, slow_down};
use s3s::{S3Error, S3ErrorCode};

use super::remote_error::{RemoteError, RemoteRequestError};

/// The reason why an object was not read, written or copied.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// A shard of this cluster failed or rejected the request.
    #[error(transparent)]
    Route(#[from] RouteError),
    /// This gateway rejected the request.
    #[error("{}: {}", .0.code().as_str(), .0.message().unwrap_or_default())]
    Local(#[from] S3Error),
    #[error(transparent)]
    Remote(#[from] RemoteRequestError),
    /// A request of the AWS SDK failed.
    #[error("{message}")]
    Sdk {
        /// `None` if there was no response.
        status: Option<u16>,
        /// Whether the request changes the store.
        write: bool,
        message: String,
    },
    /// The data ended early or did not match its checksum.
    #[error(transparent)]
    Body(#[from] IntakeError),
    #[error("the parts do not match the object's ETag or checksum")]
    Corrupt,
    #[error("the object was replaced while it was being copied")]
    Replaced,
    #[error("the copy was cancelled")]
    Cancelled,
}

impl From<RemoteError> for StoreError {
    fn from(error: RemoteError) -> Self {
        Self::Remote(error.into())
    }
}

impl From<StoreError> for S3Error {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Route(error) => of_route(error),
            StoreError::Local(error) => error,
            StoreError::Remote(error) => error.into(),
            StoreError::Body(error) => error.into(),
            StoreError::Corrupt => S3Error::with_message(S3ErrorCode::BadDigest, error.to_string()),
            StoreError::Sdk { .. } | StoreError::Replaced | StoreError::Cancelled => slow_down(),
        }
    }
}
