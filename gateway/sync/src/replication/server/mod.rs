//! Serves `POST /BUCKET?replica`: the requests of the bucket at the other site.
//!
//! ```text
//! signature ─▶ the named key and its policies ─▶ read the head ─▶ validate ─▶ the calling bucket ─▶ root or shard
//! ```
//!
//! No byte of the body is read for any other key. A cached record of the bucket may admit a write, because the shard
//! checks it again, but nothing is refused or reported on the strength of one.

mod caller;
mod error;
mod keys;
mod timeline;
mod write;

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt};
use holdfast_cluster::router::RouteError;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::BucketName;
use holdfast_wire::replication::{
    AnnouncementStamp, Era, ReplicationChange, ReplicationRefusal, SiteAnnouncement, SiteId, SiteReport,
};
use http::{HeaderMap, HeaderValue, Response, header};
use s3s::{Body, S3Error, S3Result, s3_error};

use self::caller::PairedSite;
use self::error::PartnerCallError;
use super::Replicator;
use super::protocol::frame::{self, HEAD_DIGEST, IncomingData, PartnerFrameError};
use super::protocol::{PartnerCall, PartnerRefusal, PartnerRequest, PartnerResponse, validate};

/// The maximum number of records in one response.
const RECORDS_MAX: u32 = 2000;

/// The caller of a request whose signature has been verified, and what its policies allow.
#[async_trait::async_trait]
pub trait PartnerCaller: Sync {
    /// The access key that signed the request; `None` for the temporary key of a session.
    fn permanent_key(&self) -> Option<&str>;

    /// Whether the caller has `s3:ReplicateObject` on this object.
    async fn may_replicate(&self, bucket: &str, key: &str) -> bool;

    /// An example of a key on which the caller is denied `s3:ReplicateObject`, if there is one.
    async fn denied_key(&self, bucket: &Bucket) -> S3Result<Option<String>>;
}

/// Runs a request. `denial` is the error for a caller who may not replicate the bucket's objects as a whole.
pub async fn respond(
    replicator: &Replicator,
    (caller, denial): (&dyn PartnerCaller, Option<S3Error>),
    bucket: &str,
    headers: &HeaderMap,
    body: Body,
) -> S3Result<Response<Body>> {
    let name = bucket.parse().map_err(|_| s3_error!(InvalidBucketName))?;
    let server = PartnerServer { replicator, caller, headers, name, authorized: denial.is_none() };
    let response = match (server.serve(body).await, denial) {
        (Err(PartnerCallError::Refused(PartnerRefusal::NotPaired)), Some(denial)) => return Err(denial),
        (served, _) => served.or_else(PartnerCallError::into_response)?,
    };
    let mut response = Response::new(Body::from(frame::encode_response(&response)));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    Ok(response)
}

/// The site key needs no permission on the buckets of its site, or a replicated policy could stop their replication.
fn is_of_site(bucket: &Bucket) -> bool {
    bucket.configuration.relations.site.is_some()
}

/// One request of a caller that has signed it.
struct PartnerServer<'a> {
    replicator: &'a Replicator,
    caller: &'a dyn PartnerCaller,
    headers: &'a HeaderMap,
    name: BucketName,
    /// Whether the policies allow the caller `s3:ReplicateObject`.
    authorized: bool,
}

