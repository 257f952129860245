//! The errors of replication.

use holdfast_cluster::router::RouteError;
use holdfast_gateway_store::{RemoteError, RemoteRequestError, StoreError};
use holdfast_wire::replication::ReplicationRefusal;
use holdfast_wire::request::RootRefusal;

use super::partner::PartnerRefusal;

/// The reason why something was not sent, compared or switched.
#[derive(Debug, thiserror::Error)]
pub enum ReplicationError {
    /// This cluster, the destination, or the copy between them has failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The state of this cluster's bucket does not allow it.
    #[error(transparent)]
    Refused(#[from] ReplicationRefusal),
    /// The other site has understood the request and rejected it.
    #[error("the other site refused: {0}")]
    Partner(#[from] PartnerRefusal),
    #[error("the standby is ahead of this bucket, which has gone back to an older state; both are now fenced")]
    PartnerAhead,
    #[error("objects wait until the other site has the current settings and this bucket; see `holdfast site status`")]
    AwaitsSettings,
    #[error("objects wait until `holdfast site release` has opened the held buckets")]
    Held,
    /// This object cannot be sent to this destination. The text says why.
    #[error("{0}")]
    Unsendable(&'static str),
}

impl From<RouteError> for ReplicationError {
    fn from(error: RouteError) -> Self {
        match error {
            RouteError::Root(RootRefusal::Replication(refusal)) => Self::Refused(refusal),
            error => Self::Store(error.into()),
        }
    }
}

impl From<RemoteError> for ReplicationError {
    fn from(error: RemoteError) -> Self {
        Self::Store(error.into())
    }
}

impl From<RemoteRequestError> for ReplicationError {
    fn from(error: RemoteRequestError) -> Self {
        Self::Store(error.into())
    }
}
