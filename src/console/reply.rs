//! Responses of the console. Only its own static files may act as a page, script or style sheet of its origin.

use holdfast_gateway::front::{BodyError, FrontendBody};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, header};
use tokio_util::sync::CancellationToken;

use crate::admin::AdminError;
use crate::http::{self as small, HttpBody};

/// Sandboxes all other responses, in case a browser renders one as a page.
const NOTHING: HeaderValue = HeaderValue::from_static("default-src 'none'; sandbox");
const NO_STORE: HeaderValue = HeaderValue::from_static("no-store");
const OWN_ORIGIN: HeaderValue = HeaderValue::from_static("same-origin");
const NO_SNIFF: HeaderValue = HeaderValue::from_static("nosniff");

/// An error response: status and message.
#[derive(Debug)]
pub struct ConsoleError(pub StatusCode, pub String);

impl ConsoleError {
    /// 400.
    pub fn bad(message: impl Into<String>) -> Self {
        Self(StatusCode::BAD_REQUEST, message.into())
    }

    /// 403.
    pub fn forbidden(message: impl Into<String>) -> Self {
        Self(StatusCode::FORBIDDEN, message.into())
    }

    /// 401: the user has to sign in (again).
    pub fn nobody() -> Self {
        Self(StatusCode::UNAUTHORIZED, "not signed in".to_owned())
    }

    /// 503.
    pub fn busy() -> Self {
        Self(StatusCode::SERVICE_UNAVAILABLE, "the cluster is temporarily unavailable; try again".to_owned())
    }
}

impl From<BodyError> for ConsoleError {
    fn from(error: BodyError) -> Self {
        Self(small::body_status(&error), error.to_string())
    }
}

impl From<AdminError> for ConsoleError {
    fn from(error: AdminError) -> Self {
        Self(error.status(), error.to_string())
    }
}

impl From<ConsoleError> for Response<HttpBody> {
    fn from(ConsoleError(status, message): ConsoleError) -> Self {
        small::error(status, &message)
    }
}

/// Converts a response of the internal HTTP server. A streaming body ends at `stop`.
pub fn reply(response: Response<HttpBody>, stop: &CancellationToken) -> Response<FrontendBody> {
    response.map(|content| content.body(stop.clone()))
}

/// Adds the security headers that every response carries.
pub fn harden(headers: &mut HeaderMap) {
    let absent = |headers: &mut HeaderMap, name: HeaderName, value| {
        headers.entry(name).or_insert(value);
    };
    absent(headers, header::CACHE_CONTROL, NO_STORE);
    absent(headers, header::CONTENT_SECURITY_POLICY, NOTHING);
    headers.insert("cross-origin-resource-policy", OWN_ORIGIN);
    headers.insert(header::REFERRER_POLICY, OWN_ORIGIN);
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, NO_SNIFF);
}
