//! Requests to Vault's HTTP API, which OpenBao shares.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_wire::seam::{Net, Scheduler};
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;
use zeroize::Zeroizing;

use super::config::{KmsConfig, KmsSecret};
use crate::outbound::{HttpClient, HttpError, OutboundBody, buffered};

/// The deadline of a request, including its redirects.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
/// How often a request is sent at most, because of redirects and broken connections.
const ATTEMPTS: usize = 3;
/// The maximum size of a response in bytes.
const RESPONSE_MAX: usize = 256 << 10;
/// The maximum length of an error message from the server in characters.
const MESSAGE_MAX: usize = 300;

/// The reason why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VaultError {
    #[error("no response from the server: {0}")]
    Unreachable(String),
    /// An error in Vault's own format. Other error responses come from a proxy, and say nothing about keys or tokens.
    #[error("the server returned {status}: {message}")]
    Response { status: StatusCode, message: String },
    #[error("the server returned {0}, which is not a valid response of Vault or OpenBao")]
    Unexpected(StatusCode),
    #[error(
        "a standby node redirected to another host or to plain HTTP; set kms-url to the active node or a load \
         balancer, or enable request forwarding"
    )]
    Redirect,
    #[error("the URL, a mount path, the namespace or the token contains invalid characters")]
    InvalidRequest,
    #[error("failed to sign in: {0}")]
    Login(String),
    #[error("the token has expired or was revoked, or its policy does not allow auth/token/lookup-self")]
    TokenRejected,
    #[error("the circuit breaker is open after repeated failures to reach the server")]
    BreakerOpen,
}

impl VaultError {
    /// The status of an error that Vault itself returned.
    pub fn status(&self) -> Option<StatusCode> {
        if let Self::Response { status, .. } = self { Some(*status) } else { None }
    }

    pub fn is_forbidden(&self) -> bool {
        self.status() == Some(StatusCode::FORBIDDEN)
    }
}

/// The `data` field of a response.
#[derive(Deserialize)]
pub struct Data<T> {
    pub data: T,
}

#[derive(Deserialize)]
struct Errors {
    errors: Vec<String>,
}

/// The connections to one server. Paths are relative to `/v1/`.
pub struct VaultClient {
    http: HttpClient,
    url: String,
    namespace: Option<String>,
}

impl VaultClient {
    pub fn new(config: &KmsConfig, net: Arc<dyn Net>, scheduler: Scheduler) -> Self {
        let url = config.url.trim_end_matches('/').to_owned();
        Self { http: HttpClient::pooled(net, scheduler), url, namespace: config.namespace.clone() }
    }

    pub async fn get<T: DeserializeOwned>(&self, path: &str, token: &KmsSecret) -> Result<T, VaultError> {
        self.call(Method::GET, path, Some(token), Bytes::new()).await
    }

    /// Posts a JSON object with these fields.
    pub async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        token: Option<&KmsSecret>,
        fields: &[(&str, &str)],
    ) -> Result<T, VaultError> {
        self.call(Method::POST, path, token, json_object(fields)).await
    }

    async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        token: Option<&KmsSecret>,
        body: Bytes,
    ) -> Result<T, VaultError> {
        let exchange = async {
            let response = self.send(method, path, token, body).await?;
            let status = response.status();
            match Limited::new(response.into_body(), RESPONSE_MAX).collect().await {
                Ok(body) => Ok((status, Zeroizing::new(Vec::<u8>::from(body.to_bytes())))),
                Err(error) => Err(VaultError::Unreachable(error.to_string())),
            }
        };
        let late = |_| VaultError::Unreachable(format!("timed out after {REQUEST_TIMEOUT:?}"));
        let (status, body) = timeout(REQUEST_TIMEOUT, exchange).await.map_err(late)??;
        parse(status, &body)
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        token: Option<&KmsSecret>,
        body: Bytes,
    ) -> Result<Response<Incoming>, VaultError> {
        let mut uri: Uri = format!("{}/v1/{path}", self.url).parse().map_err(|_| VaultError::InvalidRequest)?;
        let mut attempts = 0;
        loop {
            attempts += 1;
            let request = self.request(&method, &uri, token, body.clone()).map_err(|_| VaultError::InvalidRequest)?;
            match self.http.send(request).await {
                Ok(response) if response.status() != StatusCode::TEMPORARY_REDIRECT => return Ok(response),
                Ok(response) => {
                    let location = response.headers().get(header::LOCATION).filter(|_| attempts < ATTEMPTS);
                    uri = location.and_then(|location| redirected(&uri, location)).ok_or(VaultError::Redirect)?;
                }
                // The server may have closed a pooled connection. Every request here is safe to repeat.
                Err(HttpError::Broken(_)) if attempts < ATTEMPTS => {}
                Err(error) => return Err(VaultError::Unreachable(error.to_string())),
            }
        }
    }

    fn request(
        &self,
        method: &Method,
        uri: &Uri,
        token: Option<&KmsSecret>,
        body: Bytes,
    ) -> Result<Request<OutboundBody>, http::Error> {
        let mut request = Request::builder()
            .method(method.clone())
            .uri(uri.clone())
            .header(header::CONTENT_TYPE, "application/json")
            // Vault Agent and Vault Proxy can be configured to require this header.
            .header("x-vault-request", "true");
        if let Some(namespace) = &self.namespace {
            request = request.header("x-vault-namespace", namespace.as_str());
        }
        if let Some(token) = token {
            let bytes = Bytes::from_owner(Zeroizing::new(token.expose().as_bytes().to_vec()));
            let mut value = HeaderValue::from_maybe_shared(bytes)?;
            value.set_sensitive(true);
            request = request.header("x-vault-token", value);
        }
        request.body(buffered(body))
    }
}

