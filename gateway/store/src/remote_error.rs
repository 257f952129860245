//! The errors of requests to a remote.

use std::borrow::Cow;

use holdfast_gateway_protocol::error::{custom, slow_down};
use http::StatusCode;
use s3s::{S3Error, S3ErrorCode};

use crate::outbound::HttpError;

/// The reason why a remote gave no usable response. Clients get 503, because none of these says whether an object
/// exists.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RemoteError {
    #[error("the root group has not confirmed the remote's credentials for too long")]
    Unconfirmed,
    #[error("there is no remote with this name")]
    Unknown,
    #[error("invalid configuration: {0}")]
    Unusable(String),
    /// No connection was established, so nothing was sent.
    #[error("cannot connect: {0}")]
    Unreachable(String),
    #[error("the connection failed: {0}")]
    Broken(String),
    #[error("the request timed out")]
    Timeout,
    /// A status that asks for a retry.
    #[error("the remote responded with {0}")]
    Status(StatusCode),
    /// Like `Status`, if the error code says that the remote is overloaded.
    #[error("the remote responded with {0}")]
    SlowDown(StatusCode),
    /// The remote rejects this cluster's access key, clock or region.
    #[error("the remote rejected the credentials: {0}")]
    Credentials(String),
    /// The remote redirects to this region.
    #[error("the bucket is in region {0}; add a remote with that region's endpoint")]
    Region(String),
    #[error("invalid S3 response: {0}")]
    InvalidResponse(Cow<'static, str>),
    #[error("the client's request body was interrupted")]
    BodyAborted,
    #[error("the circuit breaker is open after repeated failures")]
    BreakerOpen,
    #[error("too many requests to this remote are in flight")]
    Busy,
}

impl RemoteError {
    pub fn invalid_response(what: impl Into<Cow<'static, str>>) -> Self {
        Self::InvalidResponse(what.into())
    }

    /// Whether the error counts against the remote's circuit breaker, which all its buckets share.
    pub fn is_remote_fault(&self) -> bool {
        match self {
            Self::Unreachable(_)
            | Self::Broken(_)
            | Self::Timeout
            | Self::Status(_)
            | Self::SlowDown(_)
            | Self::Credentials(_)
            | Self::InvalidResponse(_) => true,
            Self::Unconfirmed
            | Self::Unknown
            | Self::Unusable(_)
            | Self::Region(_)
            | Self::BodyAborted
            | Self::BreakerOpen
            | Self::Busy => false,
        }
    }

    /// Whether an immediate retry may succeed.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Unreachable(_) | Self::Broken(_) | Self::Status(_) | Self::SlowDown(_))
    }
}

impl From<HttpError> for RemoteError {
    fn from(error: HttpError) -> Self {
        match error {
            HttpError::Connect(reason) => Self::Unreachable(reason),
            HttpError::Broken(reason) => Self::Broken(reason),
            HttpError::BodyAborted => Self::BodyAborted,
        }
    }
}

impl From<RemoteError> for S3Error {
    fn from(error: RemoteError) -> Self {
        let message = "The remote store of this bucket is unavailable. Please try again.";
        match error {
            RemoteError::Busy => slow_down(),
            _ => custom("ServiceUnavailable", StatusCode::SERVICE_UNAVAILABLE, message),
        }
    }
}

/// The most characters of a remote's message that are shown.
const MESSAGE_MAX: usize = 200;

/// The text with which a remote has explained a rejection. It is only for operators, because it may reveal internal
/// details.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct RemoteMessage(pub String);

/// The reason why a request to a remote did not succeed.
#[derive(Debug, thiserror::Error)]
pub enum RemoteRequestError {
    /// An S3 error about the bucket or object, which can be passed on to a client.
    #[error("the remote responded with {}", .0.code().as_str())]
    Rejected(Box<S3Error>),
    #[error(transparent)]
    Failed(#[from] RemoteError),
}

impl RemoteRequestError {
    /// Whether the remote responded with this error code.
    pub fn has_code(&self, code: &S3ErrorCode) -> bool {
        matches!(self, Self::Rejected(error) if error.code() == code)
    }

    /// The remote's own [message](RemoteMessage) on one line, if it says more than the code.
    pub fn remote_message(&self) -> Option<String> {
        let Self::Rejected(error) = self else { return None };
        let RemoteMessage(text) = error.source()?.downcast_ref::<RemoteMessage>()?;
        let printable = text.chars().map(|it| if it.is_control() { ' ' } else { it }).take(MESSAGE_MAX);
        (text != error.code().as_str()).then(|| printable.collect())
    }

    /// Whether the request may well succeed later, so that the failure says nothing about what the remote supports.
    pub fn is_outage(&self) -> bool {
        use RemoteError::{BreakerOpen, Broken, Busy, SlowDown, Status, Timeout, Unreachable};
        match self {
            Self::Failed(Status(status)) => status.is_server_error() || *status == StatusCode::TOO_MANY_REQUESTS,
            Self::Failed(Unreachable(_) | Broken(_) | Timeout | SlowDown(_) | BreakerOpen | Busy) => true,
            Self::Failed(_) | Self::Rejected(_) => false,
        }
    }

    /// The status of a rejection.
    pub fn status(&self) -> Option<u16> {
        match self {
            Self::Rejected(error) => error.status_code().map(|status| status.as_u16()),
            Self::Failed(_) => None,
        }
    }
}

impl From<RemoteRequestError> for S3Error {
    fn from(error: RemoteRequestError) -> Self {
        match error {
            RemoteRequestError::Rejected(error) => *error,
            RemoteRequestError::Failed(error) => error.into(),
        }
    }
}
