//! Decodes a document in UTF-8 or UTF-16, as its first bytes indicate: XML 1.0 appendix F, RFC 8259 §8.1.

use std::borrow::Cow;
use std::string::FromUtf16Error;

/// The reason why a document cannot be decoded. Each message names the encoding, because that is what the client must
/// change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodingError {
    /// The declaration or the first bytes indicate an unsupported encoding.
    #[error("The document is encoded in {0}, which is not supported: encode it in UTF-8")]
    Unsupported(String),
    /// The bytes are not valid in the declared or required encoding.
    #[error("The document is not encoded in {0}, which is required unless it declares another encoding")]
    Not(&'static str),
}

/// The text of a JSON document, in UTF-8 or the encoding that a byte order mark indicates.
pub fn of_json(document: &[u8]) -> Result<Cow<'_, str>, EncodingError> {
    marked(document)?.map_or_else(|| utf8(document), Ok)
}

/// Decodes a document whose first bytes identify the encoding, regardless of its declaration.
pub fn marked(document: &[u8]) -> Result<Option<Cow<'_, str>>, EncodingError> {
    let four = document.first_chunk::<4>();
    Ok(Some(match document {
        _ if matches!(four, Some([0, 0, 0xfe, 0xff] | [0xff, 0xfe, 0, 0] | [0, 0, 0, b'<'] | [b'<', 0, 0, 0])) => {
            return Err(EncodingError::Unsupported("UTF-32".to_owned()));
        }
        [0xef, 0xbb, 0xbf, text @ ..] => utf8(text)?,
        [0xfe, 0xff, text @ ..] => utf16(String::from_utf16be(text))?,
        [0xff, 0xfe, text @ ..] => utf16(String::from_utf16le(text))?,
        // All documents begin with an ASCII character.
        [0, ascii, ..] if *ascii != 0 => utf16(String::from_utf16be(document))?,
        [ascii, 0, ..] if *ascii != 0 => utf16(String::from_utf16le(document))?,
        _ => return Ok(None),
    }))
}

pub fn utf8(bytes: &[u8]) -> Result<Cow<'_, str>, EncodingError> {
    std::str::from_utf8(bytes).map(Cow::Borrowed).map_err(|_| EncodingError::Not("UTF-8"))
}

fn utf16(decoded: Result<String, FromUtf16Error>) -> Result<Cow<'static, str>, EncodingError> {
    decoded.map(Cow::Owned).map_err(|_| EncodingError::Not("UTF-16"))
}
