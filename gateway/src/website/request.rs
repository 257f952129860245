//! Builds the anonymous S3 requests that serve a visitor. Pure. They have no query and only the headers listed here, so
//! credentials, versions, subresources, response overrides and SSE-C keys never take effect.

use holdfast_gateway_protocol::document::website::location;
use http::request::Parts;
use http::{HeaderValue, Method, Request, Uri, header};

use crate::http::RevealsAbsence;
use crate::minio::RESERVED_BUCKET;

/// The headers that describe the visitor to policies, CORS rules and traces.
const VISITOR: [&str; 4] = ["origin", "referer", "traceparent", "user-agent"];
/// The headers that apply only to the object that the visitor requested.
pub const CONDITIONS: &[&str] =
    &["if-match", "if-modified-since", "if-none-match", "if-range", "if-unmodified-since", "range"];
/// The headers of a CORS preflight.
pub const PREFLIGHT: &[&str] = &["access-control-request-headers", "access-control-request-method"];

/// An address is never under one of the S3 domains, so the path names the bucket.
const HOST: HeaderValue = HeaderValue::from_static("0.0.0.0");

/// The path-style URI of an object. `None` for an empty key, which would name the bucket, and for one that is too long.
pub fn object_uri(bucket: &str, key: &str) -> Option<Uri> {
    let mut escaped = location::key(key);
    // MinIO's health and admin endpoints are under this name too.
    if bucket == RESERVED_BUCKET {
        escaped = escaped.replace('/', "%2F");
    }
    format!("/{bucket}/{escaped}").parse().ok().filter(|_| !key.is_empty())
}

/// The head of a request on behalf of `visitor`, with the `further` headers that the visitor sent.
pub fn head(visitor: &Parts, method: Method, uri: Uri, further: &[&'static str]) -> Parts {
    let (mut parts, ()) = Request::new(()).into_parts();
    (parts.method, parts.uri, parts.version) = (method, uri, visitor.version);
    parts.headers.insert(header::HOST, HOST);
    parts.extensions.insert(RevealsAbsence);
    for &name in VISITOR.iter().chain(further) {
        for value in visitor.headers.get_all(name) {
            parts.headers.append(name, value.clone());
        }
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_headers_are_passed_on() {
        let sent = ["authorization", "cookie", "range", "referer", "x-amz-server-side-encryption-customer-key"];
        let visitor = sent.into_iter().fold(Request::get("/?acl"), |request, name| request.header(name, "x"));
        let (visitor, ()) = visitor.body(()).unwrap().into_parts();
        for (further, expected) in [(CONDITIONS, &["host", "range", "referer"][..]), (&[], &["host", "referer"])] {
            let parts = head(&visitor, Method::GET, Uri::default(), further);
            let mut names: Vec<_> = parts.headers.keys().map(|name| name.as_str()).collect();
            names.sort_unstable();
            assert_eq!(names, expected);
        }
    }

    #[test]
    fn a_key_names_an_object_and_nothing_else() {
        assert_eq!(object_uri("site", "a/b?acl").unwrap(), "/site/a/b%3Facl");
        assert_eq!(object_uri("minio", "health/live").unwrap(), "/minio/health%2Flive");
        assert_eq!(object_uri("site", ""), None);
    }
}
