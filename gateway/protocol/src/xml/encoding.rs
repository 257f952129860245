//! Decodes a document from its character encoding: XML 1.0 §4.3.3 and appendix F, RFC 8259 §8.1. Pure.

use std::borrow::Cow;

use quick_xml::Reader;
use quick_xml::events::Event;

/// The reason why a document cannot be decoded. Each message names the encoding, because that is what the client must
/// change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum XmlEncodingError {
    /// The declaration or the first bytes indicate an unsupported encoding.
    #[error("The document is encoded in {0}, which is not supported: encode it in UTF-8")]
    Unsupported(String),
    /// The bytes are not valid in the declared or required encoding.
    #[error("The document is not encoded in {0}, which is required unless it declares another encoding")]
    Not(&'static str),
}

/// The text of an XML document, without a byte order mark.
pub fn of_xml(document: &[u8]) -> Result<Cow<'_, str>, XmlEncodingError> {
    match marked(document)? {
        Some(text) => Ok(text),
        None => match declared(document) {
            Some(name) => decoded(document, &name),
            None => utf8(document),
        },
    }
}

/// The text of a JSON document, in UTF-8 or the encoding that a byte order mark indicates.
pub fn of_json(document: &[u8]) -> Result<Cow<'_, str>, XmlEncodingError> {
    marked(document)?.map_or_else(|| utf8(document), Ok)
}

/// Decodes a document whose first bytes identify the encoding, regardless of its declaration.
fn marked(document: &[u8]) -> Result<Option<Cow<'_, str>>, XmlEncodingError> {
    let four = document.first_chunk::<4>();
    Ok(Some(match document {
        _ if matches!(four, Some([0, 0, 0xfe, 0xff] | [0xff, 0xfe, 0, 0] | [0, 0, 0, b'<'] | [b'<', 0, 0, 0])) => {
            return Err(XmlEncodingError::Unsupported("UTF-32".to_owned()));
        }
        [0xef, 0xbb, 0xbf, text @ ..] => utf8(text)?,
        [0xfe, 0xff, text @ ..] => utf16(text, u16::from_be_bytes)?,
        [0xff, 0xfe, text @ ..] => utf16(text, u16::from_le_bytes)?,
        // All documents begin with an ASCII character.
        [0, ascii, ..] if *ascii != 0 => utf16(document, u16::from_be_bytes)?,
        [ascii, 0, ..] if *ascii != 0 => utf16(document, u16::from_le_bytes)?,
        _ => return Ok(None),
    }))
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

fn decoded<'a>(document: &'a [u8], name: &str) -> Result<Cow<'a, str>, XmlEncodingError> {
    match name.to_ascii_uppercase().as_str() {
        // The declaration would not have been readable in real UTF-16. Writers that build a string and encode it later
        // leave such a declaration behind.
        "UTF-8" | "UTF8" | "UTF-16" | "UTF-16LE" | "UTF-16BE" | "UNICODE" => utf8(document),
        "US-ASCII" | "ASCII" if document.is_ascii() => utf8(document),
        "US-ASCII" | "ASCII" => Err(XmlEncodingError::Not("US-ASCII")),
        "ISO-8859-1" | "ISO8859-1" | "ISO_8859-1" | "LATIN1" | "LATIN-1" | "L1" => {
            Ok(document.iter().copied().map(char::from).collect::<String>().into())
        }
        "WINDOWS-1252" | "CP1252" | "CP-1252" => {
            Ok(document.iter().copied().map(windows_1252).collect::<String>().into())
        }
        _ => Err(XmlEncodingError::Unsupported(name.to_owned())),
    }
}

fn utf8(bytes: &[u8]) -> Result<Cow<'_, str>, XmlEncodingError> {
    std::str::from_utf8(bytes).map(Cow::Borrowed).map_err(|_| XmlEncodingError::Not("UTF-8"))
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<Cow<'static, str>, XmlEncodingError> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let text = char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<String, _>>();
    text.ok().filter(|_| rest.is_empty()).map(Cow::Owned).ok_or(XmlEncodingError::Not("UTF-16"))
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
