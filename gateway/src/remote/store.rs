//! One other store: asks it something, within limits and time, and says what came of it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_wire::elsewhere::{Remote, RemoteSetting};
use holdfast_wire::error::CallError;
use holdfast_wire::seam::{Clock, Scheduler};
use http::response::Parts;
use http::{HeaderValue, Method, Request, StatusCode, Uri, header};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioTimer;
use parking_lot::Mutex;
use s3s::S3Error;
use sha2::{Digest, Sha256};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::RemoteNets;
use super::connector::{ConnectionExecutor, Connector};
use super::endpoint::Endpoint;
use super::error::RemoteError;
use super::progress::StallTimer;
use super::request::OutgoingRequest;
use super::response::{self, RemoteErrorResponse};
use super::sign::{PayloadSigning, RemoteSigner, SignableRequest};
use crate::auth::SigningSecret;
use crate::breaker::CircuitBreaker;
use crate::limits::{AdmissionGate, AdmissionPermit, Limits};

/// How long an answer's head may take.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The same where the store may have to copy gigabytes before it answers.
pub const LONG_RESPONSE_TIMEOUT: Duration = Duration::from_secs(600);
/// How often a read is tried within its time.
const READS: u32 = 3;
/// Before a read is tried again; twice as long before the next time.
const PAUSE: Duration = Duration::from_millis(50);
/// The longest error document that is read.
const ERROR_MAX: usize = 64 << 10;
/// The longest other document.
pub const DOCUMENT_MAX: usize = 8 << 20;
/// A 404 without a word is believed if the bucket has answered so recently.
const BUCKET_CONFIRMATION_TTL: Duration = Duration::from_secs(10);
/// How long a connection is kept that nobody uses.
const IDLE: Duration = Duration::from_secs(20);
/// What a connection reads at once.
const PIECE: usize = 256 << 10;

/// What goes out.
pub type UpstreamBody = UnsyncBoxBody<Bytes, CallError>;

/// What all stores of a process have in common.
pub struct RemoteShared {
    reach: Arc<dyn RemoteNets>,
    clock: Arc<dyn Clock>,
    turns: Scheduler,
    limits: Limits,
    /// Requests under way, to all of them together.
    all: Arc<AdmissionGate>,
    /// Bytes that their answers may pin.
    held: Arc<AdmissionGate>,
    patience: Duration,
}

impl RemoteShared {
    /// Together they may take half of what `limits` says.
    pub fn new(reach: Arc<dyn RemoteNets>, clock: Arc<dyn Clock>, turns: Scheduler, limits: Limits) -> Self {
        let half = Limits { max_in_flight: (limits.max_in_flight / 2).max(1), ..limits.clone() };
        let held = Limits {
            max_in_flight: u64::MAX,
            max_in_flight_bytes: (limits.max_in_flight_bytes / 2).max(limits.body_window * 4),
            ..limits.clone()
        };
        let (all, held) = (Arc::new(AdmissionGate::new(&half)), Arc::new(AdmissionGate::new(&held)));
        Self { reach, clock, turns, all, held, limits, patience: RESPONSE_TIMEOUT }
    }

    /// That waits no longer than this for the head of an answer.
    pub fn with_patience(self, patience: Duration) -> Self {
        Self { patience, ..self }
    }

    /// How other stores are reached.
    pub fn reach(&self) -> &dyn RemoteNets {
        &*self.reach
    }

    /// Unix milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.clock.unix_millis()
    }

    /// The limits of this gateway.
    pub fn limits(&self) -> &Limits {
        &self.limits
    }
}

/// What is sent with a request.
pub enum RequestPayload {
    /// All of it is at hand.
    Whole(Bytes),
    /// It comes while it is sent.
    Streamed {
        /// The bytes, as they stand on the connection.
        body: UpstreamBody,
        /// How many.
        len: u64,
        /// How the signature covers them.
        covered: PayloadSigning,
        /// Whose turn it is.
        progress: StallTimer,
    },
}

/// An answer of success.
pub struct RemoteResponse {
    /// Its head.
    pub head: Parts,
    /// Its body.
    pub body: Incoming,
    /// What it takes up, until it is dropped.
    pub places: RemotePermits,
}

/// What a request takes up: places among the others, and memory for its answer.
pub struct RemotePermits {
    _requests: [AdmissionPermit; 2],
    _bytes: AdmissionPermit,
}

