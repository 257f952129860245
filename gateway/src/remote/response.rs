//! What the other store says, as clients may hear it. An error is passed on if it is certain that S3 gave it, and that it is about the object and not
//! about us. Pure.

use bytes::Bytes;
use http::response::Parts;
use http::{HeaderMap, HeaderName, Method, StatusCode, header};
use s3s::{S3Error, S3ErrorCode};

use super::error::RemoteError;
use super::store::RemoteRequestError;
use crate::guard::error_xml;

/// About a connection, a whole host, or who answered: those of here are added on the way out.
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

/// The headers that a client gets.
pub fn headers(theirs: &HeaderMap) -> HeaderMap {
    let passes = |name: &HeaderName| {
        let name = name.as_str();
        !DROPPED_HEADERS.contains(&name) && !name.starts_with("access-control-") && !name.starts_with("x-holdfast-")
    };
    theirs.iter().filter(|(name, _)| passes(name)).map(|(name, value)| (name.clone(), value.clone())).collect()
}

/// What stays of the headers of an error.
const OF_ERRORS: [HeaderName; 5] = [
    header::ALLOW,
    header::CONTENT_RANGE,
    header::LAST_MODIFIED,
    HeaderName::from_static("x-amz-delete-marker"),
    HeaderName::from_static("x-amz-version-id"),
];

/// Codes that speak of our key, our clock or our region. A client who read them would look for the mistake on its side.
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

/// Codes that say "later", whatever their status.
const RETRYABLE_CODES: [&str; 5] =
    ["InternalError", "RequestTimeout", "ServiceUnavailable", "SlowDown", "SlowDownRead"];

/// What an answer without success says.
#[derive(Debug)]
pub enum RemoteErrorResponse {
    /// Something about the object: the client hears it.
    Said(Box<S3Error>),
    /// It is not certain what: nothing came beside the status, as with every HEAD.
    Unclear,
    /// Nothing that a client should hear.
    Trouble(RemoteError),
}

/// Judges an answer whose status is none of success; `body`: all of it.
pub fn judge(method: &Method, head: &Parts, body: &Bytes) -> RemoteErrorResponse {
    let status = head.status;
    if status.is_redirection() {
        return RemoteErrorResponse::Trouble(RemoteError::nonsense(format!("it redirects ({status})")));
    }
    let code = Some(body).filter(|body| error_xml::is_error(body)).and_then(|body| error_xml::code(body));
    match code {
        Some(code) if OWN_CREDENTIAL_CODES.contains(&code) => {
            RemoteErrorResponse::Trouble(RemoteError::Key(code.to_owned()))
        }
        Some(code) if RETRYABLE_CODES.contains(&code) => RemoteErrorResponse::Trouble(RemoteError::Status(status)),
        Some(_) if status.is_server_error() && status != StatusCode::NOT_IMPLEMENTED => {
            RemoteErrorResponse::Trouble(RemoteError::Status(status))
        }
        Some(code) => RemoteErrorResponse::Said(Box::new(error(head, code))),
        None if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS => {
            RemoteErrorResponse::Trouble(RemoteError::Status(status))
        }
        None if *method == Method::HEAD => RemoteErrorResponse::Unclear,
        None => RemoteErrorResponse::Trouble(RemoteError::nonsense(format!("{status} without an S3 error"))),
    }
}

/// The error of a HEAD, whose status says all, once it is known that S3 answers there.
pub fn of_head(head: &Parts) -> Option<S3Error> {
    let code = match head.status {
        StatusCode::NOT_FOUND => "NoSuchKey",
        StatusCode::METHOD_NOT_ALLOWED => "MethodNotAllowed",
        StatusCode::PRECONDITION_FAILED => "PreconditionFailed",
        StatusCode::RANGE_NOT_SATISFIABLE => "InvalidRange",
        _ => return None,
    };
    Some(error(head, code))
}

/// An error that stands in an answer of success.
pub fn within(code: &str) -> RemoteRequestError {
    if RETRYABLE_CODES.contains(&code) || OWN_CREDENTIAL_CODES.contains(&code) {
        return RemoteRequestError::Trouble(RemoteError::Status(StatusCode::INTERNAL_SERVER_ERROR));
    }
    let code = S3ErrorCode::from_bytes(code.as_bytes()).unwrap_or(S3ErrorCode::InvalidRequest);
    RemoteRequestError::Said(Box::new(S3Error::new(code)))
}

/// The same error as from here: its text is ours, for theirs may tell of things that are nobody's business.
fn error(head: &Parts, code: &str) -> S3Error {
    let code = S3ErrorCode::from_bytes(code.as_bytes()).unwrap_or(S3ErrorCode::InvalidRequest);
    let mut error = S3Error::new(code);
    if error.message().is_none() {
        error.set_message("The store that has this bucket refuses that.");
    }
    error.set_status_code(head.status);
    let mut kept: HeaderMap =
        OF_ERRORS.into_iter().filter_map(|name| Some((name.clone(), head.headers.get(name)?.clone()))).collect();
    if !kept.is_empty() {
        // These replace all that the error had.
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
        match judge(&method, &head, &Bytes::copy_from_slice(body.as_bytes())) {
            RemoteErrorResponse::Said(error) => {
                format!("{} {}", error.code().as_str(), error.status_code().map_or(0, |status| status.as_u16()))
            }
            RemoteErrorResponse::Unclear => "unclear".to_owned(),
            RemoteErrorResponse::Trouble(trouble) => trouble.to_string(),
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
            assert_eq!(of(403, code), format!("it refuses our key: {code}"));
        }
        assert_eq!(of(503, "SlowDown"), "it answers 503 Service Unavailable");
        assert_eq!(of(500, "Whatever"), "it answers 500 Internal Server Error");
    }

    #[test]
    fn a_404_of_anybody_is_no_404_of_an_object() {
        let page = "<html><body>not here</body></html>";
        assert!(judged(Method::GET, 404, &[], page).contains("does not answer as S3 does"));
        assert!(judged(Method::GET, 404, &[], "").contains("does not answer as S3 does"));
        assert_eq!(judged(Method::HEAD, 404, &[], ""), "unclear");
        assert!(judged(Method::GET, 302, &[("location", "http://elsewhere/")], "").contains("redirects"));
        assert_eq!(judged(Method::GET, 502, &[], page), "it answers 502 Bad Gateway");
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
