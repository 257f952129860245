//! hyper responds to a request head that it cannot parse with a bare status line, without calling us. This module
//! replaces that response, as it is written, with an S3 error that has a request ID.
//!
//! No other response can be mistaken for it. The replacement applies only if a head began to arrive after all earlier
//! output was flushed and no request has been accepted since. In that state hyper can only write its own response.

use std::borrow::Cow;

use bytes::Bytes;
use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use http::StatusCode;

use super::FrontShared;

const VERSION: &[u8] = b"HTTP/1.1 ";

/// The S3 error for hyper's response; `None` if that is not the rejection of a head (in HTTP/2 it is a frame).
fn refusal(answer: &[u8]) -> Option<GuardRefusal> {
    let status = std::str::from_utf8(answer.strip_prefix(VERSION)?.get(..3)?).ok()?;
    let (status, code, message): (_, _, Cow<'static, str>) = match status {
        "414" => {
            (StatusCode::URI_TOO_LONG, "RequestURITooLong", "The length of the request URI exceeds the limit.".into())
        }
        "431" => (
            StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
            "RequestHeaderSectionTooLarge",
            "Your request header section exceeds the maximum allowed size.".into(),
        ),
        "400" => (StatusCode::BAD_REQUEST, "BadRequest", "An error occurred when parsing the HTTP request.".into()),
        other => {
            let status = StatusCode::from_bytes(other.as_bytes()).ok().filter(StatusCode::is_client_error)?;
            (status, "BadRequest", "An error occurred when parsing the HTTP request.".into())
        }
    };
    Some(GuardRefusal::new(status, code, message, RefusalCause::Head))
}

/// The head and body that are written instead of `answer`.
pub fn instead(shared: &FrontShared, answer: &[u8]) -> Option<Bytes> {
    let refusal = refusal(answer)?;
    shared.metrics.refused(refusal.cause);
    let id = shared.ids.next();
    tracing::debug!(%id, status = refusal.status.as_u16(), "failed to parse the request headers; rejected the request");
    let body = refusal.xml("/", id.as_str(), shared.ids.host());
    let head = format!(
        "HTTP/1.1 {}\r\ncontent-type: application/xml\r\ncontent-length: {}\r\nx-amz-request-id: {id}\r\nx-amz-id-2: {}\r\n\
         connection: close\r\n\r\n",
        refusal.status,
        body.len(),
        shared.ids.host()
    );
    Some([head.as_bytes(), &body[..]].concat().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_refusals_of_heads_are_exchanged() {
        let code = |answer: &[u8]| refusal(answer).map(|refusal| (refusal.status.as_u16(), refusal.code));
        assert_eq!(code(b"HTTP/1.1 400 Bad Request\r\n"), Some((400, "BadRequest")));
        assert_eq!(
            code(b"HTTP/1.1 431 Request Header Fields Too Large\r\n"),
            Some((431, "RequestHeaderSectionTooLarge"))
        );
        assert_eq!(code(b"HTTP/1.1 414 URI Too Long\r\n"), Some((414, "RequestURITooLong")));
        assert_eq!(code(b"HTTP/1.1 405 Method Not Allowed\r\n"), Some((405, "BadRequest")));
        for other in [&b"HTTP/1.1 200 OK\r\n"[..], b"HTTP/1.1 100 Continue\r\n", b"\0\0\x12\x04", b"HTTP/1.1 4", b""] {
            assert_eq!(code(other), None);
        }
    }
}
