//! Replicates changes to a standby or a store, and decides whom a failure concerns.

use futures::future::BoxFuture;
use holdfast_cluster::router::{RouteError, Router};
use holdfast_gateway_protocol::body::IntakeError;
use holdfast_gateway_store::{RemoteError, RemoteRequestError, SOURCE_MARK, StoreError};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::feed::Change;
use holdfast_wire::id::ClusterId;
use holdfast_wire::replication::{PassCause, ReplicaRefusal, ReplicationChange, ReplicationLink, SiteRole};
use s3s::S3ErrorCode;

use super::{Outlet, OutletLimits};
use crate::feed::delivery::outcome::{SendError, SendFault, SendReceipt, SendResult};
use crate::feed::delivery::policy::SendPolicy;
use crate::feed::delivery::window::Load;
use crate::feed::targets::TargetLimits;
use crate::replication::rules::ReplicationRules;
use crate::replication::{PartnerRefusal, ReplicationError, Replicator};

/// The most small objects that a gateway sends to one remote at a time. With three round trips of 50 ms for each, that
/// is about 1,500 a second, in at most 32 MiB.
const IN_FLIGHT_MAX: u64 = 256;

/// The S3 errors with which a store rejects an object for what it is.
const OBJECT_CODES: [&str; 7] = [
    "EntityTooLarge",
    "InvalidObjectName",
    "InvalidTag",
    "KeyTooLongError",
    "MetadataTooLarge",
    "XMinioInvalidObjectName",
    "XMinioObjectExistsAsDirectory",
];

pub struct ReplicationOutlet<'a> {
    pub router: &'a Router,
    pub replicator: &'a Replicator,
    /// The number of requests that the gateway allows to one remote.
    pub requests_max: u64,
}

/// Where a bucket sends which changes.
pub struct ReplicationRoute {
    link: ReplicationLink,
    /// `None` for a standby, which gets everything.
    rules: Option<ReplicationRules>,
}

/// The end of a pass changes nothing for a sender, and must not make it repeat the transfers that are running.
impl PartialEq for ReplicationRoute {
    fn eq(&self, other: &Self) -> bool {
        self.rules == other.rules && self.link == ReplicationLink { complete: self.link.complete, ..other.link.clone() }
    }
}

impl ReplicationRoute {
    fn of(bucket: &Bucket) -> Result<Self, String> {
        let link = ReplicationLink::of(bucket).ok_or("the bucket is not replicated")?;
        let halt = |reason: &str| Err(format!("nothing is sent: {reason}"));
        match link.role {
            SiteRole::Primary | SiteRole::Demoting => Ok(Self { link, rules: None }),
            SiteRole::Source => match ReplicationRules::of(bucket) {
                Ok(rules @ Some(_)) => Ok(Self { link, rules }),
                Ok(None) | Err(_) => halt("the replication rules cannot be read; set them again"),
            },
            SiteRole::Suspended => halt("replication is suspended; `holdfast replicate start` resumes it"),
            SiteRole::Fenced => halt("the bucket is fenced; run `holdfast replicate demote` or `promote`"),
            SiteRole::Standby => halt("the bucket is a standby"),
        }
    }
}

impl Outlet for ReplicationOutlet<'_> {
    type Rules = ReplicationRoute;

    const POLICY: SendPolicy = SendPolicy::Replication;

    fn rules(&self, bucket: &Bucket) -> Result<ReplicationRoute, String> {
        ReplicationRoute::of(bucket)
    }

    fn wants(&self, route: &ReplicationRoute, change: &Change) -> bool {
        route.rules.as_ref().is_none_or(|rules| rules.may_take(change))
    }

    fn limits<'a>(&'a self, route: Option<&'a ReplicationRoute>) -> BoxFuture<'a, Option<OutletLimits>> {
        Box::pin(async move {
            // The other half is left to larger transfers, the pass and the clients of remote buckets.
            let in_flight = (self.requests_max / 2).clamp(1, IN_FLIGHT_MAX) as usize;
            Some(OutletLimits {
                remote: route?.link.other.remote.clone(),
                limits: TargetLimits { in_flight, batch: 1 },
            })
        })
    }

    fn send<'a>(
        &'a self,
        load: &'a Load,
        bucket: &'a Bucket,
        _: ClusterId,
        route: &'a ReplicationRoute,
    ) -> BoxFuture<'a, SendResult> {
        Box::pin(async move {
            if matches!(load, Load::Gap(_)) {
                let request = ReplicationChange::RequestPass { cause: PassCause::Gap, bytes_ppm: 0 };
                self.router.change_replication(bucket.id, request).await.map_err(ReplicationError::from)?;
            }
            let mut receipt = SendReceipt::Unneeded;
            for change in load.changes() {
                let has_responded = match &route.rules {
                    None => self.replicator.send_to_standby(bucket, &route.link, change).await.map(|_| true)?,
                    Some(rules) => self.replicator.send_to_store(bucket, &route.link, rules, change).await?.is_some(),
                };
                if has_responded {
                    receipt = SendReceipt::Confirmed;
                }
            }
            Ok(receipt)
        })
    }

    fn store_receipts(&self) -> BoxFuture<'_, Result<(), RouteError>> {
        Box::pin(self.replicator.store_positions())
    }
}

impl From<ReplicationError> for SendError {
    fn from(error: ReplicationError) -> Self {
        let fault = match &error {
            ReplicationError::Unsendable(_) => SendFault::Change,
            ReplicationError::Refused(_)
            | ReplicationError::PartnerAhead
            | ReplicationError::AwaitsSettings
            | ReplicationError::Held => SendFault::Outage,
            ReplicationError::Partner(refusal) => partner_fault(refusal),
            ReplicationError::Store(error) => store_fault(error),
        };
        let mut message = error.to_string();
        if let ReplicationError::Store(StoreError::Remote(rejection)) = &error {
            message.extend(rejection.remote_message().map(|text| format!(": {text}")));
            if rejection.has_code(&S3ErrorCode::MetadataTooLarge) {
                message += &format!(" (the copy's metadata includes x-amz-meta-{SOURCE_MARK})");
            }
        }
        Self::new(fault, message)
    }
}