/// Why there is no answer of success.
#[derive(Debug)]
pub enum RemoteRequestError {
    /// The store says so.
    Said(Box<S3Error>),
    /// The store could not be asked, or is not believed.
    Trouble(RemoteError),
}

impl From<RemoteError> for RemoteRequestError {
    fn from(trouble: RemoteError) -> Self {
        Self::Trouble(trouble)
    }
}

impl From<RemoteRequestError> for S3Error {
    fn from(refused: RemoteRequestError) -> Self {
        match refused {
            RemoteRequestError::Said(error) => *error,
            RemoteRequestError::Trouble(trouble) => trouble.into(),
        }
    }
}

/// Another store.
pub struct RemoteStore {
    name: String,
    endpoint: Endpoint,
    signer: RemoteSigner,
    client: Client<Connector, UpstreamBody>,
    breaker: CircuitBreaker,
    own: Arc<AdmissionGate>,
    common: Arc<RemoteShared>,
    /// When buckets there last answered as buckets do.
    certain: Mutex<HashMap<String, Instant>>,
    trouble: Mutex<Option<RemoteError>>,
    _end: DropGuard,
}

impl RemoteStore {
    /// The store that `remote` describes; `secret`: the opened half of our key.
    ///
    /// # Errors
    /// [`RemoteError::Unusable`].
    pub fn new(
        name: &str,
        remote: &Remote,
        secret: SigningSecret,
        common: Arc<RemoteShared>,
    ) -> Result<Self, RemoteError> {
        let unusable = |reason: String| RemoteError::Unusable(reason);
        let endpoint: Endpoint = remote.endpoint.parse().map_err(|error| unusable(format!("{error}")))?;
        let net = match endpoint.secure {
            false => common.reach.plain(),
            true => {
                common.reach.secure(remote.settings.get(&RemoteSetting::Ca).map(String::as_str)).map_err(unusable)?
            }
        };
        let end = CancellationToken::new();
        let connector = Connector { net, address: endpoint.address.as_str().into() };
        let client = Client::builder(ConnectionExecutor { end: end.clone(), turns: common.turns.clone() })
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE)
            .http1_max_buf_size(PIECE)
            .build(connector);
        let quarter = Limits { max_in_flight: (common.limits.max_in_flight / 4).max(1), ..common.limits.clone() };
        Ok(Self {
            name: name.to_owned(),
            endpoint,
            signer: RemoteSigner::new(remote.access_key.clone(), secret, remote.region.clone()),
            client,
            breaker: CircuitBreaker::default(),
            own: Arc::new(AdmissionGate::new(&quarter)),
            common,
            certain: Mutex::default(),
            trouble: Mutex::default(),
            _end: end.drop_guard(),
        })
    }

    /// Whether it is asked over TLS.
    pub fn is_secure(&self) -> bool {
        self.endpoint.secure
    }

    /// Where it is.
    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// What it shares with the others.
    pub fn common(&self) -> &RemoteShared {
        &self.common
    }

    /// What is wrong with it, since it last worked.
    pub fn trouble(&self) -> Option<RemoteError> {
        self.trouble.lock().clone()
    }

    /// Asks something that may be asked again, several times if need be.
    pub async fn read(&self, outgoing: &OutgoingRequest) -> Result<RemoteResponse, RemoteRequestError> {
        let deadline = Instant::now() + self.common.patience;
        let mut pause = PAUSE;
        for _ in 1..READS {
            let left = deadline.saturating_duration_since(Instant::now());
            match self.ask(outgoing, RequestPayload::Whole(Bytes::new()), left).await {
                Err(RemoteRequestError::Trouble(trouble))
                    if trouble.may_pass() && Instant::now() + pause < deadline =>
                {
                    sleep(pause).await;
                    pause *= 2;
                }
                answer => return answer,
            }
        }
        let left = deadline.saturating_duration_since(Instant::now());
        self.ask(outgoing, RequestPayload::Whole(Bytes::new()), left).await
    }

    /// Asks once. What is said in vain was perhaps done.
    pub async fn ask(
        &self,
        outgoing: &OutgoingRequest,
        payload: RequestPayload,
        patience: Duration,
    ) -> Result<RemoteResponse, RemoteRequestError> {
        match self.once(outgoing, payload, patience).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err((head, RemoteErrorResponse::Unclear))) => Err(self.clear_up(outgoing, &head).await),
            Ok(Err((_, RemoteErrorResponse::Said(error)))) => Err(RemoteRequestError::Said(error)),
            Ok(Err((_, RemoteErrorResponse::Trouble(trouble)))) | Err(trouble) => Err(trouble.into()),
        }
    }

    async fn once(
        &self,
        outgoing: &OutgoingRequest,
        payload: RequestPayload,
        patience: Duration,
    ) -> Result<Result<RemoteResponse, (Parts, RemoteErrorResponse)>, RemoteError> {
        let busy = |_| RemoteError::Busy;
        let places = [self.common.all.admit(Some(0)).map_err(busy)?, self.own.admit(Some(0)).map_err(busy)?];
        let attempt = self.breaker.attempt(Instant::now()).ok_or(RemoteError::Resting)?;
        let answered = self.exchange(outgoing, payload, patience).await;
        let judged = match answered {
            Ok(response) => self.judge(outgoing, response, places).await,
            Err(trouble) => Err(trouble),
        };
        let trouble = match &judged {
            Err(trouble) | Ok(Err((_, RemoteErrorResponse::Trouble(trouble)))) => Some(trouble),
            Ok(_) => None,
        };
        match trouble {
            None => {
                attempt.worked();
                self.settle(outgoing, &judged);
            }
            Some(trouble) if trouble.is_its_fault() => {
                attempt.failed(Instant::now());
                self.complain(trouble);
            }
            Some(_) => {}
        }
        judged
    }

    fn settle(
        &self,
        outgoing: &OutgoingRequest,
        judged: &Result<Result<RemoteResponse, (Parts, RemoteErrorResponse)>, RemoteError>,
    ) {
        if self.trouble.lock().take().is_some() {
            tracing::info!(remote = self.name, "works again");
        }
        let speaks = match judged {
            Ok(Ok(_)) => true,
            Ok(Err((_, RemoteErrorResponse::Said(error)))) => *error.code() != s3s::S3ErrorCode::NoSuchBucket,
            Ok(Err(_)) | Err(_) => false,
        };
        if speaks {
            let bucket = bucket_of(&outgoing.path);
            let mut certain = self.certain.lock();
            match certain.get_mut(bucket) {
                Some(at) => *at = Instant::now(),
                None => drop(certain.insert(bucket.to_owned(), Instant::now())),
            }
        }
    }

    /// Notes what is wrong, and logs what is new.
    pub fn complain(&self, trouble: &RemoteError) {
        let before = self.trouble.lock().replace(trouble.clone());
        if before.as_ref() != Some(trouble) {
            tracing::warn!(remote = self.name, "{trouble}");
        }
    }

    async fn exchange(
        &self,
        outgoing: &OutgoingRequest,
        payload: RequestPayload,
        patience: Duration,
    ) -> Result<http::Response<Incoming>, RemoteError> {
        let mut headers = outgoing.headers.clone();
        let host = HeaderValue::from_str(self.endpoint.host.as_str());
        headers.insert(header::HOST, host.map_err(|error| RemoteError::Unusable(error.to_string()))?);
        let (body, len, covered, progress) = match payload {
            RequestPayload::Whole(bytes) => {
                let covered = PayloadSigning::Hash(hex::encode(Sha256::digest(&bytes)));
                let (len, progress) = (bytes.len() as u64, StallTimer::default());
                progress.store();
                (Full::new(bytes).map_err(|never| match never {}).boxed_unsync(), len, covered, progress)
            }
            RequestPayload::Streamed { body, len, covered, progress } => (body, len, covered, progress),
        };
        if len > 0 || matches!(outgoing.method, Method::PUT | Method::POST) {
            headers.insert(header::CONTENT_LENGTH, len.into());
        }
        let said = SignableRequest {
            method: outgoing.method.as_str(),
            path: &outgoing.path,
            query: &outgoing.query,
            covered: &covered,
        };
        let signed = self.signer.sign(&said, &mut headers, self.common.clock.unix_millis());
        signed.map_err(|error| RemoteError::Unusable(error.to_string()))?;
        let uri = Uri::builder()
            .scheme(self.endpoint.scheme())
            .authority(self.endpoint.host.clone())
            .path_and_query(outgoing.target())
            .build()
            .map_err(|error| RemoteError::Unusable(error.to_string()))?;
        let mut request = Request::new(body);
        (*request.method_mut(), *request.uri_mut(), *request.headers_mut()) = (outgoing.method.clone(), uri, headers);
        tokio::select! {
            biased;
            answer = self.client.request(request) => answer.map_err(|error| {
                let cause = innermost(&error);
                match (error.is_connect(), cause.is::<CallError>()) {
                    // Our own body ended, because the client's did or was not what it said.
                    (_, true) => RemoteError::GivenUp,
                    (true, false) => RemoteError::Unreachable(cause.to_string()),
                    (false, false) => RemoteError::Broken(cause.to_string()),
                }
            }),
            () = progress.stalled(patience) => Err(RemoteError::Slow),
        }
    }

    /// Sorts an answer that came; the body of one without success is read here.
    async fn judge(
        &self,
        outgoing: &OutgoingRequest,
        response: http::Response<Incoming>,
        places: [AdmissionPermit; 2],
    ) -> Result<Result<RemoteResponse, (Parts, RemoteErrorResponse)>, RemoteError> {
        let (head, body) = response.into_parts();
        if matches!(
            head.status,
            StatusCode::OK | StatusCode::NO_CONTENT | StatusCode::PARTIAL_CONTENT | StatusCode::NOT_MODIFIED
        ) {
            let len = http_body::Body::size_hint(&body).exact();
            let held = self.common.held.admit(len).map_err(|_| RemoteError::Busy)?;
            return Ok(Ok(RemoteResponse { head, body, places: RemotePermits { _requests: places, _bytes: held } }));
        }
        let read = timeout(RESPONSE_TIMEOUT, Limited::new(body, ERROR_MAX).collect()).await;
        let document = read.ok().and_then(Result::ok).map(|body| body.to_bytes()).unwrap_or_default();
        let verdict = response::judge(&outgoing.method, &head, &document);
        Ok(Err((head, verdict)))
    }

    /// What the answer to a HEAD means, which has no document. A proxy's 404 looks like the store's.
    async fn clear_up(&self, outgoing: &OutgoingRequest, head: &Parts) -> RemoteRequestError {
        let certain = || {
            self.certain.lock().get(bucket_of(&outgoing.path)).is_some_and(|at| at.elapsed() < BUCKET_CONFIRMATION_TTL)
        };
        if let Some(error) = response::of_head(head).filter(|_| certain()) {
            return RemoteRequestError::Said(Box::new(error));
        }
        // The same as a GET, whose error says what it is.
        let mut again = OutgoingRequest { method: Method::GET, ..outgoing.clone() };
        again.headers.entry(header::RANGE).or_insert(HeaderValue::from_static("bytes=0-0"));
        match self.once(&again, RequestPayload::Whole(Bytes::new()), RESPONSE_TIMEOUT).await {
            Ok(Err((_, RemoteErrorResponse::Said(error)))) => RemoteRequestError::Said(error),
            Ok(Err((_, RemoteErrorResponse::Trouble(trouble)))) | Err(trouble) => trouble.into(),
            // It may have come to be meanwhile.
            Ok(Ok(_) | Err((_, RemoteErrorResponse::Unclear))) => RemoteError::Status(head.status).into(),
        }
    }
}

/// The bucket in a path that [`OutgoingRequest`] has made.
fn bucket_of(path: &str) -> &str {
    path.trim_start_matches('/').split('/').next().unwrap_or_default()
}

/// What hyper's errors say is in their causes.
fn innermost<'a>(error: &'a (dyn std::error::Error + 'static)) -> &'a (dyn std::error::Error + 'static) {
    let mut error = error;
    while let Some(cause) = error.source() {
        error = cause;
    }
    error
}

impl RemoteResponse {
    /// The whole body, which is a document.
    pub async fn document(self) -> Result<(Parts, Bytes), RemoteError> {
        let read = timeout(RESPONSE_TIMEOUT, Limited::new(self.body, DOCUMENT_MAX).collect()).await;
        let read = read.map_err(|_| RemoteError::Slow)?;
        let body = read.map_err(|error| RemoteError::Broken(error.to_string()))?;
        Ok((self.head, body.to_bytes()))
    }
}