impl PartnerServer<'_> {
    async fn serve(&self, body: Body) -> Result<PartnerResponse, PartnerCallError> {
        let router = self.replicator.router();
        let mut bucket = router.bucket(&self.name).await?;
        if self.site(&bucket).is_err() {
            bucket = router.bucket_now(&self.name).await?;
            self.site(&bucket)?;
        }
        let digest = self.headers.get(HEAD_DIGEST).map_or(&[][..], HeaderValue::as_bytes);
        let body = body.map_err(|_| PartnerFrameError::Length).boxed();
        let (request, data) = IncomingData::open(body, digest).await?;
        let (bucket, from) = match self.admit(bucket, &request, data.left()).await {
            Ok(admitted) => admitted,
            Err(error) => {
                // A sender that is cut off in the middle of its data would see a broken connection, not the reason.
                data.finish().await?;
                return match (error, request.call) {
                    (PartnerCallError::Refused(PartnerRefusal::Site(_)), PartnerCall::Announce(_)) => {
                        self.report(&*router.bucket(&self.name).await?).await
                    }
                    (error, _) => Err(error),
                };
            }
        };
        match request.call {
            PartnerCall::Apply(step) => self.apply_witnessed(&bucket, from, *step, data).await,
            PartnerCall::ApplyIfProven(step, change) => {
                let proven = self.replicator.is_step_proven(&bucket, &step, &change).await;
                if proven.as_ref().is_ok_and(|proven| *proven) {
                    return Box::pin(self.apply_witnessed(&bucket, from, *step, data)).await;
                }
                data.finish().await?;
                Err(proven.map_or_else(PartnerCallError::from, |_| PartnerRefusal::Unproven.into()))
            }
            PartnerCall::StagePart(staged, number) => {
                self.replicator.stage_part(&bucket, from, &staged, number, data).await
            }
            call => {
                data.finish().await?;
                self.run(&bucket, from, call).await
            }
        }
    }

    /// Fails unless the bucket is paired and accepts the caller's key.
    fn site(&self, bucket: &Bucket) -> Result<PairedSite, PartnerCallError> {
        let site = PairedSite::of(self.replicator.site_id(bucket)?, bucket).ok_or(PartnerRefusal::NotPaired)?;
        if (self.authorized || is_of_site(bucket)) && site.names(self.caller.permanent_key()) {
            Ok(site)
        } else {
            Err(PartnerRefusal::Denied.into())
        }
    }

    /// Returns the record of the bucket that admits the request, and the caller's ID.
    async fn admit(
        &self,
        cached: Arc<Bucket>,
        request: &PartnerRequest,
        data_len: u64,
    ) -> Result<(Arc<Bucket>, SiteId), PartnerCallError> {
        validate::request(request, data_len)
            .map_err(|rule| PartnerRefusal::Other(format!("the request is invalid: {rule}")))?;
        if let Some(key) = request.call.key() {
            // A policy may deny a prefix although it allows the bucket's objects as a whole.
            if !is_of_site(&cached) && !self.caller.may_replicate(self.name.as_str(), key.as_str()).await {
                return Err(PartnerRefusal::Denied.into());
            }
            if is_of_site(&cached)
                && matches!(request.call, PartnerCall::Apply(_) | PartnerCall::ApplyIfProven(..))
                && let Some(refusal) = Box::pin(self.replicator.missing_settings(self.headers)).await?
            {
                return Err(refusal.into());
            }
            if let Ok(from) = self.site(&cached)?.admit(request) {
                return Ok((cached, from));
            }
        }
        let bucket = self.replicator.router().bucket_now(&self.name).await?;
        let from = self.site(&bucket)?.admit(request)?;
        Ok((bucket, from))
    }

    /// Runs a call that has no data.
    async fn run(&self, bucket: &Bucket, from: SiteId, call: PartnerCall) -> Result<PartnerResponse, PartnerCallError> {
        let (replicator, router) = (self.replicator, self.replicator.router());
        match call {
            PartnerCall::Probe => self.report(bucket).await,
            PartnerCall::Announce(announcement) => self.hear(bucket, SiteAnnouncement { from, ..*announcement }).await,
            PartnerCall::Grant(era) => {
                router.change_replication(bucket.id, ReplicationChange::Grant { to: from, era }).await?;
                Ok(PartnerResponse::Done)
            }
            PartnerCall::Records { after, limit, .. } => {
                Ok(PartnerResponse::Records(router.records(bucket, after, limit.min(RECORDS_MAX)).await?))
            }
            PartnerCall::DatedRecords { after, limit } => {
                Ok(PartnerResponse::DatedRecords(router.dated_records(bucket, after, limit.min(RECORDS_MAX)).await?))
            }
            PartnerCall::Checksum(range) => {
                Ok(PartnerResponse::Checksum(replicator.range_checksum(bucket, &range).await?))
            }
            PartnerCall::BeginStaging(staged) => replicator.begin_staging(bucket, from, &staged).await,
            PartnerCall::AbortStaging(staged) => replicator.abort_staging(bucket, from, &staged).await,
            PartnerCall::Profile => match replicator.profile(bucket).await {
                Ok(profile) => Ok(PartnerResponse::Profile(profile)),
                Err(error) => Err(PartnerRefusal::Other(error.to_string()).into()),
            },
            PartnerCall::Rehearse => {
                let rehearsed = Box::pin(replicator.rehearse_promotion(bucket)).await;
                rehearsed.map_err(|error| PartnerRefusal::Other(error.to_string()))?;
                Ok(PartnerResponse::Done)
            }
            // A refusal names the cause. A 503 would open the primary's circuit breaker, and so delay replication.
            PartnerCall::ReadSample(range) => match Box::pin(replicator.read_sample(bucket, &range, true)).await {
                Ok(fingerprint) => Ok(PartnerResponse::Sample(fingerprint)),
                Err(error) => Err(PartnerRefusal::Other(error.to_string()).into()),
            },
            PartnerCall::TryKeys { point, after } => match Box::pin(replicator.try_keys(bucket, point, after)).await {
                Ok(trials) => Ok(PartnerResponse::Keys(trials)),
                Err(error) => Err(PartnerRefusal::Other(error.to_string()).into()),
            },
            PartnerCall::CheckAccess => Box::pin(self.check_access(bucket)).await,
            PartnerCall::Recall => {
                let (heard_ms, heard_revision) = replicator.last_heard(bucket).await?;
                let witnessed = self.witnessed(bucket).await?;
                Ok(PartnerResponse::Recalled {
                    report: self.site_report(bucket).await?,
                    heard_ms,
                    heard_revision,
                    witnessed,
                })
            }
            PartnerCall::FindLost(positions) => Ok(self.find_lost(&positions).await),
            PartnerCall::ForgetPositions => self.forget_positions(bucket).await,
            PartnerCall::Halt(seen) => {
                replicator.halt(bucket, &self.site(bucket)?.link, (from, seen)).await?;
                Ok(PartnerResponse::Done)
            }
            PartnerCall::Apply(_) | PartnerCall::ApplyIfProven(..) | PartnerCall::StagePart(..) => {
                unreachable!("calls with data are run with it")
            }
        }
    }

    /// Checks what only a version would otherwise reveal: a policy that denies some keys, and a missing master key.
    async fn check_access(&self, bucket: &Bucket) -> Result<PartnerResponse, PartnerCallError> {
        let denied = if is_of_site(bucket) { Ok(None) } else { self.caller.denied_key(bucket).await };
        let fault = match denied.map_err(PartnerCallError::Failed)? {
            Some(key) => format!("a policy denies the remote's access key s3:ReplicateObject on keys such as {key:?}"),
            None => match self.replicator.try_default_encryption(bucket).await {
                Ok(_) => return Ok(PartnerResponse::Done),
                Err(error) => error.to_string(),
            },
        };
        Err(PartnerRefusal::Other(fault).into())
    }

    /// A refused announcement gets a report too, from which a superseded primary learns of the later era.
    async fn hear(
        &self,
        bucket: &Bucket,
        mut announcement: SiteAnnouncement,
    ) -> Result<PartnerResponse, PartnerCallError> {
        let router = self.replicator.router();
        // An older release announces no time, and must not be ignored because another gateway of its site has.
        holdfast_wire::needed_for_protocol!(5);
        if AnnouncementStamp(announcement.revision).time_ms().is_none() && announcement.era == Era::of(bucket) {
            let heard = AnnouncementStamp(self.replicator.progress_now(bucket).await?.heard_revision);
            if let Some(time_ms) = heard.time_ms() {
                announcement.revision = AnnouncementStamp::new(announcement.revision, time_ms).0;
            }
        }
        let heard = router.change_replication(bucket.id, ReplicationChange::Hear(Box::new(announcement))).await;
        match heard.map_err(PartnerCallError::from) {
            Ok(bucket) => self.report(&bucket).await,
            // The report would not show that a standby has failed to take the settings.
            Err(error @ PartnerCallError::Refused(PartnerRefusal::Site(ReplicationRefusal::TooEarly(_)))) => Err(error),
            Err(PartnerCallError::Refused(PartnerRefusal::Site(_))) => {
                self.report(&*router.bucket_now(&self.name).await?).await
            }
            Err(error) => Err(error),
        }
    }

    async fn report(&self, bucket: &Bucket) -> Result<PartnerResponse, PartnerCallError> {
        self.site_report(bucket).await.map(PartnerResponse::Report)
    }

    async fn site_report(&self, bucket: &Bucket) -> Result<SiteReport, PartnerCallError> {
        let site = self.site(bucket)?;
        let calls_with = self.access_key_of(&site.link.other.remote).await?;
        Ok(SiteReport::of(site.id.cluster, bucket, calls_with).ok_or(PartnerRefusal::NotPaired)?)
    }

    /// The access key of a remote; empty if there is no such remote.
    async fn access_key_of(&self, remote: &str) -> Result<String, RouteError> {
        let remotes = self.replicator.router().remotes(0).await?;
        Ok(remotes.and_then(|mut all| all.stores.remove(remote)).map(|remote| remote.access_key).unwrap_or_default())
    }
}
