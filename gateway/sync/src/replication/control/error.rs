//! The errors of the operations. Their texts are for operators; bucket owners get the S3 errors, which say less.

use holdfast_cluster::router::RouteError;
use holdfast_gateway_protocol::error::{of_route, slow_down};
use holdfast_gateway_store::StoreError;
use holdfast_wire::id::{BucketName, ObjectKey, VersionId};
use holdfast_wire::replication::{Era, ReplicationRefusal, SiteRole};
use holdfast_wire::request::RootRefusal;
use s3s::{S3Error, S3ErrorCode, s3_error};

use super::switch::SwitchError;
use super::{PromotionFacts, SwitchBlocker, UnsuitableBucket};
use crate::replication::ReplicationError;

/// The reason why replication was not started, stopped, verified or switched.
#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    /// A request to this cluster has failed.
    #[error(transparent)]
    Route(RouteError),
    /// The state of the bucket does not allow it.
    #[error(transparent)]
    Refused(#[from] ReplicationRefusal),
    #[error("invalid replication configuration: {}", .0.message().unwrap_or(.0.code().as_str()))]
    Rules(Box<S3Error>),
    #[error("the destination is a standby, which gets everything: the rules must not filter or disable anything")]
    FilteredStandby,
    /// The text can name a remote and its endpoint, and quote its response.
    #[error("the request to the other side failed: {0}")]
    OtherSide(Box<ReplicationError>),
    #[error("the bucket replicates to an ordinary S3 bucket, with which it cannot switch roles")]
    NotPaired,
    #[error("the bucket at the other site is not paired: replication was stopped there, or the bucket was recreated")]
    PartnerUnpaired,
    #[error("the bucket at the other site is paired with a bucket that is named {0:?}")]
    PartnerOfOther(String),
    #[error(
        "the other site is in era {theirs}, and this one has already seen era {ours}: when both are fenced, run \
         `holdfast replicate promote --force` at the site that is to take writes"
    )]
    PartnerBehind { ours: Era, theirs: Era },
    #[error("the bucket was not demoted and takes writes: {0}")]
    NotDemoted(#[from] SwitchBlocker),
    /// A demotion has failed, and so has the attempt to cancel it.
    #[error("{cause}; writes may stay paused for up to 30 seconds, because cancelling failed too: {cancel}")]
    NotCancelled { cause: Box<ControlError>, cancel: Box<ControlError> },
    #[error("the bucket was not promoted, because {}", .0.obstacle())]
    NeedsForce(Box<PromotionFacts>),
    /// The other site may be intact, so forcing the promotion is not the remedy.
    #[error(
        "the bucket was not promoted, because this site cannot call the other: {0}. Correct the remote or its \
         permissions, and repeat the command. If the other site was demoted, `holdfast replicate promote` there lets \
         it take writes again meanwhile"
    )]
    CannotCall(Box<ReplicationError>),
    #[error(
        "the bucket was not promoted, because the other site is still being demoted: repeat the command afterwards"
    )]
    StillDemoting,
    #[error(
        "--accept would drop versions that have a legal hold or an active retention: {count}, the first of which is \
         version {version} of {:?}. Use --keep-in, which keeps them with their locks", key.as_str()
    )]
    Locked { count: u64, key: ObjectKey, version: VersionId },
    #[error("versions cannot be kept in bucket {name}: {why}")]
    Unsuitable { name: BucketName, why: UnsuitableBucket },
    #[error("failed to keep version {version} of {:?}, so the bucket stays fenced: {cause}", key.as_str())]
    NotKept { key: ObjectKey, version: VersionId, cause: Box<StoreError> },
    #[error(
        "the standby may have versions that this bucket lacks, which starting would remove: an operator runs `holdfast \
         replicate start`, which names them"
    )]
    StandbyMayLose,
    #[error("the operation was interrupted: run it again")]
    Interrupted,
}

impl ControlError {
    pub(super) fn rules(error: S3Error) -> Self {
        Self::Rules(Box::new(error))
    }
}

impl SwitchError for ControlError {
    fn is_refusal(&self) -> bool {
        matches!(self, Self::Refused(_))
    }

    fn wrong_role(role: SiteRole) -> Self {
        ReplicationRefusal::Role(role).into()
    }

    fn blocked(blocker: SwitchBlocker) -> Self {
        Self::NotDemoted(blocker)
    }

    fn not_demoted(self) -> Self {
        match self {
            Self::NotDemoted(_) => self,
            cause => Self::NotDemoted(SwitchBlocker::Failed(cause.to_string())),
        }
    }

    fn not_cancelled(self, cancel: Self) -> Self {
        Self::NotCancelled { cause: Box::new(self), cancel: Box::new(cancel) }
    }

    fn interrupted() -> Self {
        Self::Interrupted
    }
}

impl From<RouteError> for ControlError {
    fn from(error: RouteError) -> Self {
        match error {
            RouteError::Root(RootRefusal::Replication(refusal)) => Self::Refused(refusal),
            error => Self::Route(error),
        }
    }
}

impl From<ReplicationError> for ControlError {
    fn from(error: ReplicationError) -> Self {
        match error {
            ReplicationError::Store(StoreError::Route(error)) => error.into(),
            ReplicationError::Refused(refusal) => Self::Refused(refusal),
            error => Self::OtherSide(Box::new(error)),
        }
    }
}

impl From<ControlError> for S3Error {
    fn from(error: ControlError) -> Self {
        match error {
            ControlError::Route(error) => of_route(error),
            ControlError::Refused(refusal) => of_route(RouteError::Root(RootRefusal::Replication(refusal))),
            ControlError::Rules(error) => *error,
            ControlError::FilteredStandby | ControlError::StandbyMayLose => {
                Self::with_message(S3ErrorCode::InvalidRequest, error.to_string())
            }
            ControlError::OtherSide(cause) => match *cause {
                // The text is a constant, so it reveals nothing about the remote.
                ReplicationError::Unsendable(why) => Self::with_message(S3ErrorCode::InvalidRequest, why),
                cause => {
                    tracing::warn!(%cause, "failed to validate a replication destination; refused the configuration");
                    s3_error!(
                        InvalidRequest,
                        "The destination bucket does not exist, cannot be reached, or does not accept replicas. An \
                         operator finds the reason in the gateway's log."
                    )
                }
            },
            ControlError::Interrupted => slow_down(),
            ControlError::NotPaired
            | ControlError::PartnerUnpaired
            | ControlError::PartnerOfOther(_)
            | ControlError::PartnerBehind { .. }
            | ControlError::NotDemoted(_)
            | ControlError::NotCancelled { .. }
            | ControlError::NeedsForce(_)
            | ControlError::CannotCall(_)
            | ControlError::StillDemoting
            | ControlError::Locked { .. }
            | ControlError::Unsuitable { .. }
            | ControlError::NotKept { .. } => s3_error!(InvalidRequest, "Only an operator can switch a bucket's role."),
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_store::RemoteError;
    use http::StatusCode;

    use super::*;

    #[test]
    fn only_operators_learn_why_a_destination_failed() {
        let error = ControlError::from(ReplicationError::from(RemoteError::Unreachable("west.example".to_owned())));
        assert!(error.to_string().contains("west.example"), "{error}");
        let shown = S3Error::from(error);
        assert_eq!(shown.status_code(), Some(StatusCode::BAD_REQUEST));
        assert!(!format!("{shown:?}").contains("west.example"), "{shown:?}");
    }
}
