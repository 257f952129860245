//! The errors of a pair of sites. Their texts are for operators.

use holdfast_cluster::router::RouteError;
use holdfast_gateway_store::{RemoteError, RemoteRequestError};
use holdfast_wire::id::{BucketName, ClusterId};
use holdfast_wire::replication::{Era, SiteRole};
use holdfast_wire::request::RootRefusal;
use holdfast_wire::site::{SitePeer, SiteRefusal};

use super::SitePromotionFacts;
use crate::replication::control::switch::SwitchError;
use crate::replication::control::{ControlError, SwitchBlocker, is_remote_misconfigured};

/// The reason why sites were not paired, synchronized or switched.
#[derive(Debug, thiserror::Error)]
pub enum SiteError {
    /// A request to this cluster has failed.
    #[error(transparent)]
    Route(RouteError),
    #[error("this cluster is not paired with another site")]
    NotPaired,
    /// The state of this site does not allow it.
    #[error(transparent)]
    Refused(SiteRefusal),
    #[error(
        "this site has run `holdfast site accept`, and waits for its primary; to make it the primary instead, run \
         `holdfast site stop` here first"
    )]
    HasAccepted,
    #[error("the request to the other site failed: {0}")]
    OtherSide(Box<RemoteRequestError>),
    #[error(
        "the other site does not accept this site's key; run `holdfast site accept` there with the same key and secret"
    )]
    NotAccepted,
    #[error(
        "the remote does not lead to a Holdfast cluster that supports pairs of sites; check its endpoint and release"
    )]
    Unsupported,
    /// The other site has understood the request and rejected it. The text is its own.
    #[error("the other site refused, and says: {0}")]
    Partner(String),
    /// The other site could not decode the request, which was damaged or is too new for it. The text is its own.
    #[error("the other site refused, and says: {0}")]
    Unreadable(String),
    #[error("secret keys are sent only over https or to a loopback address, so remote {0:?} needs an https endpoint")]
    NotConfidential(String),
    #[error("the settings take {len} bytes, and at most {max} can be sent; exclude buckets or make identities local")]
    TooLarge { len: usize, max: usize },
    #[error("the other site does not follow this one: {0}")]
    NotFollowing(&'static str),
    #[error(
        "the other site's role is {0}, not primary; run `holdfast site promote` at the site that is to take writes"
    )]
    NotPrimary(SiteRole),
    #[error(
        "the other site is in era {theirs}, and this one has already seen era {ours}: when both are fenced, run \
         `holdfast site promote --force` at the site that is to take writes"
    )]
    PartnerBehind { ours: Era, theirs: Era },
    #[error("the sites have conflicts: {}", summary(.0))]
    Conflicts(Vec<String>),
    #[error("the site was not demoted and takes writes: {}", summary(.0))]
    NotDemoted(Vec<String>),
    /// A demotion has failed, and so has the attempt to cancel it.
    #[error("{cause}; writes may stay paused for up to 30 seconds, because cancelling failed too: {cancel}")]
    NotCancelled { cause: Box<SiteError>, cancel: Box<SiteError> },
    #[error("the site was not promoted, because {}", .0.obstacle())]
    NeedsForce(Box<SitePromotionFacts>),
    /// The other site may be intact, so forcing the promotion is not the remedy.
    #[error(
        "the site was not promoted, because it cannot call the other: {0}. Correct that, and repeat the command. If \
         the other site was demoted, `holdfast site promote` there lets it take writes again meanwhile"
    )]
    CannotCall(Box<SiteError>),
    #[error("the site was not promoted, because the other site is still being demoted: repeat the command afterwards")]
    StillDemoting,
    #[error("bucket {name}: {cause}")]
    Bucket { name: BucketName, cause: Box<ControlError> },
    #[error(
        "the versions of bucket {bucket} cannot be kept in {name:?}, which is not a valid name; choose a shorter prefix"
    )]
    KeepName { bucket: BucketName, name: String },
    #[error("only a primary can check a failover, and {}", where_to_check(*.role, .partner))]
    NotChecked { role: SiteRole, partner: String },
    #[error("the operation was interrupted: run it again")]
    Interrupted,
}

