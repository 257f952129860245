//! The errors of a migrating bucket. A failure of the source never becomes a 404, because the object may exist there.

use holdfast_cluster::router::RouteError;
use holdfast_gateway_protocol::body::IntakeError;
use holdfast_gateway_protocol::error::{custom, of_route, slow_down};
use holdfast_wire::encryption::KmsChoice;
use http::StatusCode;
use s3s::S3Error;

use crate::{RemoteError, RemoteRequestError, StoreError};

const KEY_NOT_FOUND: &str = "KMS.NotFoundException";

#[derive(Debug, thiserror::Error)]
pub enum MigrationError {
    #[error("the source is unavailable: {0}")]
    Remote(#[from] RemoteError),
    #[error("the source responded with {}", .0.code().as_str())]
    Refused(Box<S3Error>),
    #[error("this cluster responded with {}: {}", .0.code().as_str(), .0.message().unwrap_or_default())]
    Local(#[from] S3Error),
    #[error("the data from the source does not match its ETag or checksum")]
    Corrupt,
    #[error("it was changed in the source after the migration began")]
    Changed,
    #[error("keys with . or .. between slashes cannot be fetched")]
    DotSegments,
    /// This cluster lacks the SSE-KMS key. The text is a sentence that names it.
    #[error("{0} Create it in this cluster, or select another with `holdfast migrate BUCKET --kms-key OLD=NEW`")]
    MissingKey(String),
    /// The gateway's record of the bucket is out of date.
    #[error("the migration has ended")]
    Stale,
}

impl MigrationError {
    /// The error of a cluster that has neither a key ring nor a KMS.
    pub(super) fn no_keys(choice: &KmsChoice) -> Self {
        let key = choice.key_id.as_ref().map_or("The default key".to_owned(), |id| format!("The key {id:?}"));
        Self::MissingKey(format!("{key} does not exist, because this cluster has no kms-url and no encryption-keys."))
    }
}

impl From<RemoteRequestError> for MigrationError {
    fn from(error: RemoteRequestError) -> Self {
        match error {
            RemoteRequestError::Rejected(error) => Self::Refused(error),
            RemoteRequestError::Failed(error) => Self::Remote(error),
        }
    }
}

impl From<RouteError> for MigrationError {
    fn from(error: RouteError) -> Self {
        Self::Local(of_route(error))
    }
}

impl From<StoreError> for MigrationError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Remote(error) => error.into(),
            StoreError::Corrupt | StoreError::Body(IntakeError::Mismatch(_)) => Self::Corrupt,
            StoreError::Body(_) => RemoteError::Broken("an object ended early".to_owned()).into(),
            StoreError::Replaced => Self::Changed,
            StoreError::Local(error) if error.code().as_str() == KEY_NOT_FOUND => {
                Self::MissingKey(error.message().unwrap_or_default().to_owned())
            }
            StoreError::Route(_) | StoreError::Local(_) | StoreError::Sdk { .. } | StoreError::Cancelled => {
                Self::Local(error.into())
            }
        }
    }
}

impl From<MigrationError> for S3Error {
    fn from(error: MigrationError) -> Self {
        match error {
            MigrationError::Remote(error) => error.into(),
            MigrationError::Local(error) => error,
            MigrationError::Stale => slow_down(),
            MigrationError::MissingKey(message) => custom(KEY_NOT_FOUND, StatusCode::BAD_REQUEST, message),
            MigrationError::Refused(_)
            | MigrationError::Corrupt
            | MigrationError::Changed
            | MigrationError::DotSegments => {
                let message = format!("The bucket is being migrated, and the object cannot be fetched: {error}.");
                custom("ServiceUnavailable", StatusCode::SERVICE_UNAVAILABLE, message)
            }
        }
    }
}

impl From<MigrationError> for StoreError {
    fn from(error: MigrationError) -> Self {
        Self::Local(error.into())
    }
}
