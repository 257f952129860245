//! One remote: sends requests within its limits, follows a bucket's region, and tracks the remote's health.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use holdfast_gateway_protocol::header::SEQ;
use holdfast_gateway_protocol::limits::{AdmissionGate, Limits};
use holdfast_wire::backoff::Backoff;
use holdfast_wire::remote::{Remote, RemoteSetting};
use http::response::Parts;
use http::{HeaderValue, Method, StatusCode, header};
use parking_lot::Mutex;
use s3s::{S3ErrorCode, S3Result, s3_error};
use tokio::time::{Instant, sleep};

use super::endpoint::Endpoint;
use super::exchange::{RawResponse, RemoteResponse, RequestPayload, Transport};
use super::request::{OutgoingRequest, check_key, has_empty_segments};
use super::response::{self, RemoteErrorResponse};
use super::shared::{BUFFERED_WRITE_TIMEOUT, LONG_RESPONSE_TIMEOUT, RESPONSE_TIMEOUT, RemoteShared};
use super::sign::{RemoteSecret, RemoteSigner};
use crate::breaker::CircuitBreaker;
use crate::outbound::HttpClient;
use crate::{RemoteError, RemoteRequestError};

const READ_RETRIES: usize = 2;

const BACKOFF: Backoff = Backoff::unlimited(Duration::from_millis(50));

/// A 404 without an error document is trusted if the bucket has responded this recently.
const BUCKET_CONFIRMATION_TTL: Duration = Duration::from_secs(10);

/// The software that a remote runs, as far as its responses reveal it and it matters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Product {
    #[default]
    Unknown,
    Aws,
    Holdfast,
    MinIo,
    SeaweedFs,
}

/// What responses have revealed about a remote.
#[derive(Default)]
struct Observed {
    product: Product,
    /// Whether [`RemoteStore::identify`] has run.
    probed: bool,
    /// Whether a listing was not in the order of its keys.
    unsorted: bool,
    /// Whether the remote has confirmed a request for SSE-KMS.
    applies_kms: bool,
    /// When each bucket last responded as S3 does.
    confirmed: HashMap<String, Instant>,
    /// The buckets that are not in the configured region.
    regions: HashMap<String, String>,
    /// The last failure, until a request succeeds again.
    error: Option<RemoteError>,
}

/// The outcome of one attempt.
enum Attempt {
    Done(Result<RemoteResponse, RemoteRequestError>),
    /// An error status without an error document.
    Unclear(Parts),
}

pub struct RemoteStore {
    name: String,
    pub(super) transport: Transport,
    pub(super) breaker: CircuitBreaker,
    requests: Arc<AdmissionGate>,
    observed: Mutex<Observed>,
    /// The number of requests that the remote has answered, and of those that failed.
    counts: [AtomicU64; 2],
}

impl RemoteStore {
    /// Creates the client. It connects on first use.
    pub fn new(
        name: &str,
        remote: &Remote,
        secret: RemoteSecret,
        shared: Arc<RemoteShared>,
    ) -> Result<Self, RemoteError> {
        let endpoint: Endpoint = remote.endpoint.parse().map_err(|error| RemoteError::Unusable(format!("{error}")))?;
        let ca = remote.settings.get(&RemoteSetting::Ca).map(String::as_str);
        let net = match endpoint.secure {
            false => shared.nets().plain(),
            true => shared.nets().secure(ca).map_err(RemoteError::Unusable)?,
        };
        let quarter = Limits { max_in_flight: shared.requests_per_remote(), ..shared.limits.clone() };
        let signer = RemoteSigner::new(remote.access_key.clone(), secret, remote.region.clone());
        Ok(Self {
            name: name.to_owned(),
            transport: Transport {
                endpoint,
                signer,
                client: HttpClient::pooled(net, shared.scheduler.clone()),
                shared,
                answered_at: Mutex::new(Instant::now()),
            },
            breaker: CircuitBreaker::default(),
            requests: Arc::new(AdmissionGate::new(&quarter)),
            observed: Mutex::default(),
            counts: Default::default(),
        })
    }

