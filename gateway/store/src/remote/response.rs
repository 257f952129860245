//! Interprets a remote's responses. An error is passed on to the client only if it certainly comes from S3, and
//! concerns the object and not this cluster's credentials. Pure.

use bytes::Bytes;
use holdfast_gateway_protocol::{error_xml, xml};
use http::response::Parts;
use http::{HeaderMap, HeaderName, Method, StatusCode, header};
use s3s::{S3Error, S3ErrorCode};

use super::request::OutgoingRequest;
use crate::{RemoteError, RemoteMessage, RemoteRequestError};

/// Headers that describe a connection, a host or the responding server. The gateway adds its own.
const DROPPED_HEADERS: [&str; 22] = [
    "alt-svc",
    "clear-site-data",
    "connection",
    "content-security-policy",
    "date",
    "keep-alive",
    "location",
    "nel",
    "proxy-authenticate",
    "public-key-pins",
    "report-to",
    "server",
    "set-cookie",
    "strict-transport-security",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "via",
    "x-amz-bucket-region",
    "x-amz-id-2",
    "x-amz-request-id",
    "x-xss-protection",
];

/// Returns the headers that a client receives.
pub fn headers(theirs: &HeaderMap) -> HeaderMap {
    let passes = |name: &HeaderName| {
        let name = name.as_str();
        !DROPPED_HEADERS.contains(&name) && !name.starts_with("access-control-") && !name.starts_with("x-holdfast-")
    };
    theirs.iter().filter(|(name, _)| passes(name)).map(|(name, value)| (name.clone(), value.clone())).collect()
}

/// The headers of an error that are passed on.
const OF_ERRORS: [HeaderName; 5] = [
    header::ALLOW,
    header::CONTENT_RANGE,
    header::LAST_MODIFIED,
    HeaderName::from_static("x-amz-delete-marker"),
    HeaderName::from_static("x-amz-version-id"),
];

/// Codes that concern this cluster's credentials, clock or region. They would mislead a client.
const OWN_CREDENTIAL_CODES: [&str; 15] = [
    "AccountProblem",
    "AuthorizationHeaderMalformed",
    "AuthorizationQueryParametersError",
    "ExpiredToken",
    "IllegalLocationConstraintException",
    "InvalidAccessKeyId",
    "InvalidSecurity",
    "InvalidToken",
    "MissingSecurityHeader",
    "NotSignedUp",
    "PermanentRedirect",
    "RequestExpired",
    "RequestTimeTooSkewed",
    "SignatureDoesNotMatch",
    "XAmzContentSHA256Mismatch",
];

/// Codes that ask for a retry, whatever their status.
const RETRYABLE_CODES: [&str; 5] =
    ["InternalError", "RequestTimeout", "ServiceUnavailable", "SlowDown", "SlowDownRead"];

/// The meaning of an unsuccessful response.
#[derive(Debug)]
pub enum RemoteErrorResponse {
    /// An error that the client may see.
    Rejected(Box<S3Error>),
    /// A status without an error document.
    Unclear,
    /// An error that the client must not see.
    Failed(RemoteError),
}

/// Interprets an unsuccessful response to a request that was signed for `region`.
pub fn classify(request: &OutgoingRequest, region: &str, head: &Parts, body: &Bytes) -> RemoteErrorResponse {
    let status = head.status;
    let code = Some(body).filter(|body| error_xml::is_error(body)).and_then(|body| error_xml::code(body));
    let misdirected = status.is_redirection() || status == StatusCode::BAD_REQUEST;
    match bucket_region(head, body).filter(|_| misdirected) {
        Some(named) if named != region || status.is_redirection() => {
            return RemoteErrorResponse::Failed(RemoteError::Region(named));
        }
        None if status.is_redirection() => {
            return RemoteErrorResponse::Failed(RemoteError::invalid_response(format!(
                "unexpected redirect ({status})"
            )));
        }
        Some(_) | None => {}
    }
    match code {
        Some(code) if OWN_CREDENTIAL_CODES.contains(&code) => {
            RemoteErrorResponse::Failed(RemoteError::Credentials(code.to_owned()))
        }
        Some("SlowDown" | "SlowDownRead" | "SlowDownWrite") => {
            RemoteErrorResponse::Failed(RemoteError::SlowDown(status))
        }
        Some(code) if RETRYABLE_CODES.contains(&code) => RemoteErrorResponse::Failed(RemoteError::Status(status)),
        Some(_) if status.is_server_error() && status != StatusCode::NOT_IMPLEMENTED => {
            RemoteErrorResponse::Failed(RemoteError::Status(status))
        }
        Some(code) => {
            let mut error = error(head, code);
            // Clients are never sent an error's source.
            error.set_source(Box::new(RemoteMessage(xml::error_message(body))));
            RemoteErrorResponse::Rejected(Box::new(error))
        }
        None if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS => {
            RemoteErrorResponse::Failed(RemoteError::Status(status))
        }
        None if request.method == Method::HEAD || body.is_empty() && of_status(request, head).is_some() => {
            RemoteErrorResponse::Unclear
        }
        None => RemoteErrorResponse::Failed(RemoteError::invalid_response(format!("{status} without an S3 error"))),
    }
}

