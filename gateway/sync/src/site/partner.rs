//! The client for `POST /?site`. Its calls bypass the remote's circuit breaker and its limit on requests, so that a
//! revocation does not wait for objects that fail or queue.

use std::sync::Arc;
use std::time::Duration;

use holdfast_gateway_protocol::document_limits::SITE_BYTES;
use holdfast_gateway_store::remote::RemoteStore;
use holdfast_gateway_store::remote::request::OutgoingRequest;
use holdfast_gateway_store::{RemoteError, RemoteRequestError};
use holdfast_wire::id::ClusterId;
use holdfast_wire::site::{PartnerState, SitePeer};
use http::{HeaderValue, Method};
use tokio::time::timeout;

use super::protocol::{
    self, InvalidSiteMessage, READS_STATE, SiteAnswer, SiteCall, SiteRequest, SiteResponse, UNREADABLE,
};
use super::{SiteError, SiteReplicator};

/// How long a call without a snapshot may take. A site that is gone may drop packets.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the other site may work on any other call.
const WORK_TIMEOUT: Duration = Duration::from_secs(20);
/// The slowest transfer that does not time out, in bytes per second.
const RATE_MIN: usize = 256 << 10;

/// The other site, as this one calls it.
pub(super) struct SitePartner {
    store: Arc<RemoteStore>,
    remote: String,
    from: ClusterId,
    root_key: String,
}

impl SiteReplicator {
    pub(super) async fn partner(&self, remote: &str) -> Result<SitePartner, SiteError> {
        let remotes = self.replicator.stores().remotes.as_ref().ok_or(RemoteError::Unknown)?;
        let store = remotes.store(remote).await?;
        Ok(SitePartner { store, remote: remote.to_owned(), from: self.cluster()?, root_key: self.root_key.clone() })
    }

    /// Like [`partner`](Self::partner), with the credentials that an operator may have replaced a moment ago.
    pub(super) async fn partner_now(&self, remote: &str) -> Result<SitePartner, SiteError> {
        if let Some(remotes) = &self.replicator.stores().remotes {
            remotes.confirm().await;
        }
        self.partner(remote).await
    }

    /// Asks the other site for its state, and changes nothing.
    pub async fn probe(&self) -> Result<SitePeer, SiteError> {
        self.partner_now(&self.link().await?.remote).await?.probe().await
    }
}

impl SitePartner {
    /// Whether nobody on the network can read a request or a response.
    pub fn is_confidential(&self) -> bool {
        self.store.endpoint().is_confidential()
    }

    pub async fn probe(&self) -> Result<SitePeer, SiteError> {
        self.call(SiteCall::Probe).await.map(|(report, _)| report)
    }

    /// Like [`probe`](Self::probe). The state of a site that runs release 0.2.0 is the default.
    pub async fn probe_state(&self) -> Result<(SitePeer, PartnerState), SiteError> {
        holdfast_wire::needed_for_protocol!(5);
        let outgoing = request().header(READS_STATE, HeaderValue::from_static("1"));
        let response = self.send(SiteCall::Probe, outgoing).await?;
        Ok((response.report, response.state.0.unwrap_or_default()))
    }

    /// Sends a call once. A refusal is an error.
    pub async fn call(&self, call: SiteCall) -> Result<(SitePeer, SiteAnswer), SiteError> {
        let response = self.send(call, request()).await?;
        Ok((response.report, response.answer.map_err(SiteError::Partner)?))
    }

    async fn send(&self, call: SiteCall, outgoing: OutgoingRequest) -> Result<SiteResponse, SiteError> {
        let (has_secrets, limit) = match call {
            SiteCall::Probe | SiteCall::Heartbeat { .. } | SiteCall::Release(_) | SiteCall::Report(_) => {
                (false, CONTACT_TIMEOUT)
            }
            SiteCall::Witnessed | SiteCall::FindLost { .. } => (false, CONTACT_TIMEOUT),
            SiteCall::Rehearse | SiteCall::Survey | SiteCall::Grant(_) => (false, WORK_TIMEOUT),
            SiteCall::Describe | SiteCall::TryKeys(_) | SiteCall::TryKeysAtCaller(_) => (false, WORK_TIMEOUT),
            SiteCall::Preview(_) | SiteCall::Adopt(_) | SiteCall::AdoptChanges(_) => (true, WORK_TIMEOUT),
            SiteCall::Copies(_) | SiteCall::OwnBuckets => (false, WORK_TIMEOUT),
            SiteCall::Stage(_) | SiteCall::AdoptPages(..) => (true, WORK_TIMEOUT),
            SiteCall::Pull(_) | SiteCall::PullPage(..) => (true, WORK_TIMEOUT + transfer_time(SITE_BYTES)),
        };
        if has_secrets && !self.is_confidential() {
            return Err(SiteError::NotConfidential(self.remote.clone()));
        }
        let body = protocol::encode(&SiteRequest { from: self.from, root_key: self.root_key.clone(), call });
        if body.len() > SITE_BYTES {
            return Err(SiteError::TooLarge { len: body.len(), max: SITE_BYTES });
        }
        let limit = limit + transfer_time(body.len());
        let sent = timeout(limit, Box::pin(self.store.probe_within(&outgoing, body, limit, SITE_BYTES))).await;
        let body = sent.map_err(|_| RemoteError::Timeout)?.map_err(of_remote)?.ok_or(SiteError::Unsupported)?;
        match protocol::decode(&body) {
            Ok(response) => Ok(response),
            Err(InvalidSiteMessage::Foreign) => Err(SiteError::Unsupported),
            Err(error) => Err(RemoteError::invalid_response(error.to_string()).into()),
        }
    }
}

fn request() -> OutgoingRequest {
    OutgoingRequest::new(Method::POST, "", "").with("site", "")
}

fn transfer_time(len: usize) -> Duration {
    Duration::from_secs((len / RATE_MIN) as u64)
}

fn of_remote(error: RemoteRequestError) -> SiteError {
    match &error {
        RemoteRequestError::Rejected(rejection) => match rejection.code().as_str() {
            "AccessDenied" => SiteError::NotAccepted,
            "MethodNotAllowed" | "NotImplemented" => SiteError::Unsupported,
            UNREADABLE => {
                SiteError::Unreadable(error.remote_message().unwrap_or_default().trim_end_matches('.').to_owned())
            }
            _ => error.into(),
        },
        RemoteRequestError::Failed(RemoteError::Credentials(code))
            if ["InvalidAccessKeyId", "SignatureDoesNotMatch"].contains(&code.as_str()) =>
        {
            SiteError::NotAccepted
        }
        RemoteRequestError::Failed(_) => error.into(),
    }
}

#[cfg(test)]
mod tests {
    use s3s::s3_error;

    use super::*;

    #[test]
    fn a_wrong_key_is_told_from_an_older_release_and_from_an_outage() {
        let rejected = |error| of_remote(RemoteRequestError::Rejected(Box::new(error)));
        let failed = |error: RemoteError| of_remote(error.into());
        assert!(matches!(rejected(s3_error!(AccessDenied)), SiteError::NotAccepted));
        assert!(matches!(failed(RemoteError::Credentials("InvalidAccessKeyId".to_owned())), SiteError::NotAccepted));
        assert!(matches!(rejected(s3_error!(MethodNotAllowed)), SiteError::Unsupported));
        assert!(failed(RemoteError::Credentials("RequestTimeTooSkewed".to_owned())).to_string().contains("Skewed"));
        assert!(!failed(RemoteError::Timeout).is_misconfiguration());
    }
}
