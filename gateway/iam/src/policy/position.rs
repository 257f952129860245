//! Positions of the elements of a JSON document, for error messages.

use holdfast_text::TextPosition;

/// The position of the element `path` (`Statement[0].Action`) of a JSON document, or of `value` within it. If the
/// element is missing, the position of its parent.
pub(super) fn of_element(document: &str, path: &str, value: Option<&str>) -> TextPosition {
    let bytes = document.as_bytes();
    let begin = find(bytes, blank(bytes, 0), path);
    let value = value.and_then(|value| {
        let quoted = serde_json::to_string(value).ok()?;
        document[begin..skip(bytes, begin)].find(&quoted)
    });
    TextPosition::of(document, begin + value.unwrap_or(0))
}

/// Where the element `path` of the value at `at` begins. The document is known to be JSON.
fn find(document: &[u8], at: usize, path: &str) -> usize {
    let path = path.strip_prefix('.').unwrap_or(path);
    let index = path.strip_prefix('[').and_then(|rest| rest.split_once(']'));
    let found = match (document.get(at), index) {
        _ if path.is_empty() => None,
        (Some(b'['), Some((index, rest))) => {
            let item = index.parse().ok().and_then(|index| items(document, at).nth(index));
            item.map(|item| (item, rest))
        }
        // A single value may replace a list with one item.
        (_, Some((_, rest))) => return find(document, at, rest),
        (Some(b'{'), None) => items(document, at).find_map(|name| {
            let end = skip(document, name);
            // Names may have dots themselves.
            let text: String = serde_json::from_slice(&document[name..end]).ok()?;
            let rest = path.strip_prefix(&text).filter(|rest| rest.is_empty() || rest.starts_with(['.', '[']))?;
            Some((blank(document, end + 1), rest))
        }),
        _ => None,
    };
    found.map_or(at, |(at, rest)| find(document, at, rest))
}

/// Where the items of a list begin, or the members of an object.
fn items(document: &[u8], list: usize) -> impl Iterator<Item = usize> {
    let first = blank(document, list + 1);
    let next = |item: &usize| {
        let mut end = blank(document, skip(document, *item));
        if document.get(end) == Some(&b':') {
            end = blank(document, skip(document, blank(document, end + 1)));
        }
        (document.get(end) == Some(&b',')).then(|| blank(document, end + 1))
    };
    std::iter::successors(Some(first).filter(|first| !matches!(document.get(*first), Some(b']' | b'}') | None)), next)
}

/// The first non-whitespace byte at or after `at`.
fn blank(document: &[u8], at: usize) -> usize {
    let rest = document.get(at..).unwrap_or_default();
    at + rest.iter().position(|byte| !byte.is_ascii_whitespace()).unwrap_or(rest.len())
}

/// Where the value at `at` ends.
fn skip(document: &[u8], at: usize) -> usize {
    let (mut depth, mut text, mut escaped) = (0, false, false);
    for (index, byte) in document.iter().enumerate().skip(at) {
        match byte {
            _ if escaped => escaped = false,
            b'\\' if text => escaped = true,
            b'"' => text = !text,
            _ if text => {}
            b'[' | b'{' => depth += 1,
            b']' | b'}' if depth > 0 => depth -= 1,
            b',' | b':' | b']' | b'}' if depth == 0 => return index,
            _ => {}
        }
        if depth == 0 && !text && matches!(byte, b'"' | b']' | b'}') {
            return index + 1;
        }
    }
    document.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_are_found_by_their_paths() {
        let document = r#"{ "Version": "2012-10-17",
  "Statement": [ {"Sid": "a]\"", "Action": "ö"},
    {"Action": ["s3:GetObject", "s3:Gt"],
     "Condition": {"StringLike": {"a.b": 1, "a": [2, {"x": {}}, 3]}}} ] }"#;
        for (path, value, line, character) in [
            ("", None, 1, 1),
            ("Version", None, 1, 14),
            ("Statement", None, 2, 16),
            ("Statement[0].Action", None, 2, 44),
            ("Statement[1].Action", None, 3, 16),
            ("Statement[1].Action", Some("s3:Gt"), 3, 33),
            ("Statement[1].Condition.StringLike.a.b", None, 4, 42),
            ("Statement[1].Condition.StringLike.a[2]", None, 4, 65),
            ("Statement[1].Effect", None, 3, 5),
            ("Statement[7].Effect", None, 2, 16),
        ] {
            assert_eq!(of_element(document, path, value), TextPosition { line, character }, "{path} {value:?}");
        }
        let single = r#"{"Statement": {"Action": "x"}}"#;
        assert_eq!(of_element(single, "Statement[0].Action", None).character, 26);
    }
}
