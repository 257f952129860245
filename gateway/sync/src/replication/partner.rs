//! The client for `POST /BUCKET?replica`, with which a bucket calls the bucket that it is paired with.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use holdfast_gateway_store::remote::request::OutgoingRequest;
use holdfast_gateway_store::remote::{LONG_RESPONSE_TIMEOUT, RESPONSE_TIMEOUT, RemoteStore, RequestPayload};
use holdfast_gateway_store::{ByteStream, RemoteError, RemoteRequestError};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::{ObjectKey, Seq};
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::replication::{
    AnnouncementStamp, DatedRecords, Era, PairScope, Pairing, RecordPage, ReplicationLink, ReplicationRefusal,
    SharedSettings, SiteAnnouncement, SiteId, SiteReport,
};
use holdfast_wire::seam::scheduler;
use holdfast_wire::site::SettingsVersion;
use http::{HeaderValue, Method};

use super::gate::history::StandbyMemory;
pub use super::protocol::PartnerRefusal;
use super::protocol::frame::{self, HEAD_DIGEST, OutgoingFrame, PartnerFrameError};
use super::protocol::{
    DENIED, NOT_PAIRED, PartnerCall, PartnerRequest, PartnerResponse, READS_POSITIONS, StepOrigin, UNREADABLE,
};
use super::settings::NEEDS_SETTINGS;
use super::{ReplicationError, Replicator, stored};

/// Data up to this many bytes is buffered. A streamed body waits for `100 Continue`, which costs a round trip.
const BUFFERED_MAX: u64 = 256 << 10;

/// A bucket at another site, as one bucket of this cluster calls it.
pub struct Partner {
    store: Arc<RemoteStore>,
    /// The name of the bucket there.
    bucket: String,
    from: SiteId,
    to: Option<SiteId>,
    era: Era,
    /// The settings that the other site must have before it applies a step.
    pub(super) needs: Option<SettingsVersion>,
    /// Where the view of the present steps was read.
    pub(super) origin: Option<StepOrigin>,
}

impl Replicator {
    pub(super) async fn partner(&self, bucket: &Bucket, at: &RemoteBucket) -> Result<Partner, ReplicationError> {
        Ok(Partner {
            store: self.stores.remote(&at.remote).await?,
            bucket: at.bucket.clone(),
            from: self.site_id(bucket)?,
            to: ReplicationLink::of(bucket).and_then(|link| link.partner),
            era: Era::of(bucket),
            needs: None,
            origin: None,
        })
    }

    /// Announces this primary, tells the root group what is new in the partner's report, and returns that report.
    /// `Ok` does not mean that the partner follows this primary.
    pub(super) async fn announce(
        &self,
        bucket: &Bucket,
        complete_ms: Option<u64>,
    ) -> Result<SiteReport, ReplicationError> {
        // An announcement replaces the standby's evidence of a later history.
        Box::pin(self.check_history(bucket, &primary_link(bucket)?)).await?;
        self.announce_checked(bucket, complete_ms).await
    }

    /// Like [`announce`](Self::announce), for a caller that has just compared the histories.
    pub(super) async fn announce_checked(
        &self,
        bucket: &Bucket,
        complete_ms: Option<u64>,
    ) -> Result<SiteReport, ReplicationError> {
        let link = primary_link(bucket)?;
        let progress = self.progress_now(bucket).await?;
        let limit_ms = progress.vouched_ms(&link).unwrap_or(u64::MAX);
        let complete_ms = complete_ms.map(|complete_ms| complete_ms.min(limit_ms));
        let partner = self.partner(bucket, &link.other).await?;
        let announcement = SiteAnnouncement {
            from: partner.from,
            name: bucket.name.to_string(),
            // No standby has this bucket's own ID.
            to: partner.to.unwrap_or(partner.from),
            era: partner.era,
            revision: AnnouncementStamp::new(bucket.revision, progress.heard_revision).0,
            settings: SharedSettings::of(bucket),
            complete_ms,
        };
        let PartnerResponse::Report(report) = partner.call(PartnerCall::Announce(Box::new(announcement))).await? else {
            return Err(unexpected_response());
        };
        if Some(report.id) != link.partner || report.era > partner.era || report.calls_with != link.key {
            match Box::pin(self.meet(bucket, report.clone())).await {
                Ok(()) => {}
                // The report tells the caller why: for example, the other bucket is paired with a third.
                Err(ReplicationError::Refused(refusal)) => {
                    tracing::debug!(bucket = %bucket.name, %refusal, "the report of the other site changed nothing");
                }
                Err(error) => return Err(error),
            }
        }
        Ok(report)
    }
}

