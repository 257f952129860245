//! `Range` headers that S3 accepts but s3s rejects with 400 (or, for `bytes=-`, treats as an empty range). An
//! unparsable range is ignored and the whole object is returned. A number that is too large is treated as beyond the
//! end of any object.

use http::{HeaderMap, HeaderValue, header};

/// The replacement for a `Range` that s3s cannot parse: no header, or an equivalent one. `None` if no replacement is
/// needed.
pub fn meant(headers: &HeaderMap) -> Option<Option<HeaderValue>> {
    let value = headers.get(header::RANGE).filter(|value| !value.is_empty())?;
    let text = value.to_str().unwrap_or_default();
    match clamped(text) {
        Some(clamped) if clamped == text => None,
        clamped => Some(clamped.and_then(|clamped| clamped.parse().ok())),
    }
}

/// A single range with its numbers clamped; `None` unless the text is exactly one range that is not reversed.
fn clamped(text: &str) -> Option<String> {
    let (unit, ranges) = text.split_once('=')?;
    // A list may have empty elements (RFC 9110 §5.6.1), and the unit is case-insensitive (§14.1).
    let mut ranges = ranges.split(',').map(|range| range.trim_matches([' ', '\t'])).filter(|range| !range.is_empty());
    let (Some(range), None) = (ranges.next(), ranges.next()) else { return None };
    let (first, last) = range.split_once('-').filter(|_| unit.eq_ignore_ascii_case("bytes"))?;
    let number = |digits: &str| {
        let all_digits = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
        // Parsing can now fail only by overflow.
        all_digits.then(|| digits.parse::<u128>().unwrap_or(u128::MAX))
    };
    let cut = |number: u128| number.min(i64::MAX as u128);
    match (number(first), number(last)) {
        (None, Some(length)) if first.is_empty() => Some(format!("bytes=-{}", cut(length))),
        (Some(first), None) if last.is_empty() => Some(format!("bytes={}-", cut(first))),
        (Some(first), Some(last)) if first <= last => Some(format!("bytes={}-{}", cut(first), cut(last))),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str) -> Option<Option<HeaderValue>> {
        let headers = [(header::RANGE, text.parse().unwrap())].into_iter().collect();
        meant(&headers)
    }

    #[test]
    fn a_sound_range_is_left_alone() {
        for text in ["bytes=0-0", "bytes=5-", "bytes=-5", "bytes=0-9223372036854775807", ""] {
            assert_eq!(of(text), None, "{text}");
            assert_eq!(s3s::dto::Range::parse(text).is_ok(), !text.is_empty(), "{text}");
        }
        assert_eq!(meant(&HeaderMap::new()), None);
    }

    #[test]
    fn nonsense_means_nothing() {
        for text in [
            "bytes=",
            "bytes=-",
            "bytes=a-b",
            "bytes=2-1",
            "bytes=0-1,3-4",
            "bytes=1",
            "octets=0-1",
            "bytes=+1-2",
            "0-1",
            "bytes=1-2-3",
        ] {
            assert_eq!(of(text), Some(None), "{text}");
        }
    }

    #[test]
    fn one_range_may_be_written_in_other_ways() {
        for text in ["Bytes=1-2", "bytes= 1-2", "bytes=,1-2 ,"] {
            assert_eq!(of(text), Some(Some(HeaderValue::from_static("bytes=1-2"))), "{text}");
        }
    }

    #[test]
    fn numbers_beyond_every_object_are_cut() {
        let huge = "9".repeat(60);
        let most = i64::MAX;
        for (text, expected) in [
            (format!("bytes=0-{huge}"), format!("bytes=0-{most}")),
            (format!("bytes={huge}-"), format!("bytes={most}-")),
            (format!("bytes=-{huge}"), format!("bytes=-{most}")),
            (format!("bytes={huge}-{huge}"), format!("bytes={most}-{most}")),
        ] {
            assert_eq!(of(&text), Some(Some(expected.parse().unwrap())), "{text}");
        }
    }
}