    pub fn endpoint(&self) -> &Endpoint {
        &self.transport.endpoint
    }

    pub fn shared(&self) -> &RemoteShared {
        &self.transport.shared
    }

    pub(super) fn applies_kms(&self) -> bool {
        self.observed.lock().applies_kms
    }

    pub(super) fn note_applies_kms(&self) {
        self.observed.lock().applies_kms = true;
    }

    pub fn product(&self) -> Product {
        self.observed.lock().product
    }

    /// Like [`product`](Self::product), but asks the remote if no response has revealed it yet. MinIO is also
    /// recognized behind a proxy that replaces the `Server` header.
    pub async fn identify(&self, bucket: &str) -> Result<Product, RemoteRequestError> {
        let probes = [(Method::HEAD, bucket, ""), (Method::GET, "minio", "health/live")];
        for (method, bucket, key) in probes.into_iter().take(if self.endpoint().virtual_hosted { 1 } else { 2 }) {
            if self.product() != Product::Unknown || self.observed.lock().probed {
                break;
            }
            match self.text(&OutgoingRequest::new(method, bucket, key)).await {
                Ok(body) if body.is_empty() && !key.is_empty() => self.observed.lock().product = Product::MinIo,
                Err(error) if error.is_outage() => return Err(error),
                Ok(_) | Err(_) => {}
            }
        }
        self.observed.lock().probed = true;
        Ok(self.product())
    }

    /// Whether the remote would read `key` as a different key, and therefore cannot have it.
    pub async fn misreads(&self, bucket: &str, key: &str) -> Result<bool, RemoteRequestError> {
        if !has_empty_segments(key) && !key.contains('\\') {
            return Ok(false);
        }
        Ok(match self.identify(bucket).await? {
            Product::MinIo => has_empty_segments(key),
            // It also reads a backslash as a slash.
            Product::SeaweedFs => true,
            Product::Unknown | Product::Aws | Product::Holdfast => false,
        })
    }

    /// Rejects a key that could name a different object on the remote than the one for which a request was authorized.
    pub async fn check_key(&self, bucket: &str, key: &str) -> S3Result<()> {
        check_key(key)?;
        if self.misreads(bucket, key).await? {
            return Err(s3_error!(
                InvalidArgument,
                "The remote store of this bucket would read this key as a different one"
            ));
        }
        Ok(())
    }

    /// The last failure, unless a request has succeeded since.
    pub fn last_error(&self) -> Option<RemoteError> {
        self.observed.lock().error.clone()
    }

    /// The number of requests that the remote has answered, and of those that failed.
    pub fn request_counts(&self) -> [u64; 2] {
        self.counts.each_ref().map(|count| count.load(Ordering::Relaxed))
    }

    /// Whether the remote lists keys directory by directory, like a file system, instead of in byte order.
    pub(super) fn lists_by_directory(&self) -> bool {
        let observed = self.observed.lock();
        observed.unsorted || observed.product == Product::SeaweedFs
    }

    pub(super) fn note_unsorted_listing(&self) {
        tracing::info!(remote = self.name, "a remote does not sort its listings; listing it by directory from now on");
        self.observed.lock().unsorted = true;
    }

    /// Records a failure, and logs it if it is new.
    pub fn report(&self, error: &RemoteError) {
        self.counts[1].fetch_add(1, Ordering::Relaxed);
        if self.observed.lock().error.replace(error.clone()).as_ref() != Some(error) {
            tracing::warn!(remote = self.name, %error, "a request to a remote failed");
        }
    }

