//! Fetches small documents over HTTP, such as an identity provider's keys and tokens, or the load of another cluster.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_gateway_protocol::document_limits::PROVIDER_BYTES;
use holdfast_wire::seam::Net;
use http::{Method, Request, StatusCode, Uri, header};
use http_body_util::{BodyExt, Limited};

use super::{HttpClient, buffered};

const FORM: &str = "application/x-www-form-urlencoded";

/// A form to post.
pub struct PostedForm {
    /// The URL-encoded fields.
    pub body: String,
    /// The value of the `Authorization` header.
    pub authorization: Option<String>,
}

/// Fetches a URL. `net` provides the network, given whether the scheme is https.
///
/// # Errors
/// Returns a message that describes the failure.
pub async fn get(url: &str, net: impl FnOnce(bool) -> Result<Arc<dyn Net>, String>) -> Result<Bytes, String> {
    ask(url, None, net).await
}

/// Like [`get`], but posts `form` if there is one.
pub async fn ask(
    url: &str,
    form: Option<PostedForm>,
    net: impl FnOnce(bool) -> Result<Arc<dyn Net>, String>,
) -> Result<Bytes, String> {
    let uri: Uri = url.parse().map_err(|_| "invalid URL".to_owned())?;
    let net = match uri.scheme_str() {
        Some("http") => net(false)?,
        Some("https") => net(true)?,
        _ => return Err("the URL must start with http:// or https://".to_owned()),
    };
    let mut request = Request::get(uri).header(header::CONNECTION, "close");
    let posts = form.is_some();
    let mut body = String::new();
    if let Some(form) = form {
        request = request.method(Method::POST).header(header::CONTENT_TYPE, FORM);
        if let Some(value) = form.authorization {
            request = request.header(header::AUTHORIZATION, value);
        }
        body = form.body;
    }
    let request = request.body(buffered(body)).map_err(|error| error.to_string())?;
    let client = HttpClient::new(net);
    let response = client.send(request).await.map_err(|error| error.to_string())?;
    let status = response.status();
    if status != StatusCode::OK && !posts {
        return Err(format!("the server returned {status}"));
    }
    let body = Limited::new(response.into_body(), PROVIDER_BYTES).collect().await;
    let body = body.map_err(|error| match error.is::<http_body_util::LengthLimitError>() {
        true => format!("the response has more than {PROVIDER_BYTES} bytes"),
        false => error.to_string(),
    });
    let body = body?.to_bytes();
    if status != StatusCode::OK {
        // The error response to a form: RFC 6749, section 5.2.
        let error: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
        return Err(format!("the server returned {status}: {}", error["error"].as_str().unwrap_or("no reason given")));
    }
    Ok(body)
}