/// The region that a response names as the bucket's.
fn bucket_region(head: &Parts, body: &[u8]) -> Option<String> {
    let in_document = || Some(std::str::from_utf8(body).ok()?.split_once("<Region>")?.1.split_once('<')?.0);
    let region = head.headers.get("x-amz-bucket-region").and_then(|value| value.to_str().ok()).or_else(in_document)?;
    is_region(region).then(|| region.to_owned())
}

/// Whether a name is safe to use in a signature and a host name.
pub fn is_region(name: &str) -> bool {
    (1..=64).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
}

/// Whether an object was decompressed or otherwise changed on its way out of the store.
pub fn is_transcoded(headers: &HeaderMap) -> bool {
    let weak = headers.get(header::ETAG).is_some_and(|etag| etag.as_bytes().starts_with(b"W/"));
    let stored_gzip = headers.get("x-goog-stored-content-encoding").is_some_and(|encoding| encoding == "gzip");
    weak || !headers.contains_key(header::CONTENT_LENGTH)
        || stored_gzip && !headers.contains_key(header::CONTENT_ENCODING)
}

/// The error codes for bucket configurations that do not exist. Garage reports them with an empty 404.
const ABSENT: [(&str, &str); 8] = [
    ("cors", "NoSuchCORSConfiguration"),
    ("encryption", "ServerSideEncryptionConfigurationNotFoundError"),
    ("lifecycle", "NoSuchLifecycleConfiguration"),
    ("object-lock", "ObjectLockConfigurationNotFoundError"),
    ("policy", "NoSuchBucketPolicy"),
    ("replication", "ReplicationConfigurationNotFoundError"),
    ("tagging", "NoSuchTagSet"),
    ("website", "NoSuchWebsiteConfiguration"),
];

/// The error that a status without a document stands for, provided that it really comes from S3.
pub fn of_status(request: &OutgoingRequest, head: &Parts) -> Option<S3Error> {
    let code = match (&request.method, head.status) {
        (&Method::HEAD, StatusCode::NOT_FOUND) => "NoSuchKey",
        (&Method::HEAD, StatusCode::METHOD_NOT_ALLOWED) => "MethodNotAllowed",
        // Garage sends no document with these.
        (&Method::HEAD | &Method::GET, StatusCode::PRECONDITION_FAILED) => "PreconditionFailed",
        (&Method::HEAD | &Method::GET, StatusCode::RANGE_NOT_SATISFIABLE) => "InvalidRange",
        (&Method::GET, StatusCode::NOT_FOUND) if request.path[1..] == *request.bucket() => {
            ABSENT.iter().find(|(name, _)| request.query.iter().any(|(sent, _)| sent == name))?.1
        }
        _ => return None,
    };
    Some(error(head, code))
}

/// Interprets an error document in a 200 response.
pub fn within(code: &str) -> RemoteRequestError {
    if RETRYABLE_CODES.contains(&code) || OWN_CREDENTIAL_CODES.contains(&code) {
        return RemoteRequestError::Failed(RemoteError::Status(StatusCode::INTERNAL_SERVER_ERROR));
    }
    let code = S3ErrorCode::from_bytes(code.as_bytes()).unwrap_or(S3ErrorCode::InvalidRequest);
    RemoteRequestError::Rejected(Box::new(S3Error::new(code)))
}

