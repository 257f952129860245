//! Why another store could not be asked, or is not believed. Clients get 503: none of it is their doing, and none says what is there.

use std::borrow::Cow;

use http::StatusCode;
use s3s::S3Error;

use crate::error::{custom, slow_down};

/// Why there is no answer that could be passed on.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RemoteError {
    /// Root has not confirmed which stores there are.
    #[error("root has not confirmed the remotes for too long")]
    Unconfirmed,
    /// No such store.
    #[error("there is no remote of this name")]
    Unknown,
    /// It cannot be used as it is set.
    #[error("it cannot be used: {0}")]
    Unusable(String),
    /// No connection, so nothing was sent.
    #[error("it cannot be reached: {0}")]
    Unreachable(String),
    /// The connection broke, or its answer was no HTTP.
    #[error("the connection broke: {0}")]
    Broken(String),
    /// It took too long.
    #[error("it does not answer in time")]
    Slow,
    /// It says that it cannot now.
    #[error("it answers {0}")]
    Status(StatusCode),
    /// It refuses our key, our clock or our region.
    #[error("it refuses our key: {0}")]
    Key(String),
    /// An answer that no S3 gives.
    #[error("it does not answer as S3 does: {0}")]
    Nonsense(Cow<'static, str>),
    /// A body that was to go there ended before its time.
    #[error("the client's body broke off")]
    GivenUp,
    /// It failed too often, and is left alone for a while.
    #[error("it is left alone after several failures")]
    Resting,
    /// As many requests are under way there as may be.
    #[error("too many requests are under way there")]
    Busy,
}

impl RemoteError {
    /// An answer that no S3 gives.
    pub fn nonsense(what: impl Into<Cow<'static, str>>) -> Self {
        Self::Nonsense(what.into())
    }

    /// Whether the store is to blame, so that it counts as a failure of its.
    pub fn is_its_fault(&self) -> bool {
        match self {
            Self::Unreachable(_)
            | Self::Broken(_)
            | Self::Slow
            | Self::Status(_)
            | Self::Key(_)
            | Self::Nonsense(_) => true,
            Self::Unconfirmed | Self::Unknown | Self::Unusable(_) | Self::GivenUp | Self::Resting | Self::Busy => false,
        }
    }

    /// Whether it may pass by itself in a moment.
    pub fn may_pass(&self) -> bool {
        matches!(self, Self::Unreachable(_) | Self::Broken(_) | Self::Status(_))
    }
}

impl From<RemoteError> for S3Error {
    fn from(trouble: RemoteError) -> Self {
        match trouble {
            RemoteError::Busy => slow_down(),
            _ => custom(
                "ServiceUnavailable",
                StatusCode::SERVICE_UNAVAILABLE,
                "The store that has this bucket cannot be asked now. Please try again.",
            ),
        }
    }
}
