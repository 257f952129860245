//! The pairs of a query string, split and decoded as s3s does it (form encoding: `+` is a space), and URL encoding.

use std::borrow::Cow;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// The characters that a URL must encode. RFC 3986, section 2.3.
pub const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// Everything but slashes and the unreserved characters of RFC 3986.
pub const IN_PATH: &AsciiSet = &RESERVED.remove(b'/');

/// One parameter of a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueryPair<'a> {
    /// The decoded name.
    pub name: Cow<'a, str>,
    /// The decoded value; empty when there is none.
    pub value: Cow<'a, str>,
}

/// The parameters of `query` in the order sent. Empty segments (`a&&b`) are skipped.
pub fn pairs(query: &str) -> impl Iterator<Item = QueryPair<'_>> {
    query.split('&').filter(|segment| !segment.is_empty()).map(|segment| {
        let (name, value) = segment.split_once('=').unwrap_or((segment, ""));
        QueryPair { name: decode(name), value: decode(value) }
    })
}

/// URL-encodes query parameters.
pub fn parameters<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let encoded = |text: &'a str| utf8_percent_encode(text, RESERVED);
    let pairs = pairs.into_iter().map(|(name, value)| format!("{}={}", encoded(name), encoded(value)));
    pairs.collect::<Vec<_>>().join("&")
}

fn decode(text: &str) -> Cow<'_, str> {
    if !text.bytes().any(|byte| byte == b'%' || byte == b'+') {
        return Cow::Borrowed(text);
    }
    let spaced = text.replace('+', " ");
    Cow::Owned(percent_decode_str(&spaced).decode_utf8_lossy().into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pairs_are_split_and_decoded() {
        let found: Vec<(String, String)> =
            pairs("acl&a=b=c&&%61cl=&x+y=%2B").map(|pair| (pair.name.into_owned(), pair.value.into_owned())).collect();
        let expected = [("acl", ""), ("a", "b=c"), ("acl", ""), ("x y", "+")];
        assert_eq!(found, expected.map(|(name, value)| (name.to_owned(), value.to_owned())));
    }
}
