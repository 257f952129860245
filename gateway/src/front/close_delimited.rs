//! Responses that end with their connection (RFC 9112, section 6.3, last rule).
//!
//! A client that gets a final status instead of `100 Continue` never sends its body, so its connection must not be
//! reused. `Connection: close` says so only to the next hop. HAProxy 2.6 removes the header, keeps the client's
//! connection open, and discards the next request as the missing body. It does close the connection after a response
//! that has neither a length nor chunks. Reading the refused body would work too, but would make clients upload
//! gigabytes for nothing.

use std::io::IoSlice;

use http::{Response, Version, header};

use super::activity::ConnectionActivity;

/// Makes the end of the connection mark the end of `response`, whose body must not report its length.
pub fn apply<B>(response: &mut Response<B>, activity: &ConnectionActivity) {
    response.headers_mut().remove(header::CONTENT_LENGTH);
    // With any later version, hyper would send chunks.
    *response.version_mut() = Version::HTTP_10;
    activity.announce_close_delimited();
}

/// The first bytes of such a response with HTTP/1.1 in their status line, so that clients do not mistake the gateway
/// for an HTTP/1.0 server. `None` if they do not start with hyper's status line.
pub fn as_http_11(first: &[IoSlice<'_>]) -> Option<Vec<u8>> {
    let bytes: Vec<u8> = first.iter().flat_map(|slice| slice.iter().copied()).collect();
    Some([&b"HTTP/1.1 "[..], bytes.strip_prefix(b"HTTP/1.0 ")?].concat())
}
