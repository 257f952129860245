//! The client of the admin API, which commands use.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use holdfast_gateway_store::outbound::{HttpClient, HttpError, buffered};
use holdfast_wire::seam::Net;
use http::{HeaderMap, Method, Request, Response, StatusCode, Uri, header};
use http_body_util::{BodyDataStream, BodyExt, Limited};
use hyper::body::Incoming;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::listing::BucketListing;
use crate::cluster::status::ClusterStatus;
use crate::config::ClientConfig;
use crate::tls::{self, Dialer, Sources, TlsError, TlsNet};

const TIMEOUT: Duration = Duration::from_secs(15);
const RESPONSE_MAX: usize = 64 << 20;

/// A failed call to the admin API. Each message is one line.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("{0:?} is not a valid admin URL: expected http://HOST:PORT or https://HOST:PORT")]
    Url(String),
    #[error("{0:?} uses https: specify the CA bundle that verifies it with --ca or HOLDFAST_CA")]
    MissingCa(String),
    #[error("--ca: {0}")]
    Authority(#[from] TlsError),
    #[error("cannot reach the admin API at {url}: {reason} (select another node with --admin or HOLDFAST_ADMIN)")]
    Unreachable { url: String, reason: String },
    /// The API responded with an error.
    #[error("{0}")]
    Refused(String),
    /// The API responded with 400.
    #[error("{0}")]
    Invalid(String),

    /// The error for a response that cannot be parsed.
    #[error("the response from {url} does not match this version's admin API (its default port is 9001)")]
    UnexpectedResponse { url: String },
}

pub struct AdminClient {
    net: Arc<dyn Net>,
    config: ClientConfig,
    authority: String,
}

impl AdminClient {
    pub fn new(net: Arc<dyn Net>, config: ClientConfig, sources: &Sources) -> Result<AdminClient, ClientError> {
        let bad = || ClientError::Url(config.admin.clone());
        let url: Uri = config.admin.parse().map_err(|_| bad())?;
        let secure = match url.scheme_str() {
            Some("http") => false,
            Some("https") => true,
            _ => return Err(bad()),
        };
        let authority = url.authority().filter(|_| matches!(url.path(), "" | "/")).ok_or_else(bad)?;
        let port = if secure { 443 } else { 80 };
        let authority = if authority.port().is_some() { authority.to_string() } else { format!("{authority}:{port}") };
        let net: Arc<dyn Net> = if secure {
            let ca = config.ca.as_ref().ok_or_else(|| ClientError::MissingCa(config.admin.clone()))?;
            let dialer = Dialer::new(&sources.clock, tls::authorities(sources, ca)?, None);
            Arc::new(TlsNet { inner: net, dialer: Arc::new(dialer) })
        } else {
            net
        };
        Ok(AdminClient { net, config, authority })
    }

    /// The `name` setting, which identifies the local node.
    pub fn name(&self) -> Option<&str> {
        self.config.name.as_deref()
    }

    pub async fn status(&self) -> Result<ClusterStatus, ClientError> {
        self.get("/v1/cluster").await
    }

