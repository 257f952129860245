//! Decodes an XML document from its character encoding: XML 1.0 §4.3.3 and appendix F. Pure.

use std::borrow::Cow;

use holdfast_text::encoding::{EncodingError, marked, utf8};
use quick_xml::Reader;
use quick_xml::events::Event;

/// The text of an XML document, without a byte order mark.
pub fn of_xml(document: &[u8]) -> Result<Cow<'_, str>, EncodingError> {
    match marked(document)? {
        Some(text) => Ok(text),
        None => match declared(document) {
            Some(name) => decoded(document, &name),
            None => utf8(document),
        },
    }
}

/// The encoding that a document's XML declaration names.
fn declared(document: &[u8]) -> Option<String> {
    // The parser accepts only UTF-8, which the document may not be.
    let end = document.strip_prefix(b"<?xml")?.windows(2).position(|pair| pair == b"?>")?;
    let start = String::from_utf8_lossy(&document[..end + "<?xml?>".len()]);
    match Reader::from_str(&start).read_event() {
        Ok(Event::Decl(declaration)) => Some(declaration.encoding()?.ok()?.into_owned()),
        _ => None,
    }
}

fn decoded<'a>(document: &'a [u8], name: &str) -> Result<Cow<'a, str>, EncodingError> {
    match name.to_ascii_uppercase().as_str() {
        // The declaration would not have been readable in real UTF-16. Writers that build a string and encode it later
        // leave such a declaration behind.
        "UTF-8" | "UTF8" | "UTF-16" | "UTF-16LE" | "UTF-16BE" | "UNICODE" => utf8(document),
        "US-ASCII" | "ASCII" if document.is_ascii() => utf8(document),
        "US-ASCII" | "ASCII" => Err(EncodingError::Not("US-ASCII")),
        "ISO-8859-1" | "ISO8859-1" | "ISO_8859-1" | "LATIN1" | "LATIN-1" | "L1" => {
            Ok(document.iter().copied().map(char::from).collect::<String>().into())
        }
        "WINDOWS-1252" | "CP1252" | "CP-1252" => {
            Ok(document.iter().copied().map(windows_1252).collect::<String>().into())
        }
        _ => Err(EncodingError::Unsupported(name.to_owned())),
    }
}

/// Follows the WHATWG Encoding Standard: bytes that Microsoft left unassigned are control characters.
fn windows_1252(byte: u8) -> char {
    const HIGH: [char; 32] = [
        '€', '\u{81}', '‚', 'ƒ', '„', '…', '†', '‡', 'ˆ', '‰', 'Š', '‹', 'Œ', '\u{8d}', 'Ž', '\u{8f}', '\u{90}', '‘',
        '’', '“', '”', '•', '–', '—', '˜', '™', 'š', '›', 'œ', '\u{9d}', 'ž', 'Ÿ',
    ];
    match byte {
        0x80..=0x9f => HIGH[usize::from(byte - 0x80)],
        other => char::from(other),
    }
}