fn primary_link(bucket: &Bucket) -> Result<ReplicationLink, ReplicationRefusal> {
    let link = ReplicationLink::of(bucket).ok_or(ReplicationRefusal::NotReplicated)?;
    if link.role.is_paired() && link.role.sends() { Ok(link) } else { Err(ReplicationRefusal::Role(link.role)) }
}

impl Partner {
    /// Returns `None` for an ordinary S3 bucket, which includes a Holdfast bucket that is not paired.
    pub async fn probe(&self) -> Result<Option<SiteReport>, ReplicationError> {
        let frame = OutgoingFrame::new(&self.head(PartnerCall::Probe), 0, stream::empty().boxed());
        let outgoing = self.request(&frame);
        report_of(self.store.probe(&outgoing, buffer(frame.body).await?).await)
    }

    /// Addresses the calls to `id`, although this bucket may remember another partner.
    pub(super) fn addressed_to(self, id: SiteId) -> Self {
        Self { to: Some(id), ..self }
    }

    /// The pairing in which the present steps are sent; `None` if their shard has no timeline.
    pub(super) fn pairing(&self, bucket: &Bucket) -> Option<Pairing> {
        Some(Pairing { scope: PairScope::of(bucket), partner: self.to?.cluster, era: self.origin?.era })
    }

    /// Asks what the partner was last told.
    pub(super) async fn recall(&self) -> Result<StandbyMemory, ReplicationError> {
        match self.call(PartnerCall::Recall).await? {
            PartnerResponse::Recalled { report, heard_ms, heard_revision, witnessed } => {
                let stamp = heard_revision.map(AnnouncementStamp);
                Ok(StandbyMemory { report, complete_ms: heard_ms, stamp, witnessed: witnessed.0 })
            }
            _ => Err(unexpected_response()),
        }
    }

    /// Asks the partner to grant `era` to this bucket.
    pub async fn request_era(&self, era: Era) -> Result<(), ReplicationError> {
        done(self.call(PartnerCall::Grant(era)).await?)
    }

    /// Lists versions like [`Router::records`](holdfast_cluster::router::Router::records). With `as_standby`, the
    /// partner responds only if it is this bucket's standby, in this era.
    pub async fn records(
        &self,
        after: Option<(String, Seq)>,
        limit: u32,
        as_standby: bool,
    ) -> Result<RecordPage, ReplicationError> {
        match self.call(PartnerCall::Records { after, limit, as_standby }).await? {
            PartnerResponse::Records(page) => Ok(page),
            _ => Err(unexpected_response()),
        }
    }

    /// Lists the versions of this bucket's standby, with their noncurrent times.
    pub async fn dated_records(
        &self,
        after: Option<(String, Seq)>,
        limit: u32,
    ) -> Result<DatedRecords, ReplicationError> {
        match self.call(PartnerCall::DatedRecords { after, limit }).await? {
            PartnerResponse::DatedRecords(page) => Ok(page),
            _ => Err(unexpected_response()),
        }
    }

    /// Has the partner read and hash a version's stored bytes; `None` if it has no such version.
    pub async fn data_checksum(&self, key: &ObjectKey, seq: Seq) -> Result<Option<u64>, ReplicationError> {
        stored::checksum(key, seq, |range| async move {
            match self.call(PartnerCall::Checksum(range)).await? {
                PartnerResponse::Checksum(checksum) => Ok(checksum),
                _ => Err(unexpected_response()),
            }
        })
        .await
    }

    /// Whether nobody on the network can read a request.
    pub(super) fn is_confidential(&self) -> bool {
        self.store.endpoint().is_confidential()
    }

    /// Sends a call without data.
    pub(super) async fn call(&self, call: PartnerCall) -> Result<PartnerResponse, ReplicationError> {
        self.send(call, 0, stream::empty().boxed()).await
    }

    /// Sends a call and `len` bytes of data, once. A refusal is an error.
    pub(super) async fn send(
        &self,
        call: PartnerCall,
        len: u64,
        data: ByteStream,
    ) -> Result<PartnerResponse, ReplicationError> {
        let limit = if matches!(call, PartnerCall::Checksum(_)) { LONG_RESPONSE_TIMEOUT } else { RESPONSE_TIMEOUT };
        let is_recall = matches!(call, PartnerCall::Recall);
        let frame = OutgoingFrame::new(&self.head(call), len, data);
        let mut outgoing = self.request(&frame);
        if is_recall {
            outgoing = outgoing.header(READS_POSITIONS, HeaderValue::from_static("1"));
        } else if let Some(origin) = self.origin {
            outgoing = outgoing.header(StepOrigin::HEADER, origin.to_header());
        }

        let payload = if len <= BUFFERED_MAX {
            RequestPayload::Whole(buffer(frame.body).await?)
        } else {
            scheduler::heavy();
            RequestPayload::unsigned(frame.body, frame.len)
        };
        let response = match len {
            0 => self.store.send(&outgoing, payload, limit).await,
            _ => self.store.send_in_background(outgoing, payload).await,
        };
        let response = response.map_err(of_remote)?;
        accepted(frame::decode_response(&response.document().await?.1))
    }

