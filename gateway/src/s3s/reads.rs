//! Read headers that HTTP allows but s3s rejects with 400: ranges, dates and ETags in alternative formats, and invalid
//! values that must be ignored (RFC 9110 §13.1.3, §13.1.4, §14.2).

use std::time::SystemTime;

use holdfast_gateway_protocol::operation::Operation;
use http::{HeaderMap, HeaderName, HeaderValue, header};
use s3s::dto::{Timestamp, TimestampFormat};

use super::range;

/// Headers to replace or remove.
pub type HeaderOverrides = Vec<(HeaderName, Option<HeaderValue>)>;

/// The replacements for the headers of a read that s3s cannot parse.
pub fn meant(operation: Operation, headers: &HeaderMap) -> HeaderOverrides {
    if !matches!(operation, Operation::GetObject | Operation::HeadObject) {
        return HeaderOverrides::new();
    }
    let range = range::meant(headers).map(|meant| (header::RANGE, meant));
    let dates = [header::IF_MODIFIED_SINCE, header::IF_UNMODIFIED_SINCE].into_iter().filter_map(|name| {
        let text = headers.get(&name)?.to_str().unwrap_or_default();
        let legible = Timestamp::parse(TimestampFormat::HttpDate, text).is_ok();
        (!legible).then(|| (name, date(text)))
    });
    let tags = [header::IF_MATCH, header::IF_NONE_MATCH].into_iter().filter_map(|name| {
        let meant = tags(headers.get(&name)?)?;
        Some((name, Some(meant)))
    });
    range.into_iter().chain(dates).chain(tags).collect()
}

/// Normalizes a list of ETags: no empty elements at the ends (§5.6.1.2), and ASCII only (§8.8.3 allows more, but that
/// matches no object here, and neither does `?`). `None` if the list is already normalized or has no ETag.
fn tags(list: &HeaderValue) -> Option<HeaderValue> {
    let text: String =
        list.as_bytes().iter().map(|byte| if byte.is_ascii() { char::from(*byte) } else { '?' }).collect();
    let meant = HeaderValue::try_from(text.trim_matches([' ', '\t', ','])).ok()?;
    (meant != list && !meant.is_empty()).then_some(meant)
}

/// Converts a date to the preferred HTTP format. Recipients must also accept two obsolete formats (§5.6.7).
fn date(text: &str) -> Option<HeaderValue> {
    let date: SystemTime = httpdate::parse_http_date(text.trim()).ok()?;
    HeaderValue::try_from(httpdate::fmt_http_date(date)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_of_tags_may_have_empty_elements_and_any_letters() {
        for (sent, read) in [
            (r#""a", W/"b""#, None),
            (r#", "a", "b" , ,"#, Some(r#""a", "b""#)),
            (r#""ä", "b,""#, Some(r#""??", "b,""#)),
            (",", None),
        ] {
            let headers = HeaderMap::from_iter([(header::IF_MATCH, HeaderValue::from_bytes(sent.as_bytes()).unwrap())]);
            let read = read.map(|read| (header::IF_MATCH, Some(HeaderValue::from_static(read))));
            assert_eq!(meant(Operation::GetObject, &headers), Vec::from_iter(read), "{sent}");
        }
    }

    #[test]
    fn dates_are_read_in_all_three_forms_and_nonsense_counts_for_nothing() {
        const DATE: &str = "Sun, 06 Nov 1994 08:49:37 GMT";
        let of = |operation, text: &str| {
            let headers = [(header::IF_MODIFIED_SINCE, text.parse().unwrap())].into_iter().collect();
            meant(operation, &headers).pop().map(|(_, value)| value)
        };
        assert_eq!(of(Operation::GetObject, DATE), None);
        for text in ["Sunday, 06-Nov-94 08:49:37 GMT", "Sun Nov  6 08:49:37 1994"] {
            assert_eq!(of(Operation::HeadObject, text), Some(Some(HeaderValue::from_static(DATE))), "{text}");
        }
        assert_eq!(of(Operation::GetObject, "yesterday"), Some(None));
        assert_eq!(of(Operation::PutObject, "yesterday"), None);
    }
}