fn where_to_check(role: SiteRole, partner: &str) -> String {
    match role {
        SiteRole::Standby => format!(
            "this site is the standby: run the command at {partner}. If that site is down, `holdfast site status` here \
             shows how old the objects and settings are"
        ),
        role => format!("this site is {role}: see `holdfast site status`"),
    }
}

/// The number of reasons that one message lists.
const LISTED_MAX: usize = 10;

/// Joins the first reasons, and counts the others.
pub(super) fn summary(reasons: &[String]) -> String {
    let listed = reasons[..reasons.len().min(LISTED_MAX)].join("; ");
    match reasons.len().saturating_sub(LISTED_MAX) {
        0 => listed,
        more => format!("{listed}; and {more} more"),
    }
}

impl SiteError {
    /// Says what to do about a site that does not take the snapshots of the cluster `own`.
    pub(super) fn not_following(own: ClusterId, report: &SitePeer) -> Self {
        Self::NotFollowing(match report.role {
            _ if report.cluster == own => "the remote leads to this cluster itself",
            SiteRole::Fenced => "it is fenced; run `holdfast site demote` there",
            SiteRole::Standby => "it is the standby of another cluster; run `holdfast site demote` there",
            _ => "it takes writes too; run `holdfast site demote` at the site that is to become the standby",
        })
    }

    pub(super) fn unexpected_response() -> Self {
        RemoteError::invalid_response("the other site has sent the wrong kind of response").into()
    }

    /// Whether a call has failed because of a remote or its key, and not because the other site is down.
    pub(super) fn is_misconfiguration(&self) -> bool {
        match self {
            Self::NotAccepted => true,
            Self::OtherSide(error) => is_remote_misconfigured(error),
            _ => false,
        }
    }
}

impl SwitchError for SiteError {
    fn is_refusal(&self) -> bool {
        matches!(self, Self::Refused(_))
    }

    fn wrong_role(role: SiteRole) -> Self {
        SiteRefusal::Role(role).into()
    }

    fn blocked(blocker: SwitchBlocker) -> Self {
        Self::NotDemoted(vec![blocker.to_string()])
    }

    fn not_demoted(self) -> Self {
        match self {
            Self::NotDemoted(_) => self,
            cause => Self::NotDemoted(vec![cause.to_string()]),
        }
    }

    fn not_cancelled(self, cancel: Self) -> Self {
        Self::NotCancelled { cause: Box::new(self), cancel: Box::new(cancel) }
    }

    fn interrupted() -> Self {
        Self::Interrupted
    }
}

impl From<SiteRefusal> for SiteError {
    fn from(refusal: SiteRefusal) -> Self {
        if refusal == SiteRefusal::NotPaired { Self::NotPaired } else { Self::Refused(refusal) }
    }
}

impl From<RouteError> for SiteError {
    fn from(error: RouteError) -> Self {
        match error {
            RouteError::Root(RootRefusal::Site(refusal)) => refusal.into(),
            error => Self::Route(error),
        }
    }
}

impl From<RemoteRequestError> for SiteError {
    fn from(error: RemoteRequestError) -> Self {
        Self::OtherSide(Box::new(error))
    }
}

impl From<RemoteError> for SiteError {
    fn from(error: RemoteError) -> Self {
        RemoteRequestError::from(error).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_list_of_reasons_is_cut_and_counted() {
        let reasons: Vec<String> = (1..=12).map(|number| number.to_string()).collect();
        assert_eq!(summary(&reasons[..2]), "1; 2");
        assert_eq!(summary(&reasons), "1; 2; 3; 4; 5; 6; 7; 8; 9; 10; and 2 more");
    }
}