    fn head(&self, call: PartnerCall) -> PartnerRequest {
        // A shard may know a later era than this gateway's record of the bucket.
        let era = match &call {
            PartnerCall::Apply(step) | PartnerCall::ApplyIfProven(step, _) => step.as_of.era,
            _ => self.era,
        };
        PartnerRequest { from: self.from, to: self.to, era, call }
    }

    fn request(&self, frame: &OutgoingFrame) -> OutgoingRequest {
        let digest = HeaderValue::try_from(&frame.digest).expect("hexadecimal digits make a header");
        let request =
            OutgoingRequest::new(Method::POST, &self.bucket, "").with("replica", "").header(HEAD_DIGEST, digest);
        match self.needs.map(|needs| HeaderValue::try_from(needs.to_string()).expect("numbers make a header")) {
            Some(needs) => request.header(NEEDS_SETTINGS, needs),
            None => request,
        }
    }
}

/// The reason that stands for [`UNREADABLE`].
const NOT_UNDERSTOOD: &str = "the request was damaged, or is of a version that it does not support; its log says which";

/// Fails unless the response is [`PartnerResponse::Done`].
pub(super) fn done(response: PartnerResponse) -> Result<(), ReplicationError> {
    if response == PartnerResponse::Done { Ok(()) } else { Err(unexpected_response()) }
}

pub(super) fn unexpected_response() -> ReplicationError {
    RemoteError::invalid_response("the other site has sent the wrong kind of response").into()
}

async fn buffer(body: ByteStream) -> Result<Bytes, RemoteError> {
    let pieces: Vec<Bytes> = body.try_collect().await.map_err(|_| RemoteError::BodyAborted)?;
    Ok(pieces.concat().into())
}

fn accepted(response: Result<PartnerResponse, PartnerFrameError>) -> Result<PartnerResponse, ReplicationError> {
    match response {
        Ok(PartnerResponse::Refused(refusal)) => Err(refusal.into()),
        Ok(response) => Ok(response),
        Err(error) => Err(RemoteError::invalid_response(error.to_string()).into()),
    }
}

fn of_remote(error: RemoteRequestError) -> ReplicationError {
    let RemoteRequestError::Rejected(rejection) = &error else { return error.into() };
    match rejection.code().as_str() {
        NOT_PAIRED => PartnerRefusal::NotPaired.into(),
        DENIED | "AccessDenied" => PartnerRefusal::Denied.into(),
        UNREADABLE => PartnerRefusal::Other(NOT_UNDERSTOOD.to_owned()).into(),
        _ => error.into(),
    }
}

/// Interprets the response to a probe. Only a paired bucket responds with a report, or with [`DENIED`] or
/// [`UNREADABLE`].
fn report_of(response: Result<Option<Bytes>, RemoteRequestError>) -> Result<Option<SiteReport>, ReplicationError> {
    let body = match response {
        Ok(Some(body)) => body,
        Ok(None) => return Ok(None),
        Err(RemoteRequestError::Rejected(error)) if ![DENIED, UNREADABLE].contains(&error.code().as_str()) => {
            return Ok(None);
        }
        Err(error) => return Err(of_remote(error)),
    };
    match frame::decode_response(&body) {
        Err(PartnerFrameError::Foreign) => Ok(None),
        response => match accepted(response)? {
            PartnerResponse::Report(report) => Ok(Some(report)),
            _ => Err(unexpected_response()),
        },
    }
}

#[cfg(test)]
mod tests {
    use s3s::{S3Error, S3ErrorCode};

    use super::*;

    #[test]
    fn a_probe_tells_ordinary_buckets_from_denials_and_outages() {
        let rejected = |code: &str| {
            let error = S3Error::new(S3ErrorCode::from_bytes(code.as_bytes()).unwrap());
            report_of(Err(RemoteRequestError::Rejected(Box::new(error))))
        };
        for code in [NOT_PAIRED, "AccessDenied", "MethodNotAllowed", "NotImplemented", "PreconditionFailed"] {
            assert!(matches!(rejected(code), Ok(None)), "{code}");
        }
        assert!(matches!(report_of(Ok(Some(Bytes::from_static(b"<ok/>")))), Ok(None)));
        assert!(matches!(rejected(DENIED), Err(ReplicationError::Partner(PartnerRefusal::Denied))));
        assert!(rejected(UNREADABLE).is_err());
        assert!(report_of(Ok(Some(Bytes::from_static(b"HFR\x01")))).is_err());
        assert!(report_of(Err(RemoteError::Timeout.into())).is_err());
    }
}