/// Rebuilds the error without the remote's message, which may reveal internal details.
fn error(head: &Parts, code: &str) -> S3Error {
    let code = S3ErrorCode::from_bytes(code.as_bytes()).unwrap_or(S3ErrorCode::InvalidRequest);
    let mut error = S3Error::new(code);
    if error.message().is_none() {
        error.set_message("The remote store of this bucket rejected the request.");
    }
    error.set_status_code(head.status);
    let mut kept: HeaderMap =
        OF_ERRORS.into_iter().filter_map(|name| Some((name.clone(), head.headers.get(name)?.clone()))).collect();
    if !kept.is_empty() {
        // These replace the error's default headers.
        kept.insert(header::CONTENT_TYPE, header::HeaderValue::from_static("application/xml"));
        error.set_headers(kept);
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judged(method: Method, status: u16, headers: &[(&'static str, &str)], body: &str) -> String {
        let mut response = http::Response::builder().status(status);
        for (name, value) in headers {
            response = response.header(*name, *value);
        }
        let head = response.body(()).unwrap().into_parts().0;
        match classify(
            &OutgoingRequest::new(method, "b", "k"),
            "us-east-1",
            &head,
            &Bytes::copy_from_slice(body.as_bytes()),
        ) {
            RemoteErrorResponse::Rejected(error) => {
                format!("{} {}", error.code().as_str(), error.status_code().map_or(0, |status| status.as_u16()))
            }
            RemoteErrorResponse::Unclear => "unclear".to_owned(),
            RemoteErrorResponse::Failed(failure) => failure.to_string(),
        }
    }

    #[test]
    fn errors_pass_that_are_about_objects() {
        let of = |status, code: &str| {
            judged(Method::GET, status, &[], &format!("<?xml version=\"1.0\"?><Error><Code>{code}</Code></Error>"))
        };
        for (status, code) in [
            (404, "NoSuchKey"),
            (404, "NoSuchVersion"),
            (412, "PreconditionFailed"),
            (403, "AccessDenied"),
            (403, "QuotaExceeded"),
            (501, "NotImplemented"),
            (409, "SomethingOfTheirs"),
        ] {
            assert_eq!(of(status, code), format!("{code} {status}"));
        }
        for code in ["InvalidAccessKeyId", "SignatureDoesNotMatch", "RequestTimeTooSkewed"] {
            assert_eq!(of(403, code), format!("the remote rejected the credentials: {code}"));
        }
        assert_eq!(of(503, "SlowDown"), "the remote responded with 503 Service Unavailable");
        assert_eq!(of(500, "Whatever"), "the remote responded with 500 Internal Server Error");
    }

    #[test]
    fn a_404_of_anybody_is_no_404_of_an_object() {
        let page = "<html><body>not here</body></html>";
        assert!(judged(Method::GET, 404, &[], page).contains("invalid S3 response"));
        assert!(judged(Method::GET, 404, &[], "").contains("invalid S3 response"));
        assert_eq!(judged(Method::HEAD, 404, &[], ""), "unclear");
        assert!(judged(Method::GET, 302, &[("location", "http://elsewhere/")], "").contains("redirect"));
        assert_eq!(judged(Method::GET, 502, &[], page), "the remote responded with 502 Bad Gateway");
    }

    #[test]
    fn headers_of_hosts_and_connections_do_not_pass() {
        let theirs = [
            ("etag", "\"e\""),
            ("x-amz-meta-a", "1"),
            ("x-new-header", "2"),
            ("set-cookie", "c"),
            ("strict-transport-security", "max-age=1"),
            ("access-control-allow-origin", "*"),
            ("x-amz-request-id", "r"),
            ("transfer-encoding", "chunked"),
        ];
        let theirs: HeaderMap =
            theirs.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
        let mut ours: Vec<_> = headers(&theirs).keys().map(ToString::to_string).collect();
        ours.sort();
        assert_eq!(ours, ["etag", "x-amz-meta-a", "x-new-header"]);
    }
}
