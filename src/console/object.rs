//! Converts the page's requests into S3 requests, without the headers that browsers add.

use holdfast_gateway::auth::sign::path;
use holdfast_gateway::http::FrontendBody;
use holdfast_gateway_protocol::query;
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, Uri, header};

use super::reply::ConsoleError;

/// A host that cannot be mistaken for a virtual-hosted bucket.
pub const HOST: HeaderValue = HeaderValue::from_static("127.0.0.1");
const BYTES: HeaderValue = HeaderValue::from_static("application/octet-stream");
/// Carries the object's real content type.
const KIND: HeaderName = HeaderName::from_static("x-holdfast-content-type");

/// Request headers forwarded to S3, besides those that begin with `x-amz-`.
const REQUEST_HEADERS: [HeaderName; 15] = [
    header::CONTENT_TYPE,
    header::CONTENT_LENGTH,
    header::TRANSFER_ENCODING,
    header::CONTENT_DISPOSITION,
    header::CONTENT_ENCODING,
    header::CONTENT_LANGUAGE,
    header::CACHE_CONTROL,
    header::CONNECTION,
    header::IF_MATCH,
    header::IF_NONE_MATCH,
    header::IF_MODIFIED_SINCE,
    header::IF_UNMODIFIED_SINCE,
    header::RANGE,
    header::USER_AGENT,
    HeaderName::from_static(holdfast_gateway_protocol::header::SHOW_CONTEXT),
];

/// Response headers returned to the browser, besides those that begin with `x-amz-`.
const RESPONSE_HEADERS: [HeaderName; 9] = [
    header::ACCEPT_RANGES,
    header::CONNECTION,
    header::CONTENT_ENCODING,
    header::CONTENT_LENGTH,
    header::CONTENT_RANGE,
    header::ETAG,
    header::LAST_MODIFIED,
    header::RETRY_AFTER,
    header::ALLOW,
];

fn is_s3(name: &HeaderName) -> bool {
    name.as_str().starts_with("x-amz-")
}

/// The bucket, key and S3 parameters of a query.
pub struct ObjectQuery {
    pub bucket: String,
    /// Empty for a request on the bucket itself.
    pub key: String,
    rest: Vec<(String, String)>,
}

impl ObjectQuery {
    /// A page of all keys below a prefix.
    pub fn listing(bucket: &str, prefix: &str, token: Option<&str>) -> Self {
        let rest = [("list-type", "2"), ("encoding-type", "url"), ("prefix", prefix)];
        let rest = rest.into_iter().chain(token.map(|token| ("continuation-token", token)));
        let rest = rest.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Self { bucket: bucket.to_owned(), key: String::new(), rest }
    }

    /// An object, or a version of it.
    pub fn version(bucket: &str, key: &str, version: Option<&str>) -> Self {
        let rest = version.map(|version| ("versionId".to_owned(), version.to_owned()));
        Self { bucket: bucket.to_owned(), key: key.to_owned(), rest: rest.into_iter().collect() }
    }
}

/// Parses `bucket=…&key=…`. A path cannot be used, because browsers would normalize keys like `a/../b`.
pub fn named(text: &str) -> ObjectQuery {
    let mut named = ObjectQuery { bucket: String::new(), key: String::new(), rest: Vec::new() };
    for pair in query::pairs(text) {
        let (name, value) = (pair.name.into_owned(), pair.value.into_owned());
        match name.as_str() {
            "bucket" => named.bucket = value,
            "key" => named.key = value,
            // The console adds the signature, and the page must not override response headers.
            other if other.get(..6).is_some_and(|start| start.eq_ignore_ascii_case("x-amz-")) => {}
            other if other.get(..9).is_some_and(|start| start.eq_ignore_ascii_case("response-")) => {}
            _ => named.rest.push((name, value)),
        }
    }
    named
}