fn json_object(fields: &[(&str, &str)]) -> Bytes {
    // A vector that grows would leave copies of credentials behind.
    let capacity = fields.iter().map(|(name, value)| name.len() + value.len() + 16).sum::<usize>() + 2;
    let mut json = Zeroizing::new(Vec::<u8>::with_capacity(capacity));
    let object: BTreeMap<&str, &str> = fields.iter().copied().collect();
    serde_json::to_writer(&mut *json, &object).expect("a map of strings is valid JSON");
    Bytes::from_owner(json)
}

/// The parser's own errors are discarded, because they can quote a key or a token.
fn parse<T: DeserializeOwned>(status: StatusCode, body: &[u8]) -> Result<T, VaultError> {
    if status == StatusCode::OK {
        return serde_json::from_slice(body).map_err(|_| VaultError::Unexpected(status));
    }
    let Errors { errors } = serde_json::from_slice(body).map_err(|_| VaultError::Unexpected(status))?;
    // Vault formats some errors as lists: "1 error occurred:\n\t* permission denied\n\n".
    let lines = errors.iter().flat_map(|error| error.lines()).map(|line| line.trim().trim_start_matches("* "));
    let lines: Vec<_> = lines.filter(|line| !line.is_empty() && !line.ends_with(" occurred:")).collect();
    let message = lines.join("; ").chars().filter(|c| !c.is_control()).take(MESSAGE_MAX).collect();
    Err(VaultError::Response { status, message })
}

/// The URL at which to repeat a request that a standby node redirected. The request contains credentials, so it only
/// goes to the configured host, over TLS, and with its original path.
fn redirected(from: &Uri, location: &HeaderValue) -> Option<Uri> {
    let to: Uri = location.to_str().ok()?.parse().ok()?;
    let host = from.host()?;
    let encrypted = [from, &to].iter().all(|uri| uri.scheme_str() == Some("https"));
    if !encrypted || !to.host()?.eq_ignore_ascii_case(host) {
        return None;
    }
    format!("https://{host}:{}{}", to.port_u16().unwrap_or(443), from.path()).parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirects_stay_on_the_host_and_on_tls() {
        let follow = |from: &'static str, to: &'static str| {
            redirected(&Uri::from_static(from), &HeaderValue::from_static(to)).map(|uri| uri.to_string())
        };
        let from = "https://vault.test:8200/v1/a";
        assert_eq!(follow(from, "https://VAULT.test:8300/v1/b").unwrap(), "https://vault.test:8300/v1/a");
        for to in ["http://vault.test:8200/v1/a", "https://other.test/", "https://vault.test@other.test/", "/v1/a"] {
            assert_eq!(follow(from, to), None, "{to}");
        }
        assert_eq!(follow("http://localhost:8200/v1/a", "https://localhost:8300/v1/a"), None);
    }

    #[test]
    fn only_errors_in_vaults_format_have_a_status() {
        let list = br#"{"errors":["2 errors occurred:\n\t* permission denied\n\t* invalid token\n\n"]}"#;
        let error = parse::<()>(StatusCode::FORBIDDEN, list).unwrap_err();
        assert_eq!(error.to_string(), "the server returned 403 Forbidden: permission denied; invalid token");
        assert_eq!(parse::<()>(StatusCode::FORBIDDEN, b"<html>").unwrap_err().status(), None);
    }
}