    /// Posts `body` to `path` and discards the response.
    pub async fn post(&self, path: &str, body: &impl Serialize) -> Result<(), ClientError> {
        let body = serde_json::to_vec(body).expect("requests are always serializable");
        self.call(Method::POST, path, body.into()).await.map(drop)
    }

    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        let reply = self.call(Method::GET, path, Bytes::new()).await?;
        serde_json::from_slice(&reply).map_err(|_| self.unexpected_response())
    }

    /// Reads all pages of a [`BucketListing`]. Release 0.2.0 responds with the whole list instead.
    pub async fn get_pages<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        holdfast_wire::needed_for_protocol!(5);
        let separator = if path.contains('?') { '&' } else { '?' };
        let mut all = Vec::new();
        let mut next = Some(String::new());
        while let Some(after) = next.take() {
            // A bucket's name needs no escaping.
            match self.get::<BucketListing<serde_json::Value>>(&format!("{path}{separator}after={after}")).await? {
                BucketListing::Whole(whole) => all = whole,
                BucketListing::Page { buckets, next: following } => {
                    all.extend(buckets);
                    next = following;
                }
            }
        }
        serde_json::from_value(serde_json::Value::Array(all)).map_err(|_| self.unexpected_response())
    }

    /// Posts `body` to `path` and parses the response.
    pub async fn request<T: DeserializeOwned>(&self, path: &str, body: &impl Serialize) -> Result<T, ClientError> {
        self.request_within(TIMEOUT, path, body).await
    }

    /// Like [`request`](Self::request), for a change that may take as long as `limit`.
    pub async fn request_within<T: DeserializeOwned>(
        &self,
        limit: Duration,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, ClientError> {
        let body = serde_json::to_vec(body).expect("requests are always serializable");
        let reply = self.call_within(limit, Method::POST, path, body.into()).await?;
        serde_json::from_slice(&reply).map_err(|_| self.unexpected_response())
    }

    /// Sends any request and returns the response as JSON.
    pub async fn raw(&self, method: Method, path: &str, body: Vec<u8>) -> Result<serde_json::Value, ClientError> {
        let reply = self.call(method, path, body.into()).await?;
        serde_json::from_slice(&reply).map_err(|_| self.unexpected_response())
    }

    /// The error for a response that cannot be parsed.
    pub fn unexpected_response(&self) -> ClientError {
        ClientError::UnexpectedResponse { url: self.config.admin.clone() }
    }

    pub fn unreachable(&self, reason: impl ToString) -> ClientError {
        ClientError::Unreachable { url: self.config.admin.clone(), reason: reason.to_string() }
    }

    async fn call(&self, method: Method, path: &str, body: Bytes) -> Result<Bytes, ClientError> {
        self.call_within(TIMEOUT, method, path, body).await
    }

    async fn call_within(
        &self,
        limit: Duration,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<Bytes, ClientError> {
        let (status, reply) = timeout(limit, self.exchange(method, path, body))
            .await
            .map_err(|_| self.unreachable("the request timed out"))??;
        if status == StatusCode::OK {
            return Ok(reply);
        }
        let reply: serde_json::Value = serde_json::from_slice(&reply).map_err(|_| self.unexpected_response())?;
        let reason = reply["error"].as_str().ok_or_else(|| self.unexpected_response())?.to_owned();
        let invalid = status == StatusCode::BAD_REQUEST;
        Err(if invalid { ClientError::Invalid(reason) } else { ClientError::Refused(reason) })
    }

    /// Starts a streaming GET request. Returns the response headers and the body.
    pub async fn stream(
        &self,
        path: &str,
    ) -> Result<(HeaderMap, BoxStream<'static, Result<Bytes, ClientError>>), ClientError> {
        self.open(Method::GET, path, Bytes::new()).await
    }

    /// Posts `body` to `path`, and returns the body of the response as it arrives.
    pub async fn request_stream(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> Result<BoxStream<'static, Result<Bytes, ClientError>>, ClientError> {
        let body = serde_json::to_vec(body).expect("requests are always serializable");
        Ok(self.open(Method::POST, path, body.into()).await?.1)
    }

    async fn open(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<(HeaderMap, BoxStream<'static, Result<Bytes, ClientError>>), ClientError> {
        let sent = timeout(TIMEOUT, self.send(method, path, body));
        let (response, client) = sent.await.map_err(|_| self.unreachable("the request timed out"))??;
        if response.status() != StatusCode::OK {
            return Err(self.refused(Limited::new(response.into_body(), RESPONSE_MAX)).await);
        }
        let (parts, body) = response.into_parts();
        let url = self.config.admin.clone();
        let bytes = BodyDataStream::new(body).map(move |bytes| {
            // The connection lives as long as its stream.
            let _client = &client;
            bytes.map_err(|error| ClientError::Unreachable { url: url.clone(), reason: error.to_string() })
        });
        Ok((parts.headers, bytes.boxed()))
    }

    async fn refused(&self, body: Limited<Incoming>) -> ClientError {
        let Ok(reply) = body.collect().await else { return self.unexpected_response() };
        let reply: Result<serde_json::Value, _> = serde_json::from_slice(&reply.to_bytes());
        match reply.ok().and_then(|reply| reply["error"].as_str().map(str::to_owned)) {
            Some(refusal) => ClientError::Refused(refusal),
            None => self.unexpected_response(),
        }
    }

    async fn exchange(&self, method: Method, path: &str, body: Bytes) -> Result<(StatusCode, Bytes), ClientError> {
        let (response, _client) = self.send(method, path, body).await?;
        let status = response.status();
        let body = Limited::new(response.into_body(), RESPONSE_MAX)
            .collect()
            .await
            .map_err(|error| self.unreachable(error))?;
        Ok((status, body.to_bytes()))
    }

    /// Sends a request. Dropping the returned client closes the connection.
    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<(Response<Incoming>, HttpClient), ClientError> {
        let mut request = Request::builder()
            .method(method)
            .uri(format!("http://{}{path}", self.authority))
            .header(header::HOST, &self.authority)
            .header(header::CONTENT_TYPE, "application/json");
        if let Some(token) = &self.config.token {
            request = request.header(header::AUTHORIZATION, format!("Bearer {}", token.reveal()));
        }
        let request = request.body(buffered(body)).map_err(|_| ClientError::Url(self.config.admin.clone()))?;
        let client = HttpClient::new(self.net.clone());
        let response = client.send(request).await.map_err(|error| match error {
            // A port with TLS responds to plain HTTP with an alert, or closes the connection.
            HttpError::Broken(reason) if self.config.admin.starts_with("http://") => {
                self.unreachable(format!("{reason}; if the port has TLS, use https:// and --ca"))
            }
            error => self.unreachable(error),
        })?;
        Ok((response, client))
    }
}

#[cfg(test)]
mod tests {
    use holdfast_replica::file::RealFiles;
    use holdfast_wire::seam::{SystemClock, TcpNet};

    use super::*;
    use crate::admin::tests::server;
    use crate::cluster::status::tests::healthy;
    use crate::cluster::tests::cluster;
    use crate::config::Secret;
    use crate::http::serve;

    fn client(admin: &str, token: Option<&str>) -> Result<AdminClient, ClientError> {
        let config = ClientConfig { admin: admin.to_owned(), token: token.map(Secret::new), ca: None, name: None };
        let sources = Sources { files: Arc::new(RealFiles), clock: Arc::new(SystemClock) };
        AdminClient::new(Arc::new(TcpNet), config, &sources)
    }

    #[tokio::test]
    async fn client_and_api_understand_each_other() {
        let listener = TcpNet.listen("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let api = server(Some(healthy()), Some("sixteen-letters!"));
        let server =
            serve(listener, false, Arc::new(api), (&Default::default(), &[]), &holdfast_wire::seam::Seams::real());

        let right = client(&url, Some("sixteen-letters!")).unwrap();
        assert_eq!(right.status().await.unwrap(), ClusterStatus::of(&cluster(Some(healthy())).view().unwrap()));
        let refused = right.post("/v1/cluster/remove-node", &serde_json::json!({ "node": "n9" })).await;
        assert_eq!(refused.unwrap_err().to_string(), "node n9 does not exist");
        let refused = client(&url, None).unwrap().status().await.unwrap_err().to_string();
        assert!(refused.contains("HOLDFAST_ADMIN_TOKEN"), "{refused}");
        server.stop().await;
        let error = right.status().await.unwrap_err();
        assert!(matches!(error, ClientError::Unreachable { .. }), "{error}");
    }

    #[tokio::test]
    async fn plain_http_to_a_port_with_tls_suggests_https() {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};

        const TLS_ALERT: [u8; 7] = [0x15, 3, 3, 0, 2, 2, 50];
        let listener = TcpNet.listen("127.0.0.1:0").await.unwrap();
        let client = client(&format!("http://{}", listener.local_addr().unwrap()), None).unwrap();
        let respond = async {
            let (mut connection, _) = listener.accept().await.unwrap();
            connection.read_u8().await.unwrap();
            connection.write_all(&TLS_ALERT).await.unwrap();
            connection
        };

        let (status, _connection) = tokio::join!(client.status(), respond);

        let message = status.unwrap_err().to_string();
        assert!(message.contains("use https:// and --ca"), "{message}");
    }

    #[test]
    fn only_admin_api_urls_are_accepted() {
        assert_eq!(client("http://n1", None).unwrap().authority, "n1:80");
        assert_eq!(client("http://[::1]:9001/", None).unwrap().authority, "[::1]:9001");
        for url in ["n1:9001", "https://n1:9001", "http://n1:9001/v1", ""] {
            assert!(client(url, None).is_err(), "{url}");
        }
    }
}