    /// Sends an idempotent request, and retries it after transient failures.
    pub async fn read(&self, outgoing: &OutgoingRequest) -> Result<RemoteResponse, RemoteRequestError> {
        let deadline = Instant::now() + self.shared().read_timeout;
        let mut delays = BACKOFF.delays(READ_RETRIES);
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            match (self.send(outgoing, RequestPayload::Whole(Bytes::new()), left).await, delays.next()) {
                (Err(RemoteRequestError::Failed(error)), Some(delay))
                    if error.is_transient() && Instant::now() + delay < deadline =>
                {
                    sleep(delay).await;
                }
                (response, _) => return response,
            }
        }
    }

    /// Reads an object as it is stored. Some stores decompress a gzip-encoded object unless the request accepts gzip.
    /// Others would compress any object if it did, so that is only the second attempt.
    pub async fn read_object(&self, outgoing: &OutgoingRequest) -> Result<RemoteResponse, RemoteRequestError> {
        let response = self.read(outgoing).await?;
        if response.head.status == StatusCode::NOT_MODIFIED || !response::is_transcoded(&response.head.headers) {
            return Ok(response);
        }
        drop(response);
        self.read(&outgoing.clone().header(header::ACCEPT_ENCODING, HeaderValue::from_static("gzip"))).await
    }

    /// Reads a document.
    pub async fn text(&self, outgoing: &OutgoingRequest) -> Result<String, RemoteRequestError> {
        let (_, body) = self.read(outgoing).await?.document().await?;
        Ok(String::from_utf8(body.into()).map_err(|_| RemoteError::invalid_response("the document is not UTF-8"))?)
    }

    /// Sends a request without retrying it. After a failure, it may or may not have been executed.
    pub async fn send(
        &self,
        outgoing: &OutgoingRequest,
        payload: RequestPayload,
        limit: Duration,
    ) -> Result<RemoteResponse, RemoteRequestError> {
        let copy = match &payload {
            RequestPayload::Whole(bytes) => Some(RequestPayload::Whole(bytes.clone())),
            RequestPayload::Streamed { .. } => None,
        };
        let attempt = match (self.attempt(outgoing, payload, limit).await, copy) {
            // The redirected request was not executed, and the region is known now.
            (Attempt::Done(Err(RemoteRequestError::Failed(RemoteError::Region(_)))), Some(copy)) => {
                self.attempt(outgoing, copy, limit).await
            }
            (attempt, _) => attempt,
        };
        match attempt {
            Attempt::Done(result) => result,
            Attempt::Unclear(head) => Err(self.clarify(outgoing, &head).await),
        }
    }

    /// Like [`send`](Self::send), for a body that no client waits for. Sending it again would add to the load of a slow
    /// remote, so it gets minutes while the remote is alive.
    pub async fn send_in_background(
        &self,
        mut outgoing: OutgoingRequest,
        payload: RequestPayload,
    ) -> Result<RemoteResponse, RemoteRequestError> {
        let limit = match &payload {
            RequestPayload::Whole(_) => BUFFERED_WRITE_TIMEOUT,
            // The socket buffers of each connection hide the remote's progress through megabytes.
            RequestPayload::Streamed { .. } => LONG_RESPONSE_TIMEOUT,
        };
        outgoing.checks_liveness = true;
        self.send(&outgoing, payload, limit).await
    }

    async fn attempt(&self, outgoing: &OutgoingRequest, payload: RequestPayload, limit: Duration) -> Attempt {
        let failed = |error: RemoteError| Attempt::Done(Err(error.into()));
        let (Ok(all), Ok(own)) = (self.shared().requests.admit(Some(0)), self.requests.admit(Some(0))) else {
            return failed(RemoteError::Busy);
        };
        let Some(permit) = self.breaker.attempt(Instant::now()) else { return failed(RemoteError::BreakerOpen) };
        let region = self.observed.lock().regions.get(outgoing.bucket()).cloned();
        let attempt = match self.transport.exchange(outgoing, region.as_deref(), payload, limit).await {
            Err(error) => failed(error),
            Ok(RawResponse::Success(response)) => {
                let (head, body) = response.into_parts();
                match self.shared().memory.admit(http_body::Body::size_hint(&body).exact()) {
                    Ok(memory) => Attempt::Done(Ok(RemoteResponse { head, body, permits: [all, own, memory] })),
                    Err(_) => failed(RemoteError::Busy),
                }
            }
            Ok(RawResponse::Failure(head, document)) => {
                let signed_for = region.as_deref().unwrap_or(self.transport.signer.region());
                match response::classify(outgoing, signed_for, &head, &document) {
                    RemoteErrorResponse::Rejected(error) => Attempt::Done(Err(RemoteRequestError::Rejected(error))),
                    RemoteErrorResponse::Unclear => Attempt::Unclear(head),
                    RemoteErrorResponse::Failed(error) => failed(error),
                }
            }
        };
        match &attempt {
            Attempt::Done(Err(RemoteRequestError::Failed(RemoteError::Region(region)))) => {
                self.observed.lock().regions.insert(outgoing.bucket().to_owned(), region.clone());
            }
            Attempt::Done(Err(RemoteRequestError::Failed(error))) if error.is_remote_fault() => {
                permit.failed(Instant::now());
                self.report(error);
            }
            Attempt::Done(Err(RemoteRequestError::Failed(_))) => {}
            Attempt::Done(_) | Attempt::Unclear(_) => {
                permit.worked();
                self.observe(outgoing, &attempt);
            }
        }
        attempt
    }

    /// Records that the remote has answered.
    fn observe(&self, outgoing: &OutgoingRequest, attempt: &Attempt) {
        self.counts[0].fetch_add(1, Ordering::Relaxed);
        let mut observed = self.observed.lock();
        if observed.error.take().is_some() {
            tracing::info!(remote = self.name, "a remote is responding again");
        }
        match attempt {
            Attempt::Done(Ok(RemoteResponse { head, .. })) => {
                observed.product = match head.headers.get(header::SERVER).map(HeaderValue::as_bytes) {
                    _ if head.headers.contains_key(SEQ) => Product::Holdfast,
                    Some(b"AmazonS3") => Product::Aws,
                    Some(server) if server.starts_with(b"MinIO") => Product::MinIo,
                    Some(server) if server.starts_with(b"SeaweedFS") => Product::SeaweedFs,
                    _ => observed.product,
                };
            }
            Attempt::Done(Err(error)) if !error.has_code(&S3ErrorCode::NoSuchBucket) => {}
            Attempt::Done(Err(_)) | Attempt::Unclear(_) => return,
        }
        match observed.confirmed.get_mut(outgoing.bucket()) {
            Some(at) => *at = Instant::now(),
            None => drop(observed.confirmed.insert(outgoing.bucket().to_owned(), Instant::now())),
        }
    }

    /// Finds out what an error without a document means. A 404 from a proxy looks the same as one from the store.
    async fn clarify(&self, outgoing: &OutgoingRequest, head: &Parts) -> RemoteRequestError {
        let by_status = response::of_status(outgoing, head);
        let confirmed = self.observed.lock().confirmed.get(outgoing.bucket()).copied();
        let probe = match by_status {
            Some(error) if confirmed.is_some_and(|at| at.elapsed() < BUCKET_CONFIRMATION_TTL) => {
                return RemoteRequestError::Rejected(Box::new(error));
            }
            // The same request as a GET has an error document.
            _ if outgoing.method == Method::HEAD => {
                let mut get = OutgoingRequest { method: Method::GET, ..outgoing.clone() };
                if !get.query.iter().any(|(name, _)| name == "partNumber") {
                    get.headers.entry(header::RANGE).or_insert(HeaderValue::from_static("bytes=0-0"));
                }
                get
            }
            _ => OutgoingRequest::new(Method::GET, outgoing.bucket(), "").with("list-type", "2").with("max-keys", "1"),
        };
        match (self.attempt(&probe, RequestPayload::Whole(Bytes::new()), RESPONSE_TIMEOUT).await, by_status) {
            (Attempt::Done(Err(error)), _) => error,
            (Attempt::Done(Ok(_)), Some(error)) if outgoing.method == Method::GET => {
                RemoteRequestError::Rejected(Box::new(error))
            }
            // The object may have been created in the meantime.
            (Attempt::Done(Ok(_)) | Attempt::Unclear(_), _) => RemoteError::Status(head.status).into(),
        }
    }
}
