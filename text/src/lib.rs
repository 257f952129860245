//! Reads hand-written text files: configuration, policies, secrets and certificates. Editors, shells and word
//! processors leave artifacts in them. Unambiguous ones are corrected; ambiguous ones are rejected with the character
//! and its position.
//!
//! ```text
//!  bytes ─▶ text, without byte order mark ─┬▶ markup: TOML and JSON
//!                                          ├▶ secret
//!                                          └▶ pem: certificates and keys
//! ```

pub mod encoding;
mod markup;
pub mod pem;
mod position;
mod printable;
pub mod secret;
pub mod size;
pub mod timestamp;

use std::io;
use std::path::{Path, PathBuf};

use encoding::EncodingError;
pub use markup::Markup;
pub use position::TextPosition;
pub use printable::{is_unprintable, printable, printable_json, printable_value};
use serde::{Deserialize, Deserializer};

/// Joins the first ten names with commas, and counts the rest.
pub fn abridged(names: &[String]) -> String {
    match names.split_at(names.len().min(10)) {
        (all, []) => all.join(", "),
        (first, rest) => format!("{} and {} more", first.join(", "), rest.len()),
    }
}

/// Reads a whole small file.
pub type ReadFile<'a> = &'a dyn Fn(&Path) -> io::Result<Option<Vec<u8>>>;

/// A file is unreadable or malformed. Each message is one line.
#[derive(Debug, thiserror::Error)]
pub enum TextFileError {
    #[error("{}: {error}", path.display())]
    Unreadable { path: PathBuf, error: io::Error },
    #[error("{}: {error}", path.display())]
    Encoding { path: PathBuf, error: EncodingError },
    #[error("{}, {place}: {flaw}", path.display())]
    Flawed { path: PathBuf, place: TextPosition, flaw: TextProblem },
}

impl TextFileError {
    /// Whether there is no such file.
    pub fn is_absence(&self) -> bool {
        matches!(self, Self::Unreadable { error, .. } if error.kind() == io::ErrorKind::NotFound)
    }
}

/// A problem at a specific position in a file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TextProblem {
    /// A byte that is not valid UTF-8.
    #[error("byte {:02X}{} is not UTF-8: save the file in UTF-8", .0, in_windows(*.0))]
    Byte(u8),
    /// An invisible or space-like character inside a string.
    #[error(
        "invisible or space-like character U+{:04X}: remove it, or write \\u{:04x} if it is intended",
        u32::from(*.0), u32::from(*.0)
    )]
    Hidden(char),
    /// A character that the syntax does not allow.
    #[error("{:?} (U+{:04X}) is not allowed here{}", .0, u32::from(*.0), advice(*.0))]
    Character(char),
    /// An error from the parser.
    #[error("{0}")]
    Syntax(String),
    /// A malformed PEM block.
    #[error("{0}")]
    Pem(&'static str),
}

/// Describes a byte as a Windows-1252 character.
fn in_windows(byte: u8) -> String {
    if byte < 0xa0 { String::new() } else { format!(" ({:?} in Windows-1252)", char::from(byte)) }
}

fn advice(character: char) -> &'static str {
    match character {
        '“' | '”' | '„' | '‟' | '«' | '»' => ": replace it with \"",
        '‘' | '’' | '‚' | '‛' => ": replace it with '",
        '‐' | '‑' | '‒' | '–' | '—' | '−' => ": replace it with -",
        _ => "",
    }
}

/// Whether a character looks like a space but is not whitespace to a parser.
fn is_like_a_blank(c: char) -> bool {
    c.is_whitespace() && !c.is_ascii()
}

/// Whether a character cannot be seen.
pub fn is_invisible(c: char) -> bool {
    matches!(c, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}')
}

/// The text of the file at `path`.
///
/// # Errors
/// If the file is missing, unreadable or not in a Unicode encoding.
pub fn read(path: &Path, read: ReadFile<'_>) -> Result<String, TextFileError> {
    text(path, &bytes(path, read)?)
}

