//! A request to a remote before it is signed. Pure.

use holdfast_gateway_protocol::checksum;
use holdfast_gateway_protocol::query::{IN_PATH, RESERVED, parameters};
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use percent_encoding::utf8_percent_encode;
use s3s::{S3Result, s3_error};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutgoingRequest {
    pub method: Method,
    /// The path in path style, percent-encoded.
    pub path: String,
    /// The query parameters, not encoded.
    pub query: Vec<(String, String)>,
    /// The headers, without host, length and signature.
    pub headers: HeaderMap,
    /// Whether the request fails before its timeout if the remote answers nothing else either.
    pub checks_liveness: bool,
}

impl OutgoingRequest {
    /// Creates a request for an object, or for the bucket if `key` is empty.
    pub fn new(method: Method, bucket: &str, key: &str) -> Self {
        let path = if key.is_empty() { format!("/{bucket}") } else { format!("/{bucket}/{key}") };
        let path = utf8_percent_encode(&path, IN_PATH).to_string();
        Self { method, path, query: Vec::new(), headers: HeaderMap::new(), checks_liveness: false }
    }

    pub fn bucket(&self) -> &str {
        self.path[1..].split('/').next().unwrap_or_default()
    }

    /// Adds a query parameter.
    pub fn with(mut self, name: &str, value: &str) -> Self {
        self.query.push((name.to_owned(), value.to_owned()));
        self
    }

    pub fn header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.headers.insert(name, value);
        self
    }

    /// Adds `Content-MD5`.
    pub fn with_md5(self, digest: &[u8]) -> Self {
        let value = HeaderValue::try_from(checksum::encode(digest)).expect("base64 makes a header");
        self.header(HeaderName::from_static("content-md5"), value)
    }

    /// The encoded query including its `?`, or the empty string.
    pub fn query_string(&self) -> String {
        let pairs = self.query.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        if self.query.is_empty() { String::new() } else { format!("?{}", parameters(pairs)) }
    }
}

/// Whether a key has `.` or `..` segments. A proxy could resolve them to another bucket that the remote's credentials
/// can access.
pub fn has_dot_segments(key: &str) -> bool {
    key.split('/').any(|part| matches!(part, "." | ".."))
}

/// Whether a key begins with `/` or contains `//`. Stores that treat keys as paths ignore the extra slash.
pub fn has_empty_segments(key: &str) -> bool {
    key.starts_with('/') || key.contains("//")
}

/// Rejects a key with `.` or `..` segments.
pub fn check_key(key: &str) -> S3Result<()> {
    if has_dot_segments(key) {
        return Err(s3_error!(InvalidArgument, "Keys with . or .. between slashes cannot be used in this bucket"));
    }
    Ok(())
}

/// Builds the value of `x-amz-copy-source`.
pub fn copy_source(bucket: &str, key: &str, version: Option<&str>) -> HeaderValue {
    let mut text = utf8_percent_encode(&format!("{bucket}/{key}"), IN_PATH).to_string();
    if let Some(version) = version {
        text.push_str("?versionId=");
        text.extend(utf8_percent_encode(version, RESERVED));
    }
    HeaderValue::try_from(text).expect("percent-encoded text makes a header")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_is_encoded_once() {
        assert_eq!(copy_source("b", "a b/ü?+", Some("v=1")), "b/a%20b/%C3%BC%3F%2B?versionId=v%3D1");
    }
}
