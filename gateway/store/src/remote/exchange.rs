//! One signed HTTP request to a remote, and its response.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use holdfast_gateway_protocol::document_limits::REMOTE_BYTES;
use holdfast_gateway_protocol::limits::AdmissionPermit;
use holdfast_wire::error::CallError;
use http::response::Parts;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body::Frame;
use http_body_util::{BodyExt, Limited, StreamBody};
use hyper::body::Incoming;
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::endpoint::Endpoint;
use super::progress::StallTimer;
use super::request::OutgoingRequest;
use super::shared::{LONG_RESPONSE_TIMEOUT, RESPONSE_TIMEOUT, RemoteShared};
use super::sign::{PayloadSigning, RemoteSigner, SignableRequest};
use super::upload::watched;
use crate::outbound::{HttpClient, OutboundBody, buffered};
use crate::{ByteStream, RemoteError};

/// The maximum size of an error document in bytes.
const ERROR_MAX: usize = 64 << 10;

/// How long a body is held back for `100 Continue`, which not every server sends.
const CONTINUE_TIMEOUT: Duration = Duration::from_secs(1);

/// A remote is asked whether it is alive when a request has stalled, and nothing was answered, for this long.
const LIVENESS_CHECK_AFTER: Duration = Duration::from_secs(10);

/// The body of a request.
pub enum RequestPayload {
    Whole(Bytes),
    Streamed {
        /// The bytes as they are sent, including any chunk framing.
        body: ByteStream,
        len: u64,
        signing: PayloadSigning,
        progress: StallTimer,
    },
}

impl RequestPayload {
    /// Streams `len` bytes that the signature does not cover.
    pub fn unsigned(body: ByteStream, len: u64) -> Self {
        let progress = StallTimer::default();
        Self::Streamed {
            body: watched(body, progress.clone()).boxed(),
            len,
            signing: PayloadSigning::Unsigned,
            progress,
        }
    }
}

/// A successful response.
pub struct RemoteResponse {
    pub head: Parts,
    pub body: Incoming,
    /// The request counts against the limits until these are dropped.
    pub permits: [AdmissionPermit; 3],
}

impl RemoteResponse {
    /// Reads the whole body. During a long operation, S3 sends spaces for minutes before the document.
    pub async fn document(mut self) -> Result<(Parts, Bytes), RemoteError> {
        let read = async {
            let mut document = BytesMut::new();
            while let Some(frame) =
                timeout(RESPONSE_TIMEOUT, self.body.frame()).await.map_err(|_| RemoteError::Timeout)?
            {
                let frame = frame.map_err(|error| RemoteError::Broken(error.to_string()))?;
                document.extend_from_slice(&frame.into_data().unwrap_or_default());
                if document.len() > REMOTE_BYTES {
                    return Err(RemoteError::invalid_response(format!(
                        "the document has more than {REMOTE_BYTES} bytes"
                    )));
                }
            }
            Ok(document.freeze())
        };
        let document = timeout(LONG_RESPONSE_TIMEOUT, read).await.map_err(|_| RemoteError::Timeout)??;
        Ok((self.head, document))
    }
}

/// A response before it is interpreted.
pub(super) enum RawResponse {
    Success(Response<Incoming>),
    /// The document is empty if it could not be read.
    Failure(Parts, Bytes),
}

/// Signs and sends the requests to one remote.
pub(super) struct Transport {
    pub endpoint: Endpoint,
    pub signer: RemoteSigner,
    pub client: HttpClient,
    pub shared: Arc<RemoteShared>,
    /// When the remote last sent a response, with any status.
    pub answered_at: Mutex<Instant>,
}

