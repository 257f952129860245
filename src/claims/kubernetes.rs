//! A client for the few calls to the Kubernetes API that claims and `holdfast kubernetes` need.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_gateway_store::outbound::{HttpClient, buffered, retry_after};
use holdfast_replica::file::{self, Files};
use holdfast_wire::seam::{Clock, Net, Seams};
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::{Instant, sleep_until, timeout};

use super::claim::ClaimId;
use super::json;
use crate::tls::{Dialer, Sources, TlsError, TlsNet};

/// The timeout of a response's head, and again of its body.
const TIMEOUT: Duration = Duration::from_secs(15);
/// The longest `Retry-After` that is obeyed.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// How often a request is sent while the server responds with 429 and `Retry-After`.
const ATTEMPTS_MAX: u32 = 5;
/// The maximum size of an object as JSON, in bytes. It is twice what etcd stores by default.
pub const OBJECT_MAX: usize = 3 << 20;
/// The number of objects in a page of a list.
pub const PAGE_SIZE: usize = 32;

/// The kinds of objects that are watched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Claims,
    Records,
    Classes,
}

impl Kind {
    pub fn plural(self) -> &'static str {
        match self {
            Self::Claims => "objectbucketclaims",
            Self::Records => "objectbuckets",
            Self::Classes => "storageclasses",
        }
    }

    /// The path of all objects of this kind.
    pub fn path(self) -> String {
        let group = if self == Self::Classes { "storage.k8s.io/v1" } else { "objectbucket.io/v1alpha1" };
        format!("/apis/{group}/{}", self.plural())
    }
}

pub fn claim_path(claim: &ClaimId) -> String {
    format!("/apis/objectbucket.io/v1alpha1/namespaces/{}/objectbucketclaims/{}", claim.namespace, claim.name)
}

/// The path of the `secrets`, `configmaps` or `events` in a claim's namespace.
pub fn core_path(claim: &ClaimId, plural: &str) -> String {
    format!("/api/v1/namespaces/{}/{plural}", claim.namespace)
}

#[derive(Debug, thiserror::Error)]
pub enum KubernetesError {
    #[error("cannot read the service account's token {}: {reason}", path.display())]
    Token { path: PathBuf, reason: String },
    /// The request may have been executed.
    #[error("no response from the Kubernetes API: {0}")]
    Unanswered(String),
    #[error("the Kubernetes API returned {code}: {message}")]
    Refused {
        code: StatusCode,
        /// The cause, for programs.
        reason: String,
        message: String,
        /// Whether the response is about an object, as opposed to a path or a kind that the server does not know.
        names_object: bool,
    },
    #[error("the Kubernetes API returned an unexpected response")]
    Malformed,
}

impl KubernetesError {
    /// Reads a `Status` object.
    pub fn refused(code: StatusCode, status: &Value) -> Self {
        let message = status["message"].as_str().unwrap_or("no reason given").chars().take(500).collect();
        let reason = status["reason"].as_str().unwrap_or_default().to_owned();
        Self::Refused { code, reason, message, names_object: status["details"]["name"].is_string() }
    }

    pub fn unanswered(reason: impl ToString) -> Self {
        Self::Unanswered(reason.to_string())
    }

    pub fn is(&self, status: StatusCode) -> bool {
        matches!(self, Self::Refused { code, .. } if *code == status)
    }
}

pub struct Kubernetes {
    client: HttpClient,
    url: String,
    files: Arc<dyn Files>,
    /// The kubelet replaces this file before the token expires, so it is read for every request.
    token: PathBuf,
    clock: Arc<dyn Clock>,
    /// No request is sent before this time, because a response has asked for a pause.
    paused_until: Mutex<Instant>,
}

impl Kubernetes {
    /// `service_account` is the directory with the files `token` and `ca.crt`.
    pub fn new(url: &str, service_account: &Path, seams: &Seams, sources: Sources) -> Result<Self, TlsError> {
        let mut net: Arc<dyn Net> = seams.net.clone();
        if url.starts_with("https://") {
            let dialer = Dialer::from_bundles(&sources, &[service_account.join("ca.crt")])?;
            net = Arc::new(TlsNet { inner: net, dialer: Arc::new(dialer) });
        }
        Ok(Self {
            client: HttpClient::pooled(net, seams.turns.clone()),
            url: url.to_owned(),
            files: sources.files,
            token: service_account.join("token"),
            clock: sources.clock,
            paused_until: Mutex::new(Instant::now()),
        })
    }

