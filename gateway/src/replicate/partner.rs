//! The client for `POST /BUCKET?replica`, with which a bucket calls the bucket that it is paired with.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::elsewhere::RemoteBucket;
use holdfast_wire::id::{ObjectKey, Seq};
use holdfast_wire::replication::{
    Era, RecordPage, ReplicationChange, ReplicationLink, ReplicationRefusal, SharedSettings, SiteAnnouncement, SiteId,
    SiteReport,
};
use holdfast_wire::seam::scheduler;
use http::{HeaderValue, Method};

pub use super::protocol::PartnerRefusal;
use super::protocol::frame::{self, HEAD_DIGEST, OutgoingFrame, PartnerFrameError};
use super::protocol::{DENIED, NOT_PAIRED, PartnerCall, PartnerRequest, PartnerResponse, UNREADABLE};
use super::{ReplicationError, Replicator, stored};
use crate::store::remote::request::OutgoingRequest;
use crate::store::remote::{LONG_RESPONSE_TIMEOUT, RESPONSE_TIMEOUT, RemoteStore, RequestPayload};
use crate::store::{ByteStream, RemoteError, RemoteRequestError};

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
}

impl Replicator {
    pub(super) async fn partner(&self, bucket: &Bucket, at: &RemoteBucket) -> Result<Partner, ReplicationError> {
        Ok(Partner {
            store: self.stores.remote(&at.remote).await?,
            bucket: at.bucket.clone(),
            from: self.site_id(bucket)?,
            to: ReplicationLink::of(bucket).and_then(|link| link.partner),
            era: Era::of(bucket),
        })
    }

    /// Announces this primary, tells the root group what is new in the partner's report, and returns that report.
    /// `Ok` does not mean that the partner follows this primary.
    pub(super) async fn announce(
        &self,
        bucket: &Bucket,
        complete_ms: Option<u64>,
    ) -> Result<SiteReport, ReplicationError> {
        let link = ReplicationLink::of(bucket).ok_or(ReplicationRefusal::NotReplicated)?;
        if !(link.role.is_paired() && link.role.sends()) {
            return Err(ReplicationRefusal::Role(link.role).into());
        }
        let partner = self.partner(bucket, &link.other).await?;
        let announcement = SiteAnnouncement {
            from: partner.from,
            name: bucket.name.to_string(),
            // No standby has this bucket's own ID.
            to: partner.to.unwrap_or(partner.from),
            era: partner.era,
            revision: bucket.revision,
            settings: SharedSettings::of(bucket),
            complete_ms,
        };
        let PartnerResponse::Report(report) = partner.call(PartnerCall::Announce(Box::new(announcement))).await? else {
            return Err(unexpected_response());
        };
        if Some(report.id) != link.partner || report.era > partner.era || report.calls_with != link.key {
            let met = self.router().change_replication(bucket.id, ReplicationChange::Meet(report.clone())).await;
            match met.map_err(ReplicationError::from) {
                Ok(_) => {}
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

impl Partner {
    /// Returns `None` for an ordinary S3 bucket, which includes a Holdfast bucket that is not paired.
    pub async fn probe(&self) -> Result<Option<SiteReport>, ReplicationError> {
        let frame = OutgoingFrame::new(&self.head(PartnerCall::Probe), 0, stream::empty().boxed());
        let outgoing = self.request(&frame);
        report_of(self.store.probe(&outgoing, buffer(frame.body).await?).await)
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
        let frame = OutgoingFrame::new(&self.head(call), len, data);
        let outgoing = self.request(&frame);
        let payload = if len <= BUFFERED_MAX {
            RequestPayload::Whole(buffer(frame.body).await?)
        } else {
            scheduler::heavy();
            RequestPayload::unsigned(frame.body, frame.len)
        };
        let response = self.store.send(&outgoing, payload, limit).await.map_err(of_remote)?;
        accepted(frame::decode_response(&response.document().await?.1))
    }

    fn head(&self, call: PartnerCall) -> PartnerRequest {
        // A shard may know a later era than this gateway's record of the bucket.
        let era = if let PartnerCall::Apply(step) = &call { step.as_of.era } else { self.era };
        PartnerRequest { from: self.from, to: self.to, era, call }
    }

    fn request(&self, frame: &OutgoingFrame) -> OutgoingRequest {
        let digest = HeaderValue::try_from(&frame.digest).expect("hexadecimal digits make a header");
        OutgoingRequest::new(Method::POST, &self.bucket, "").with("replica", "").header(HEAD_DIGEST, digest)
    }
}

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
        UNREADABLE => {
            let reason = "the request was damaged, or is of a version that it does not support; its log says which";
            PartnerRefusal::Other(reason.to_owned()).into()
        }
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
