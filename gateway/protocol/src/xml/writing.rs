//! Adjusts the response documents that s3s wrote to match those of S3. Pure.

use std::borrow::Cow;
use std::fmt::Write as _;

use bytes::Bytes;

const DECLARATION: &str = "?>";

/// Whether XML 1.0 allows every character of `text` (§2.2).
pub fn is_writable(text: &str) -> bool {
    text.chars().all(|character| !is_unwritable(character))
}

fn is_unwritable(character: char) -> bool {
    matches!(character, '\0'..='\u{8}' | '\u{b}' | '\u{c}' | '\u{e}'..='\u{1f}' | '\u{fffe}' | '\u{ffff}')
}

/// Puts the root element on its own line, which some clients rely on. Like S3, also escapes characters that would not
/// survive parsing: carriage returns, which parsers treat as line endings, and characters that XML 1.0 does not allow.
pub fn finished(document: &[u8]) -> Bytes {
    // The strict check is several times as fast as the lossy one.
    let text = str::from_utf8(document).map_or_else(|_| String::from_utf8_lossy(document), Cow::Borrowed);
    let (declaration, rest) = match text.split_once(DECLARATION) {
        Some((before, rest)) if before.starts_with("<?xml") => (&text[..before.len() + DECLARATION.len()], rest),
        _ => ("", &*text),
    };
    let rest = referenced(rest.trim_start_matches('\n'));
    let line = if declaration.is_empty() { "" } else { "\n" };
    Bytes::from([declaration, line, &rest].concat())
}

fn referenced(text: &str) -> Cow<'_, str> {
    let lost = |character: char| character == '\r' || is_unwritable(character);
    if !may_need_references(text) {
        return Cow::Borrowed(text);
    }
    let mut written = String::with_capacity(text.len() + 64);
    for character in text.chars() {
        if lost(character) {
            let _ = write!(written, "&#x{:X};", u32::from(character));
        } else {
            written.push(character);
        }
    }
    Cow::Owned(written)
}

/// Looks for control characters, and for the first byte of U+FFFE and U+FFFF. The loop has no early exit, so that the
/// compiler vectorizes it.
fn may_need_references(text: &str) -> bool {
    let is_suspect = |byte: u8| (byte < b' ') & (byte != b'\t') & (byte != b'\n') | (byte == 0xef);
    text.bytes().fold(false, |found, byte| found | is_suspect(byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_quick_check_misses_no_character() {
        for character in ('\0'..=char::MAX).filter(|character| *character == '\r' || is_unwritable(*character)) {
            assert!(may_need_references(&format!("a{character}b")), "{character:?}");
        }
        assert!(!may_need_references("<A>ö\t\n</A>"));
        assert_eq!(finished(b"<A>\xff</A>"), "<A>\u{fffd}</A>");
    }

    #[test]
    fn what_would_not_come_back_is_a_reference() {
        for (document, expected) in [
            ("<?xml version=\"1.0\"?><A>a\rb\nc</A>", "<?xml version=\"1.0\"?>\n<A>a&#xD;b\nc</A>"),
            ("<?xml version=\"1.0\"?>\n<A>\u{1}\u{ffff}ö</A>", "<?xml version=\"1.0\"?>\n<A>&#x1;&#xFFFF;ö</A>"),
            ("<A>?></A>", "<A>?></A>"),
            ("", ""),
        ] {
            assert_eq!(finished(document.as_bytes()), expected);
        }
        assert!(is_writable("a\t\r\n\u{7f}\u{10ffff}") && !is_writable("a\u{b}") && !is_writable("\u{fffe}"));
    }
}