impl Transport {
    /// Sends a request once. `region` is the bucket's, if that differs from the configured one.
    pub async fn exchange(
        &self,
        outgoing: &OutgoingRequest,
        region: Option<&str>,
        payload: RequestPayload,
        limit: Duration,
    ) -> Result<RawResponse, RemoteError> {
        let unusable = |error: &dyn std::error::Error| RemoteError::Unusable(error.to_string());
        let (host, path) = self.endpoint.locate(&outgoing.path, region);
        let mut request = Request::new(buffered(Bytes::new()));
        let (mut headers, rejected) = (outgoing.headers.clone(), CancellationToken::new());
        headers.insert(header::HOST, HeaderValue::from_str(&host).map_err(|error| unusable(&error))?);
        let (len, signing, progress) = match payload {
            RequestPayload::Whole(bytes) => {
                let signing = PayloadSigning::Hash(hex::encode(digest(&SHA256, &bytes)));
                let (len, progress) = (bytes.len() as u64, StallTimer::default());
                progress.store();
                *request.body_mut() = buffered(bytes);
                (len, signing, progress)
            }
            RequestPayload::Streamed { body, len, signing, progress } => {
                headers.insert(header::EXPECT, HeaderValue::from_static("100-continue"));
                hold_back(&mut request, body, rejected.clone());
                (len, signing, progress)
            }
        };
        if len > 0 || matches!(outgoing.method, Method::PUT | Method::POST) {
            headers.insert(header::CONTENT_LENGTH, len.into());
        }
        let signable = SignableRequest {
            method: outgoing.method.as_str(),
            path,
            query: &outgoing.query,
            signing: &signing,
            region,
        };
        self.signer.sign(&signable, &mut headers, self.shared.now_ms()).map_err(|error| unusable(&error))?;
        let url = format!("{}://{host}{path}{}", self.endpoint.scheme(), outgoing.query_string());
        *request.uri_mut() = url.parse().map_err(|error: http::uri::InvalidUri| unusable(&error))?;
        (*request.method_mut(), *request.headers_mut()) = (outgoing.method.clone(), headers);
        let _rejected = rejected.drop_guard();
        let response = tokio::select! {
            biased;
            response = self.client.send(request) => response?,
            () = progress.stalled(limit) => return Err(RemoteError::Timeout),
            () = self.until_dead(outgoing, region, &progress), if outgoing.checks_liveness => {
                return Err(RemoteError::Timeout);
            }
        };
        *self.answered_at.lock() = Instant::now();

        if matches!(response.status().as_u16(), 200 | 204 | 206 | 304) {
            return Ok(RawResponse::Success(response));
        }
        let (head, body) = response.into_parts();
        let read = timeout(RESPONSE_TIMEOUT, Limited::new(body, ERROR_MAX).collect()).await;
        Ok(RawResponse::Failure(head, read.ok().and_then(Result::ok).map(|body| body.to_bytes()).unwrap_or_default()))
    }

    /// Completes when the request has stalled, and the remote has answered nothing, for [`RESPONSE_TIMEOUT`].
    fn until_dead<'a>(
        &'a self,
        outgoing: &'a OutgoingRequest,
        region: Option<&'a str>,
        progress: &'a StallTimer,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            loop {
                progress.stalled(LIVENESS_CHECK_AFTER).await;
                if self.silence() >= LIVENESS_CHECK_AFTER {
                    let check = OutgoingRequest::new(Method::HEAD, outgoing.bucket(), "");
                    let limit = RESPONSE_TIMEOUT - LIVENESS_CHECK_AFTER;
                    // Any response ends the silence, even a denial.
                    let _ = Box::pin(self.exchange(&check, region, RequestPayload::Whole(Bytes::new()), limit)).await;
                }

                if self.silence() >= RESPONSE_TIMEOUT && progress.has_run_for(RESPONSE_TIMEOUT) {
                    return;
                }
                sleep(LIVENESS_CHECK_AFTER / 2).await;
            }
        })
    }

    fn silence(&self) -> Duration {
        self.answered_at.lock().elapsed()
    }
}

/// Sends `body` only after `100 Continue`. A store may reject a request at its head and close the connection, and a
/// client that is still sending would get a reset instead of the response.
fn hold_back(request: &mut Request<OutboundBody>, body: ByteStream, rejected: CancellationToken) {
    let continued = Arc::new(Notify::new());
    let notifier = continued.clone();
    hyper::ext::on_informational(request, move |response| {
        if response.status() == StatusCode::CONTINUE {
            notifier.notify_one();
        }
    });
    let gate = stream::once(async move {
        let waited = rejected.run_until_cancelled(timeout(CONTINUE_TIMEOUT, continued.notified())).await;
        waited.map(|_| body).ok_or(CallError::Aborted)
    });
    *request.body_mut() = StreamBody::new(gate.try_flatten().map_ok(Frame::data).boxed()).boxed_unsync();
}
