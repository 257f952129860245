//! Errors of admin operations, and their HTTP status codes.

use holdfast_gateway_iam::policy::MalformedPolicy;
use holdfast_gateway_iam::records::UnreadableRecord;
use holdfast_wire::id::BucketNameError;
use holdfast_wire::identity::{EntityKind, IdentityRefusal};
use http::StatusCode;

use crate::cluster::OperationError;
use crate::text::timestamp::InvalidTime;

type Cause = Box<dyn std::error::Error + Send + Sync>;

/// An error that several resources share. A resource passes its own errors to [`invalid`](Self::invalid),
/// [`conflict`](Self::conflict) or [`not_found`](Self::not_found).
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    #[error("{} {name:?} does not exist", kind.as_str())]
    NoSuch { kind: EntityKind, name: String },
    #[error("{} {name:?} already exists", kind.as_str())]
    Exists { kind: EntityKind, name: String },
    #[error("bucket {0:?} does not exist")]
    NoSuchBucket(String),
    #[error("remote {0:?} does not exist")]
    NoSuchRemote(String),
    #[error(
        "{0:?} is not a valid name: use 1 to 128 characters without commas, control characters, or leading or \
         trailing spaces; names of users and roles also cannot contain / or ;"
    )]
    Name(String),
    #[error("{0:?} is not a valid bucket name: {reason}", reason = BucketNameError)]
    BucketName(String),
    #[error(transparent)]
    Time(#[from] InvalidTime),
    #[error("policy {name:?}: {error}")]
    Policy { name: String, error: MalformedPolicy },
    #[error(transparent)]
    Input(#[from] InvalidInput),
    /// A remote is misconfigured, unreachable, or has rejected a request.
    #[error("remote {name:?}: {why}")]
    Remote { name: String, why: String },
    /// The root group has rejected a change of identities.
    #[error(transparent)]
    Refused(IdentityRefusal),
    #[error(transparent)]
    Record(#[from] UnreadableRecord),
    #[error(transparent)]
    Operation(#[from] OperationError),
    #[error("too many concurrent changes: try again")]
    Contention,
    #[error("no expiry can be set while the clocks of the cluster disagree: see `holdfast cluster status`")]
    TimeInDoubt,
    /// The operation failed after it had made the changes in `done`.
    #[error("{error}; already applied: {}", done.join(", "))]
    Partial { done: Vec<String>, error: Box<AdminError> },
    /// An error that is specific to one resource.
    #[error("{cause}")]
    Resource { status: StatusCode, cause: Cause },
}

/// A mistake in the body or the query of a request.
#[derive(Debug, thiserror::Error)]
pub enum InvalidInput {
    #[error("invalid request body: {0}")]
    Body(String),
    #[error("{what} cannot be {value:?}: expected {expected}")]
    Value { what: String, value: String, expected: &'static str },
    #[error("bucket {0:?} needs an owner, because the node that received the request has no root key")]
    NoOwner(String),
}

impl AdminError {
    /// The request is invalid in any state of the cluster: 400.
    pub fn invalid(cause: impl Into<Cause>) -> Self {
        Self::Resource { status: StatusCode::BAD_REQUEST, cause: cause.into() }
    }

    /// The request names something that does not exist: 404.
    pub fn not_found(cause: impl Into<Cause>) -> Self {
        Self::Resource { status: StatusCode::NOT_FOUND, cause: cause.into() }
    }

    /// The present state of the cluster does not allow the request: 409.
    pub fn conflict(cause: impl Into<Cause>) -> Self {
        Self::Resource { status: StatusCode::CONFLICT, cause: cause.into() }
    }

    pub fn status(&self) -> StatusCode {
        match self {
            Self::NoSuch { .. } | Self::NoSuchBucket(_) | Self::NoSuchRemote(_) => StatusCode::NOT_FOUND,
            Self::Exists { .. } | Self::Refused(_) | Self::Record(_) | Self::Remote { .. } => StatusCode::CONFLICT,
            Self::Name(_) | Self::BucketName(_) | Self::Time(_) | Self::Policy { .. } | Self::Input(_) => {
                StatusCode::BAD_REQUEST
            }
            Self::Operation(error) => operation_status(error),
            Self::Contention | Self::TimeInDoubt => StatusCode::SERVICE_UNAVAILABLE,
            Self::Partial { error, .. } => error.status(),
            Self::Resource { status, .. } => *status,
        }
    }
}

fn operation_status(error: &OperationError) -> StatusCode {
    match error {
        OperationError::NoSuchGroup(_) | OperationError::NoSuchNode(_) => StatusCode::NOT_FOUND,
        OperationError::NotAVoter { .. }
        | OperationError::Refused(_)
        | OperationError::RemovalRisk(_)
        | OperationError::NoHome(_)
        | OperationError::Write(_)
        | OperationError::NoCopy { .. }
        | OperationError::FaultsOff(_) => StatusCode::CONFLICT,
        OperationError::NoView
        | OperationError::Unanswered(_)
        | OperationError::NoLeader(_)
        | OperationError::Call { .. }
        | OperationError::NodeCall { .. } => StatusCode::SERVICE_UNAVAILABLE,
        OperationError::UnexpectedResponse => StatusCode::BAD_GATEWAY,
    }
}
