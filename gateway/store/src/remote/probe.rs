//! Sends a request that most stores do not know. Their errors say nothing about their health, so the circuit breaker
//! neither counts nor stops it. A success closes the breaker, so a command that begins with a probe works as soon as an
//! outage has ended.

use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use http_body_util::{BodyExt, Limited};
use tokio::time::timeout;

use super::exchange::{RawResponse, RequestPayload};
use super::request::OutgoingRequest;
use super::response::{self, RemoteErrorResponse};
use super::store::RemoteStore;
use crate::{RemoteError, RemoteRequestError};

/// How long the remote has for the head of its response, and then for the body.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum size of the response in bytes.
const RESPONSE_MAX: usize = 64 << 10;

impl RemoteStore {
    /// Returns the body of the response; `None` if the remote rejects the request without an S3 error.
    pub async fn probe(&self, outgoing: &OutgoingRequest, body: Bytes) -> Result<Option<Bytes>, RemoteRequestError> {
        self.probe_within(outgoing, body, PROBE_TIMEOUT, RESPONSE_MAX).await
    }

    /// Like [`probe`](Self::probe), with another timeout, and another maximum size of the response in bytes.
    pub async fn probe_within(
        &self,
        outgoing: &OutgoingRequest,
        body: Bytes,
        limit: Duration,
        response_max: usize,
    ) -> Result<Option<Bytes>, RemoteRequestError> {
        let mut region: Option<String> = None;
        loop {
            let payload = RequestPayload::Whole(body.clone());
            let (head, document) = match self.transport.exchange(outgoing, region.as_deref(), payload, limit).await? {
                RawResponse::Failure(head, document) => (head, document),
                RawResponse::Success(response) => {
                    self.breaker.reset();
                    let read = timeout(limit, Limited::new(response.into_body(), response_max).collect()).await;
                    let read = read.map_err(|_| RemoteError::Timeout)?;
                    return Ok(Some(read.map_err(|error| RemoteError::Broken(error.to_string()))?.to_bytes()));
                }
            };
            let signed_for = region.as_deref().unwrap_or(self.transport.signer.region());
            return match response::classify(outgoing, signed_for, &head, &document) {
                RemoteErrorResponse::Failed(RemoteError::Region(named)) if region.is_none() => {
                    region = Some(named);
                    continue;
                }
                RemoteErrorResponse::Rejected(error) => Err(RemoteRequestError::Rejected(error)),
                RemoteErrorResponse::Failed(RemoteError::InvalidResponse(_)) if head.status.is_client_error() => {
                    Ok(None)
                }
                RemoteErrorResponse::Failed(RemoteError::Status(StatusCode::NOT_IMPLEMENTED))
                | RemoteErrorResponse::Unclear => Ok(None),
                RemoteErrorResponse::Failed(error) => Err(error.into()),
            };
        }
    }
}