fn partner_fault(refusal: &PartnerRefusal) -> SendFault {
    use ReplicaRefusal::{EraOver, NeedsContent, NeedsKey, NotSending, NotStandby, Stale, Unannounced, WrongSize};
    match refusal {
        PartnerRefusal::Locked | PartnerRefusal::Replica(WrongSize) => SendFault::Change,
        PartnerRefusal::Replica(NotStandby | NotSending | Unannounced | EraOver) => SendFault::Outage,
        PartnerRefusal::NotPaired | PartnerRefusal::Site(_) => SendFault::Outage,
        PartnerRefusal::Replica(Stale | NeedsContent | NeedsKey) | PartnerRefusal::NotStaged => SendFault::Rejected,
        PartnerRefusal::Denied | PartnerRefusal::Other(_) | PartnerRefusal::Unproven => SendFault::Rejected,
    }
}

fn store_fault(error: &StoreError) -> SendFault {
    match error {
        StoreError::Corrupt | StoreError::Body(IntakeError::Mismatch(_) | IntakeError::TooLarge) => SendFault::Change,
        StoreError::Remote(RemoteRequestError::Rejected(error)) if OBJECT_CODES.contains(&error.code().as_str()) => {
            SendFault::Change
        }
        // A policy or a quota can refuse some keys or all of them.
        StoreError::Remote(RemoteRequestError::Rejected(_)) => SendFault::Rejected,
        StoreError::Remote(RemoteRequestError::Failed(RemoteError::Timeout)) => SendFault::Unanswered,
        // The last two were not even sent.
        StoreError::Remote(RemoteRequestError::Failed(
            RemoteError::SlowDown(_) | RemoteError::BreakerOpen | RemoteError::Busy,
        )) => SendFault::Overload,
        StoreError::Remote(RemoteRequestError::Failed(_)) | StoreError::Sdk { .. } | StoreError::Cancelled => {
            SendFault::Outage
        }
        StoreError::Route(RouteError::NotRead(_) | RouteError::Absent(_)) => SendFault::Rejected,
        StoreError::Route(_) => SendFault::Outage,
        StoreError::Local(_) | StoreError::Body(_) | StoreError::Replaced => SendFault::Rejected,
    }
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_protocol::fixtures::bucket;
    use holdfast_wire::remote::RemoteBucket;
    use http::StatusCode;
    use s3s::S3Error;

    use super::*;

    fn route(role: SiteRole, change: impl FnOnce(&mut ReplicationLink)) -> Result<ReplicationRoute, String> {
        let other = RemoteBucket { remote: "west".to_owned(), bucket: "photos".to_owned() };
        let (mut bucket, mut link) = (bucket(), ReplicationLink::new(role, other, 0));
        change(&mut link);
        link.store_in(&mut bucket);
        ReplicationRoute::of(&bucket)
    }

    #[test]
    fn a_bucket_that_may_not_send_says_why() {
        let reasons = [(SiteRole::Suspended, "suspended"), (SiteRole::Fenced, "fenced"), (SiteRole::Source, "rules")];
        for (role, word) in reasons {
            assert!(route(role, |_| {}).is_err_and(|reason| reason.contains(word)), "{role}");
        }
        assert!(route(SiteRole::Demoting, |_| {}).is_ok());
    }

    #[test]
    fn a_new_round_or_role_rewinds_but_the_end_of_a_pass_does_not() {
        let primary = route(SiteRole::Primary, |_| {});
        assert!(primary == route(SiteRole::Primary, |link| link.complete = true));
        assert!(primary != route(SiteRole::Primary, |link| link.round = 7));
        assert!(primary != route(SiteRole::Demoting, |_| {}));
    }

    #[test]
    fn a_failure_has_the_message_of_the_store() {
        let mut error = S3Error::new(S3ErrorCode::InvalidRequest);
        error.set_source(Box::new(holdfast_gateway_store::RemoteMessage("Bucket is missing\nObjectLock".to_owned())));
        let error = SendError::from(ReplicationError::from(RemoteRequestError::Rejected(Box::new(error))));
        assert_eq!(error.message, "the remote responded with InvalidRequest: Bucket is missing ObjectLock");
    }

    #[test]
    fn only_an_objects_own_problem_is_blamed_on_its_change() {
        let rejected = |code| ReplicationError::from(RemoteRequestError::Rejected(Box::new(S3Error::new(code))));
        for (error, fault) in [
            (ReplicationError::Unsendable("SSE-C"), SendFault::Change),
            (PartnerRefusal::Locked.into(), SendFault::Change),
            (rejected(S3ErrorCode::KeyTooLongError), SendFault::Change),
            (rejected(S3ErrorCode::AccessDenied), SendFault::Rejected),
            (PartnerRefusal::Replica(ReplicaRefusal::Unannounced).into(), SendFault::Outage),
            (RemoteError::Status(StatusCode::INSUFFICIENT_STORAGE).into(), SendFault::Outage),
            (RemoteError::SlowDown(StatusCode::SERVICE_UNAVAILABLE).into(), SendFault::Overload),
            (RemoteError::BreakerOpen.into(), SendFault::Overload),
            (ReplicationError::AwaitsSettings, SendFault::Outage),
        ] {
            let error = SendError::from(error);
            assert_eq!(error.fault, fault, "{error}");
        }
    }
}
