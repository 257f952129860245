//! Validates a request's head: its size, repeated headers, host and framing.

use holdfast_gateway_protocol::document_limits::BodyLimit;
use holdfast_gateway_protocol::limits::Limits;
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Version, header};

use super::dropped::RestoredEncoding;

/// Headers that determine a request's meaning or sender. If repeated, they would be ambiguous.
const SINGLE: [&str; 12] = [
    "host",
    "authorization",
    "content-length",
    "content-type",
    "content-md5",
    "transfer-encoding",
    "range",
    "x-amz-date",
    "x-amz-content-sha256",
    "x-amz-copy-source",
    "x-amz-decoded-content-length",
    "x-amz-security-token",
];

/// List-valued headers, for which several lines mean the same as one. The AWS SDK for Rust sends two `Content-Encoding`
/// lines: its own and the user's.
const LISTS: [HeaderName; 3] = [header::CONTENT_ENCODING, header::CACHE_CONTROL, header::CONTENT_LANGUAGE];
/// User metadata, which S3 reads in the same way.
const METADATA: &str = "x-amz-meta-";

/// Joins the lines of each list-valued header, which is how signatures cover them. s3s rejects repeated lines.
pub fn fold(headers: &mut HeaderMap) {
    // There are as many names as values, so no header is repeated.
    if headers.keys_len() == headers.len() {
        return;
    }
    let list = |name: &&HeaderName| LISTS.contains(name) || name.as_str().starts_with(METADATA);
    let repeated = |name: &&HeaderName| headers.get_all(*name).iter().nth(1).is_some();
    let names: Vec<_> = headers.keys().filter(list).filter(repeated).cloned().collect();
    for name in names {
        let lines: Vec<_> = headers.get_all(&name).iter().map(|line| line.as_bytes().trim_ascii()).collect();
        // Joining valid header values gives a valid header value.
        if let Ok(line) = HeaderValue::from_bytes(&lines.join(&b","[..])) {
            headers.insert(name, line);
        }
    }
}

/// Checks size, repeated headers, host and framing.
pub fn check(parts: &Parts, limits: &Limits) -> Result<(), GuardRefusal> {
    size(parts, limits)?;
    let headers = &parts.headers;
    // There are as many names as values unless a header is repeated.
    if headers.keys_len() != headers.len() {
        for name in SINGLE {
            if headers.get_all(name).iter().nth(1).is_some() {
                return Err(bad(format!("duplicate header: {name}")));
            }
        }
    }
    let is_encoded =
        headers.contains_key(header::TRANSFER_ENCODING) && parts.extensions.get::<RestoredEncoding>().is_none();
    if is_encoded && headers.contains_key(header::CONTENT_LENGTH) {
        return Err(bad("Content-Length and Transfer-Encoding must not both be specified"));
    }
    if let Some(encoding) = headers.get(header::TRANSFER_ENCODING)
        && !encoding.as_bytes().trim_ascii().eq_ignore_ascii_case(b"chunked")
    {
        return Err(GuardRefusal::not_implemented(RefusalCause::Head).with("Header", "Transfer-Encoding"));
    }
    if !parts.uri.path().starts_with('/') {
        return Err(GuardRefusal::new(
            StatusCode::BAD_REQUEST,
            "InvalidURI",
            "Couldn't parse the specified URI.",
            RefusalCause::Head,
        ));
    }
    named_once(parts)
}

fn size(parts: &Parts, limits: &Limits) -> Result<(), GuardRefusal> {
    let uri = parts.uri.path_and_query().map_or(0, |path| path.as_str().len());
    if uri > limits.max_uri_bytes {
        let message = "The length of the request URI exceeds the limit.";
        return Err(GuardRefusal::new(StatusCode::URI_TOO_LONG, "RequestURITooLong", message, RefusalCause::Head));
    }
    let lines = parts.headers.iter().map(|(name, value)| name.as_str().len() + value.len() + 4);
    if lines.sum::<usize>() > limits.max_header_bytes {
        let message = "Your request header section exceeds the maximum allowed size.";
        let too_large = StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
        return Err(GuardRefusal::new(too_large, "RequestHeaderSectionTooLarge", message, RefusalCause::Head)
            .with("MaxSizeAllowed", limits.max_header_bytes.to_string()));
    }
    Ok(())
}

/// Checks that a request names its host, and that an authority in the target does not name a different one.
fn named_once(parts: &Parts) -> Result<(), GuardRefusal> {
    let host = parts.headers.get(header::HOST);
    let authority = parts.uri.authority();
    match (host, authority) {
        (None, None) if parts.version != Version::HTTP_10 => Err(bad("missing header: host")),
        (None, Some(_)) if parts.version == Version::HTTP_11 => Err(bad("missing header: host")),
        (Some(host), Some(authority)) if !host.as_bytes().eq_ignore_ascii_case(authority.as_str().as_bytes()) => {
            Err(bad("The request target and the Host header specify different hosts"))
        }
        (Some(host), _) if host.to_str().is_err() => Err(bad("invalid header: host")),
        _ => Ok(()),
    }
}

/// The request's host, as s3s determines it.
pub fn host(parts: &Parts) -> Option<&str> {
    match parts.headers.get(header::HOST) {
        Some(host) => host.to_str().ok(),
        None if parts.version >= Version::HTTP_2 => parts.uri.authority().map(|authority| authority.as_str()),
        None => None,
    }
}

