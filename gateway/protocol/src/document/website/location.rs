//! Escapes text for URLs. Pure. Every result is printable ASCII without backslashes, which browsers read as slashes.

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use crate::query::IN_PATH;

/// The characters that cannot be in any part of a URL.
const URL: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'\\').add(b'`');

/// Escapes a key, in which no character but the slash has a meaning.
pub fn key(text: &str) -> String {
    utf8_percent_encode(text, IN_PATH).to_string()
}

/// Escapes text that already is part of a URL, so `?`, `#` and `%` keep their meaning.
pub fn url(text: &str) -> String {
    utf8_percent_encode(text, URL).to_string()
}

/// The absolute path for an escaped key. It never begins with `//`, which would name another host.
pub fn path(escaped: &str) -> String {
    match escaped.strip_prefix('/') {
        Some(rest) => format!("/%2F{rest}"),
        None => format!("/{escaped}"),
    }
}

/// The target of an object's `x-amz-website-redirect-location`; `None` if the value is not valid in S3.
pub fn of_object(value: &str) -> Option<String> {
    match value.strip_prefix('/') {
        Some(rest) => Some(path(&url(rest))),
        None => (value.starts_with("http://") || value.starts_with("https://")).then(|| url(value)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_redirects_to_a_path_of_its_site_or_to_a_web_url() {
        for (value, expected) in [
            ("/new page.html?a=%20#top", Some("/new%20page.html?a=%20#top")),
            ("https://example.org/é", Some("https://example.org/%C3%A9")),
            ("//evil.example", Some("/%2Fevil.example")),
            ("/\\evil.example", Some("/%5Cevil.example")),
            ("/\t/evil.example", Some("/%09/evil.example")),
            ("javascript:alert(1)", None),
            ("", None),
        ] {
            assert_eq!(of_object(value).as_deref(), expected, "{value}");
        }
    }

    proptest::proptest! {
        #[test]
        fn the_path_of_any_key_stays_on_the_site_and_names_that_key(text in "[/\\\\a.%?#@:\r\n\té]{0,8}") {
            let path = path(&key(&text));
            let followed = url::Url::parse("http://site.example/").unwrap().join(&path).unwrap();
            proptest::prop_assert_eq!(followed.host_str(), Some("site.example"));
            let decoded = percent_encoding::percent_decode_str(&path[1..]).decode_utf8().unwrap();
            proptest::prop_assert_eq!(decoded.as_ref(), text.as_str());
        }
    }
}