/// The directory against which the names in the file at `path` are resolved. For a file descriptor, such as
/// `/dev/stdin` or a shell's `<(…)`, that is the working directory.
pub fn directory_of(path: &Path) -> &Path {
    let is_descriptors = |dir: &Path| dir == Path::new("/dev/fd") || dir.starts_with("/proc") && dir.ends_with("fd");
    path.parent().filter(|dir| path != Path::new("/dev/stdin") && !is_descriptors(dir)).unwrap_or(Path::new(""))
}

fn bytes(path: &Path, read: ReadFile<'_>) -> Result<Vec<u8>, TextFileError> {
    let unreadable = |error| TextFileError::Unreadable { path: path.to_owned(), error };
    read(path).map_err(unreadable)?.ok_or_else(|| unreadable(no_such_file()))
}

/// Decodes the content of the file at `path`.
fn text(path: &Path, bytes: &[u8]) -> Result<String, TextFileError> {
    match encoding::of_json(bytes) {
        // Classic Mac OS line endings.
        Ok(text) if !text.contains('\n') => Ok(text.replace('\r', "\n")),
        Ok(text) => Ok(text.into_owned()),
        Err(error) => Err(match std::str::from_utf8(bytes) {
            Err(at) if error == EncodingError::Not("UTF-8") => {
                let valid = String::from_utf8_lossy(&bytes[..at.valid_up_to()]);
                error_at_offset(path, &valid, valid.len(), TextProblem::Byte(bytes[at.valid_up_to()]))
            }
            _ => TextFileError::Encoding { path: path.to_owned(), error },
        }),
    }
}

/// Builds the error for a problem at byte `offset` of the file's text.
pub fn error_at_offset(path: &Path, text: &str, offset: usize, flaw: TextProblem) -> TextFileError {
    TextFileError::Flawed { path: path.to_owned(), place: TextPosition::of(text, offset), flaw }
}

/// Reads a TOML or JSON file and normalizes its whitespace.
///
/// # Errors
/// As [`read`], and for invisible characters inside strings.
pub fn markup(path: &Path, markup: Markup, from: ReadFile<'_>) -> Result<String, TextFileError> {
    let text = read(path, from)?;
    markup::plain(&text, markup).map_err(|(offset, flaw)| error_at_offset(path, &text, offset, flaw))
}

/// Deserializes a TOML time, with or without quotation marks.
pub fn time<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected a time like 2027-01-31 or 2027-01-31T00:00:00Z")]
    enum Time {
        Text(String),
        Date(toml::value::Datetime),
    }
    Ok(Option::deserialize(from)?.map(|time| match time {
        Time::Text(text) => text,
        Time::Date(date) => date.to_string(),
    }))
}

/// The byte offset of the key `field` in the text of a TOML table.
pub fn toml_key(text: &str, field: &str) -> usize {
    let table = toml::de::DeTable::parse(text).ok();
    let place = table.as_ref().and_then(|table| table.get_ref().keys().find(|key| key.get_ref() == field));
    place.map_or(0, |key| key.span().start)
}

/// Checks that the file's text is JSON.
///
/// # Errors
/// The position and cause of the syntax error.
pub fn json(path: &Path, text: &str) -> Result<(), TextFileError> {
    let Err(error) = serde_json::from_str::<serde_json::Value>(text) else { return Ok(()) };
    let line: usize = text.split_inclusive('\n').take(error.line().saturating_sub(1)).map(str::len).sum();
    let offset = text.floor_char_boundary(line + error.column().saturating_sub(1));
    let reason = error.to_string().replace(&format!(" at line {} column {}", error.line(), error.column()), "");
    Err(error_at_offset(path, text, offset, TextProblem::Syntax(reason)))
}

/// Converts an error of the TOML parser.
pub fn toml(path: &Path, text: &str, error: &toml::de::Error) -> TextFileError {
    let reason = error.message().replace('\n', " ");
    error_at_offset(path, text, error.span().map_or(0, |span| span.start), TextProblem::Syntax(reason))
}

/// The error for a required file that does not exist.
pub fn no_such_file() -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, "no such file")
}

#[cfg(test)]
mod tests;