/// Whether the body is a browser form upload, which has its credentials in the form.
pub fn is_form(headers: &HeaderMap) -> bool {
    const FORM: &[u8] = b"multipart/form-data";
    let kind = headers.get(header::CONTENT_TYPE).map(|value| value.as_bytes().trim_ascii_start());
    kind.and_then(|kind| kind.get(..FORM.len())).is_some_and(|start| start.eq_ignore_ascii_case(FORM))
}

/// s3s treats every posted form as an upload and looks for credentials in it, even if the content type describes the
/// object to be created. It does not recognize the type with a leading space. Signatures ignore that space, and the
/// stored value is trimmed.
pub fn hide_form(parts: &mut Parts, operation: Operation) {
    if parts.method != Method::POST || operation == Operation::PostObject || !is_form(&parts.headers) {
        return;
    }
    if let Some(kind) = parts.headers.get_mut(header::CONTENT_TYPE)
        && let Ok(hidden) = HeaderValue::from_bytes(&[b" ", kind.as_bytes()].concat())
    {
        *kind = hidden;
    }
}

/// The body's length; `None` if it is not known in advance.
pub fn length(headers: &HeaderMap) -> Option<u64> {
    match headers.get(header::CONTENT_LENGTH) {
        Some(length) => length.to_str().ok()?.parse().ok(),
        None if headers.contains_key(header::TRANSFER_ENCODING) => None,
        None => Some(0),
    }
}

/// 400 `MaxMessageLengthExceeded`: the document has more than `max` bytes.
pub fn document_too_large(max: usize) -> GuardRefusal {
    let message = format!("Your request was too big. Its body can have at most {max} bytes.");
    GuardRefusal::new(StatusCode::BAD_REQUEST, "MaxMessageLengthExceeded", message, RefusalCause::Head)
        .with("MaxMessageLengthBytes", max.to_string())
}

/// Checks that a document is small, and that an upload declares its length where required. A form upload without a
/// length would be buffered in memory before it was authenticated.
pub fn check_body(parts: &Parts, operation: Operation) -> Result<(), GuardRefusal> {
    let max = BodyLimit::of(operation).bytes;
    if !operation.streams() && length(&parts.headers).is_some_and(|length| length > max as u64) {
        return Err(document_too_large(max));
    }
    let has = |name: HeaderName| parts.headers.contains_key(name);
    let framed = match operation {
        Operation::PostObject => has(header::CONTENT_LENGTH),
        _ => parts.version >= Version::HTTP_2 || has(header::CONTENT_LENGTH) || has(header::TRANSFER_ENCODING),
    };
    if operation.streams() && !framed {
        return Err(GuardRefusal::missing_content_length());
    }
    Ok(())
}

fn bad(message: impl Into<std::borrow::Cow<'static, str>>) -> GuardRefusal {
    GuardRefusal::invalid_request(message, RefusalCause::Head)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(request: http::request::Builder) -> Option<(u16, &'static str)> {
        let parts = request.body(()).unwrap().into_parts().0;
        check(&parts, &Limits::default()).err().map(|refusal| (refusal.status.as_u16(), refusal.code))
    }

    fn get(uri: &str) -> http::request::Builder {
        http::Request::get(uri).header("host", "localhost")
    }

    #[test]
    fn an_ordinary_head_passes() {
        assert_eq!(refused(get("/b/k?versionId=x").header("range", "bytes=0-1")), None);
        assert_eq!(refused(get("/b").header("x-amz-meta-a", "1").header("x-amz-meta-a", "2")), None);
        assert_eq!(refused(get("http://localhost/b")), None);
    }

    #[test]
    fn what_could_be_read_in_two_ways_is_refused() {
        for name in SINGLE {
            let request = get("/b").header(name, "localhost").header(name, "localhost");
            assert_eq!(refused(request), Some((400, "InvalidRequest")), "{name}");
        }
        let both = get("/b").header("content-length", "3").header("transfer-encoding", "chunked");
        assert_eq!(refused(both), Some((400, "InvalidRequest")));
        assert_eq!(refused(get("/b").header("transfer-encoding", "gzip, chunked")), Some((501, "NotImplemented")));
        assert_eq!(refused(http::Request::get("/b")), Some((400, "InvalidRequest")));
        assert_eq!(refused(get("http://elsewhere/b")), Some((400, "InvalidRequest")));
        assert_eq!(refused(http::Request::options("*").header("host", "localhost")), Some((400, "InvalidURI")));
    }

    #[test]
    fn lists_in_several_lines_are_one() {
        let lines = [
            ("content-encoding", "gzip"),
            ("x-amz-meta-a", "1"),
            ("content-encoding", " aws-chunked "),
            ("x-amz-meta-a", "2"),
            ("range", "bytes=0-1"),
            ("range", "bytes=2-3"),
        ];
        let request = lines.iter().fold(get("/b/k"), |request, (name, value)| request.header(*name, *value));
        let mut headers = request.body(()).unwrap().into_parts().0.headers;
        fold(&mut headers);
        let all = |name: &str| headers.get_all(name).iter().map(|value| value.to_str().unwrap()).collect::<Vec<_>>();
        assert_eq!(all("content-encoding"), ["gzip,aws-chunked"]);
        assert_eq!(all("x-amz-meta-a"), ["1,2"]);
        assert_eq!(all("range"), ["bytes=0-1", "bytes=2-3"]);
    }

    #[test]
    fn size_is_bounded() {
        let long = format!("/b/{}", "k".repeat(Limits::default().max_uri_bytes));
        assert_eq!(refused(get(&long)), Some((414, "RequestURITooLong")));
        let fat = get("/b").header("x-amz-meta-a", "v".repeat(Limits::default().max_header_bytes));
        assert_eq!(refused(fat), Some((431, "RequestHeaderSectionTooLarge")));
    }
}
