//! A client for `POST /BUCKET?changes`, which the AWS SDK does not know.

use std::sync::Arc;
use std::time::Duration;

use holdfast_gateway_protocol::{error_xml, xml};
use holdfast_gateway_store::outbound::proxy::ProxySettings;
use holdfast_gateway_store::outbound::{HttpClient, OutboundBody, buffered};
use holdfast_gateway_store::remote::endpoint::Endpoint;
use holdfast_gateway_store::remote::request::OutgoingRequest;
use holdfast_gateway_store::remote::{PayloadSigning, RemoteNets, RemoteSecret, RemoteSigner, SignableRequest};
use holdfast_wire::feed::WAIT_MAX;
use holdfast_wire::id::BucketName;
use holdfast_wire::seam::{Clock, OutsideNet, SystemClock};
use http::{Method, Request, StatusCode, header};
use http_body_util::{BodyExt, Limited};
use serde::Deserialize;
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::command::AnyError;
use crate::config::{Secret, WatchConfig};
use crate::host;
use crate::tls::ExternalNets;

/// The timeout of a request, including the gateway's wait for changes.
const TIMEOUT: Duration = Duration::from_secs(WAIT_MAX.as_secs() + 25);
/// The maximum size of a response in bytes.
const RESPONSE_MAX: usize = 64 << 20;

#[derive(Debug, PartialEq, Deserialize)]
pub struct ChangesPage {
    #[serde(rename = "Records")]
    pub records: Vec<Value>,
    pub cursor: String,
}

/// The reason why a request returned no page, with a message for the user.
#[derive(Debug, PartialEq, Eq)]
pub enum ChangesError {
    /// The same request may succeed later.
    Unavailable(String),
    /// The cursor cannot be continued.
    Expired(String),
    Rejected(String),
}

pub struct ChangesClient {
    http: HttpClient,
    endpoint: Endpoint,
    signer: RemoteSigner,
    request: OutgoingRequest,
}

impl ChangesClient {
    pub fn new(config: WatchConfig, bucket: &BucketName, prefix: &str) -> Result<Self, AnyError> {
        let endpoint: Endpoint = config.endpoint.parse()?;
        let proxy = ProxySettings::of(&host::variable);
        let nets = ExternalNets { net: Arc::new(OutsideNet), sources: host::sources(), proxy };
        let ca = config.ca.as_deref().map(String::from_utf8_lossy);
        let net = if endpoint.secure { nets.secure(ca.as_deref())? } else { nets.plain() };
        let secret = RemoteSecret::join(config.secret_key.reveal(), config.session_token.as_ref().map(Secret::reveal));
        let secret = RemoteSecret::parse(&secret).ok_or("the secret key or the session token is not valid")?;
        let request = OutgoingRequest::new(Method::POST, bucket.as_str(), "").with("changes", "");
        let request = request.with("prefix", prefix).with("wait", &WAIT_MAX.as_secs().to_string());
        let signer = RemoteSigner::new(config.access_key, secret, config.region);
        Ok(Self { http: HttpClient::new(net), endpoint, signer, request })
    }

    /// Waits for the changes after `cursor`. If that is empty, returns a cursor for now.
    pub async fn pull(&self, cursor: &str) -> Result<ChangesPage, ChangesError> {
        let request = self.signed(cursor).map_err(|error| ChangesError::Rejected(error.to_string()))?;
        let exchange = async {
            let (head, body) = self.http.send(request).await.map_err(|error| error.to_string())?.into_parts();
            let body = Limited::new(body, RESPONSE_MAX).collect().await.map_err(|error| error.to_string())?;
            Ok::<_, String>((head.status, body.to_bytes()))
        };
        match tokio::time::timeout(TIMEOUT, exchange).await.unwrap_or_else(|_| Err("timed out".to_owned())) {
            Ok((status, body)) => interpret(status, &body),
            Err(cause) => {
                Err(ChangesError::Unavailable(format!("no response from {}: {cause}", self.endpoint.address)))
            }
        }
    }

    fn signed(&self, cursor: &str) -> Result<Request<OutboundBody>, AnyError> {
        let (host, path) = self.endpoint.locate(&self.request.path, None);
        let url = format!("{}://{host}{path}{}", self.endpoint.scheme(), self.request.query_string());
        let request = Request::post(url).header(header::HOST, host).header(header::CONTENT_LENGTH, cursor.len());
        let mut request = request.body(buffered(cursor.to_owned()))?;
        let signing = PayloadSigning::Hash(hex::encode(Sha256::digest(cursor)));
        let signable =
            SignableRequest { method: "POST", path, query: &self.request.query, signing: &signing, region: None };
        self.signer.sign(&signable, request.headers_mut(), SystemClock.unix_millis())?;
        Ok(request)
    }
}

fn interpret(status: StatusCode, body: &[u8]) -> Result<ChangesPage, ChangesError> {
    let message = xml::error_message(body);
    let cause = match error_xml::code(body) {
        Some(code) => format!("{code} ({}): {message}", status.as_u16()),
        None => format!("HTTP status {status}"),
    };
    let not_changes = |_| ChangesError::Rejected("the response is not from a Holdfast gateway".to_owned());
    match status {
        StatusCode::OK => serde_json::from_slice(body).map_err(not_changes),
        // The rest of the message is advice for authors of clients.
        StatusCode::GONE => Err(ChangesError::Expired(message.split(". ").next().unwrap_or_default().to_owned())),
        StatusCode::NOT_IMPLEMENTED => Err(ChangesError::Rejected(cause)),
        StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS => Err(ChangesError::Unavailable(cause)),
        _ if status.is_server_error() => Err(ChangesError::Unavailable(cause)),
        _ => Err(ChangesError::Rejected(cause)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_outages_are_retried() {
        let of = |status, body: &str| interpret(StatusCode::from_u16(status).unwrap(), body.as_bytes());
        let error = "<Error><Code>Code</Code><Message>Cause. Advice.</Message></Error>";
        let page = ChangesPage { records: Vec::new(), cursor: "c".to_owned() };
        assert_eq!(of(200, r#"{"Records":[],"cursor":"c"}"#), Ok(page));
        assert_eq!(of(410, error), Err(ChangesError::Expired("Cause".to_owned())));
        assert_eq!(of(404, error), Err(ChangesError::Rejected("Code (404): Cause. Advice.".to_owned())));
        for (status, body) in [(503, error), (502, "<html>"), (429, "")] {
            assert!(matches!(of(status, body), Err(ChangesError::Unavailable(_))), "{status}");
        }
        for (status, body) in [(200, "<html>"), (403, error), (501, error)] {
            assert!(matches!(of(status, body), Err(ChangesError::Rejected(_))), "{status}");
        }
    }
}