/// The request as it goes to S3, unsigned.
pub fn request(method: Method, named: &ObjectQuery, asked: &HeaderMap) -> Result<Parts, ConsoleError> {
    // Only `ListBuckets` may omit the bucket: STS is served on the same path and returns secrets.
    let list = named.bucket.is_empty() && named.key.is_empty() && method == Method::GET;
    if !list && (named.bucket.is_empty() || named.bucket.contains('/')) {
        return Err(ConsoleError::bad("a valid bucket name is required"));
    }
    let known = matches!(method, Method::GET | Method::HEAD | Method::PUT | Method::POST | Method::DELETE);
    if !known {
        return Err(ConsoleError::bad("unsupported HTTP method"));
    }
    let pairs = named.rest.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let target = match query::parameters(pairs) {
        none if none.is_empty() => path(&named.bucket, &named.key),
        query => format!("{}?{query}", path(&named.bucket, &named.key)),
    };
    let uri: Uri = target.parse().map_err(|_| ConsoleError::bad("the request URI is too long"))?;
    let (mut parts, ()) = Request::new(()).into_parts();
    (parts.method, parts.uri) = (method, uri);
    let wanted = asked.iter().filter(|(name, _)| is_s3(name) || REQUEST_HEADERS.contains(name));
    parts.headers.extend(wanted.map(|(name, value)| (name.clone(), value.clone())));
    parts.headers.insert(header::HOST, HOST);
    Ok(parts)
}

/// Converts an S3 response for the browser: always an opaque download, whatever the object's content type.
pub fn answer(mut response: Response<FrontendBody>) -> Response<FrontendBody> {
    let headers = std::mem::take(response.headers_mut());
    let kind = headers.get(header::CONTENT_TYPE).cloned();
    let kept = headers.iter().filter(|(name, _)| is_s3(name) || RESPONSE_HEADERS.contains(name));
    response.headers_mut().extend(kept.map(|(name, value)| (name.clone(), value.clone())));
    response.headers_mut().insert(header::CONTENT_TYPE, BYTES);
    response.headers_mut().insert(header::CONTENT_DISPOSITION, HeaderValue::from_static("attachment"));
    response.headers_mut().extend(kind.map(|kind| (KIND, kind)));
    response
}

/// The original content type of a response converted by [`answer`].
pub fn kind(headers: &HeaderMap) -> &str {
    headers.get(KIND).and_then(|kind| kind.to_str().ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn made(method: Method, query: &str, headers: &[(&'static str, &'static str)]) -> Result<Parts, ConsoleError> {
        let headers =
            headers.iter().map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)));
        request(method, &named(query), &headers.collect())
    }

    #[test]
    fn what_the_page_asks_for_is_what_s3_hears_and_nothing_more() {
        let query =
            "bucket=b&key=a%2F..%2F%C3%BC%20%3F&uploadId=x%26y&X-Amz-Signature=s&response-content-type=text%2Fhtml";
        let headers = [
            ("cookie", "holdfast=secret"),
            ("origin", "http://localhost:9004"),
            ("authorization", "Basic x"),
            ("host", "b.s3.example"),
            ("x-holdfast-console", "proof"),
            ("if-none-match", "*"),
            ("x-amz-checksum-crc32", "AAAAAA=="),
        ];
        let parts = made(Method::PUT, query, &headers).unwrap();
        assert_eq!(parts.uri.to_string(), "/b/a/../%C3%BC%20%3F?uploadId=x%26y");
        let mut names: Vec<_> = parts.headers.keys().map(HeaderName::as_str).collect();
        names.sort_unstable();
        assert_eq!(names, ["host", "if-none-match", "x-amz-checksum-crc32"]);
        assert_eq!(parts.headers["host"], "127.0.0.1");
    }

    #[test]
    fn without_a_bucket_only_buckets_are_listed() {
        assert_eq!(made(Method::GET, "", &[]).unwrap().uri, "/");
        assert!(made(Method::POST, "Action=AssumeRole", &[]).is_err(), "the token service hands out secrets");
        assert!(made(Method::GET, "key=k", &[]).is_err());
        assert!(made(Method::GET, "bucket=a%2Fb", &[]).is_err());
        assert!(made(Method::OPTIONS, "bucket=b", &[]).is_err());
    }
}
