//! Decides which failures the partner is told in detail, and which are S3 errors.

use holdfast_cluster::router::RouteError;
use holdfast_gateway_protocol::error::{custom, of_route};
use holdfast_wire::request::{NotRead, Refusal, RootRefusal};
use http::StatusCode;
use s3s::S3Error;

use crate::replication::protocol::frame::PartnerFrameError;
use crate::replication::protocol::{DENIED, NOT_PAIRED, PartnerRefusal, PartnerResponse, UNREADABLE};

/// The reason why a partner's request was not carried out.
#[derive(Debug)]
pub enum PartnerCallError {
    Refused(PartnerRefusal),
    Unreadable(PartnerFrameError),
    /// The cluster could not carry it out. It may succeed later.
    Failed(S3Error),
}

impl PartnerCallError {
    /// Denials are S3 errors, so that the audit log and the metrics show them as such.
    pub fn into_response(self) -> Result<PartnerResponse, S3Error> {
        match self {
            Self::Refused(PartnerRefusal::NotPaired) => {
                Err(custom(NOT_PAIRED, StatusCode::CONFLICT, "The bucket is not paired with a bucket at another site."))
            }
            Self::Refused(PartnerRefusal::Denied) => {
                let message = "Only the access key that an operator has named may call this bucket as its partner, and \
                               only if it is allowed s3:ReplicateObject.";
                Err(custom(DENIED, StatusCode::FORBIDDEN, message))
            }
            Self::Refused(refusal) => Ok(PartnerResponse::Refused(refusal)),
            Self::Unreadable(error) => {
                tracing::warn!(%error, "rejected a request of the other site");
                Err(custom(UNREADABLE, StatusCode::BAD_REQUEST, format!("The request cannot be read: {error}.")))
            }
            Self::Failed(error) => Err(error),
        }
    }
}

impl From<PartnerRefusal> for PartnerCallError {
    fn from(refusal: PartnerRefusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<PartnerFrameError> for PartnerCallError {
    fn from(error: PartnerFrameError) -> Self {
        Self::Unreadable(error)
    }
}

impl From<RouteError> for PartnerCallError {
    fn from(error: RouteError) -> Self {
        Self::Refused(match error {
            RouteError::Root(RootRefusal::Replication(refusal)) => refusal.into(),
            RouteError::Refused(Refusal::Replica(refusal)) => refusal.into(),
            RouteError::Refused(Refusal::Locked) => PartnerRefusal::Locked,
            RouteError::Refused(Refusal::NoSuchUpload) | RouteError::NotRead(NotRead::NoSuchUpload) => {
                PartnerRefusal::NotStaged
            }
            RouteError::Root(_) | RouteError::Refused(_) => PartnerRefusal::Other(error.to_string()),
            RouteError::NoSuchBucket
            | RouteError::Absent(_)
            | RouteError::NotRead(_)
            | RouteError::SlowDown(_)
            | RouteError::Unknown(_)
            | RouteError::Aborted => return Self::Failed(of_route(error)),
        })
    }
}