    /// Reads an object. Returns `None` only if the server says that this very object does not exist.
    pub async fn get(&self, path: &str) -> Result<Option<Value>, KubernetesError> {
        match self.call(Method::GET, path, None).await {
            Err(KubernetesError::Refused { code: StatusCode::NOT_FOUND, names_object: true, .. }) => Ok(None),
            result => result.map(Some),
        }
    }

    /// Creates an object. Returns `false` if its name is taken.
    pub async fn create(&self, path: &str, object: &Value) -> Result<bool, KubernetesError> {
        match self.call(Method::POST, path, Some(object)).await {
            Err(KubernetesError::Refused { reason, .. }) if reason == "AlreadyExists" => Ok(false),
            result => result.map(|_| true),
        }
    }

    /// Sends a request and parses its response. The body of a `PATCH` is a JSON merge patch (RFC 7386).
    pub async fn call(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Value, KubernetesError> {
        self.call_as(method, path, body).await
    }

    /// Like [`call`](Self::call), for a response of any type.
    pub async fn call_as<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<T, KubernetesError> {
        let response = self.send(method, path, body).await?;
        json::parse(&read(response, OBJECT_MAX * PAGE_SIZE).await?)
    }

    /// Starts a watch. The caller sets the deadline for its body.
    pub async fn stream(&self, path: &str) -> Result<Incoming, KubernetesError> {
        self.send(Method::GET, path, None).await
    }

    /// Returns the body of a successful response. Only 429 is repeated, because it proves that nothing was executed.
    async fn send(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Incoming, KubernetesError> {
        let mut attempts = 0;
        loop {
            self.await_pause().await;
            let (head, response) = self.send_once(method.clone(), path, body).await?.into_parts();
            if head.status.is_success() {
                return Ok(response);
            }

            let pause = retry_after(&head.headers, self.clock.unix_millis());
            if let Some(pause) = pause {
                self.pause_for(pause);
            }

            attempts += 1;
            let status: Value = serde_json::from_slice(&read(response, OBJECT_MAX).await?).unwrap_or_default();
            if head.status != StatusCode::TOO_MANY_REQUESTS || pause.is_none() || attempts == ATTEMPTS_MAX {
                return Err(KubernetesError::refused(head.status, &status));
            }
        }
    }

    fn pause_for(&self, length: Duration) {
        let mut until = self.paused_until.lock();
        *until = (*until).max(Instant::now() + length.min(PAUSE_MAX));
    }

    /// Another response may extend the pause in the meantime.
    async fn await_pause(&self) {
        loop {
            let until = *self.paused_until.lock();
            if until <= Instant::now() {
                return;
            }
            sleep_until(until).await;
        }
    }

    async fn send_once(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Response<Incoming>, KubernetesError> {
        let content_type = if method == Method::PATCH { "application/merge-patch+json" } else { "application/json" };
        let request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.url))
            .header(header::AUTHORIZATION, format!("Bearer {}", self.token()?))
            .header(header::ACCEPT, "application/json")
            .header(header::CONTENT_TYPE, content_type)
            .header(header::USER_AGENT, "holdfast-claims")
            .body(buffered(body.map(Value::to_string).unwrap_or_default()))
            .map_err(KubernetesError::unanswered)?;
        let response = timeout(TIMEOUT, self.client.send(request)).await.map_err(KubernetesError::unanswered)?;
        response.map_err(KubernetesError::unanswered)
    }

    fn token(&self) -> Result<String, KubernetesError> {
        let unreadable = |reason: String| KubernetesError::Token { path: self.token.clone(), reason };
        let bytes = file::read(&*self.files, &self.token).map_err(|error| unreadable(error.to_string()))?;
        let bytes = bytes.ok_or_else(|| unreadable("the file does not exist".to_owned()))?;
        Ok(String::from_utf8_lossy(&bytes).trim().to_owned())
    }
}

async fn read(body: Incoming, limit: usize) -> Result<Bytes, KubernetesError> {
    let collected = timeout(TIMEOUT, Limited::new(body, limit).collect()).await.map_err(KubernetesError::unanswered)?;
    Ok(collected.map_err(KubernetesError::unanswered)?.to_bytes())
}
