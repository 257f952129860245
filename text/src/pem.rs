//! Reads PEM files (RFC 7468) that were mangled by copying or exporting: indented, on one line, with literal `\n`, or
//! surrounded by text. A malformed certificate or key is an error, because parsers would skip it silently.

use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::{ReadFile, TextFileError, TextProblem, error_at_offset, is_invisible};

const BEGIN: &str = "-----BEGIN ";
const DASHES: &str = "-----";
/// Labels of blocks that must never be skipped silently.
const WANTED: [&str; 2] = ["CERTIFICATE", "PRIVATE KEY"];

/// The start of a DER sequence of 256 bytes to 64 KiB, such as a certificate exported by Windows.
const DER: [u8; 2] = [0x30, 0x82];

/// The certificates of the file at `path`, which may also be a single one in DER.
///
/// # Errors
/// If the file cannot be read or contains an incomplete block.
pub fn certificates(path: &Path, read: ReadFile<'_>) -> Result<String, TextFileError> {
    let bytes = super::bytes(path, read)?;
    if bytes.starts_with(&DER) { Ok(block("CERTIFICATE", &BASE64.encode(&bytes))) } else { plain(path, &bytes) }
}

/// The certificates and keys of the file at `path`, as normalized PEM.
///
/// # Errors
/// As [`certificates`].
pub fn read(path: &Path, read: ReadFile<'_>) -> Result<String, TextFileError> {
    plain(path, &super::bytes(path, read)?)
}

fn block(label: &str, body: &str) -> String {
    format!("{BEGIN}{label}{DASHES}\n{body}\n-----END {label}{DASHES}\n")
}

pub(super) fn plain(path: &Path, bytes: &[u8]) -> Result<String, TextFileError> {
    let text = match super::text(path, bytes) {
        Ok(text) => text,
        // Comments may be in any encoding; the blocks themselves are ASCII.
        Err(TextFileError::Flawed { .. }) => bytes.iter().copied().map(char::from).collect(),
        Err(error) => return Err(error),
    };
    blocks(&text).map_err(|(offset, flaw)| error_at_offset(path, &text, offset, flaw))
}

/// Returns the normalized blocks, or the byte offset of a problem.
fn blocks(text: &str) -> Result<String, (usize, TextProblem)> {
    let mut plain = String::new();
    let mut rest = text;
    let at = |rest: &str| text.len() - rest.len();
    while let Some((around, found)) = rest.split_once(BEGIN) {
        no_other(at(rest), around)?;
        let begin = at(found) - BEGIN.len();
        let bad = |why| (begin, TextProblem::Pem(why));
        let (label, found) = found.split_once(DASHES).ok_or_else(|| bad("the `-----BEGIN` line is incomplete"))?;
        let end = format!("-----END {label}-----");
        let (body, behind) = found.split_once(&end).filter(|(body, _)| !body.contains(BEGIN)).ok_or_else(|| {
            bad("unterminated PEM block: the `-----END …-----` line is missing or has a different label")
        })?;
        let label = match label {
            "X509 CERTIFICATE" => "CERTIFICATE",
            "TRUSTED CERTIFICATE" => {
                return Err(bad(
                    "OpenSSL's trusted certificate format is not supported; convert it with `openssl x509 -in FILE`",
                ));
            }
            label => label,
        };
        // Only encrypted keys have headers, and the key parser rejects those.
        let headed = body.contains(": ");
        let body =
            if headed { body.trim().to_owned() } else { letters(body).map_err(|(o, flaw)| (at(found) + o, flaw))? };
        plain += &block(label, &body);
        rest = behind;
    }
    no_other(at(rest), rest)?;
    Ok(plain)
}

/// Rejects malformed `BEGIN` or `END` lines in the text between blocks.
fn no_other(offset: usize, around: &str) -> Result<(), (usize, TextProblem)> {
    for word in ["BEGIN ", "END "] {
        for (at, _) in around.match_indices(word) {
            let line = around[at + word.len()..].lines().next().unwrap_or_default();
            let dashed = around[..at].ends_with(['-', '–', '—', '−', '‑']);
            if dashed && WANTED.iter().any(|wanted| line.contains(wanted)) {
                let why = "malformed PEM boundary: expected `-----BEGIN …-----` or `-----END …-----` with five \
                     hyphens on each side";
                return Err((offset + at, TextProblem::Pem(why)));
            }
        }
    }
    Ok(())
}

/// The base64 characters of a block, without whitespace and quotes.
fn letters(body: &str) -> Result<String, (usize, TextProblem)> {
    let mut letters = String::with_capacity(body.len());
    let mut characters = body.char_indices().peekable();
    while let Some((at, c)) = characters.next() {
        match c {
            // Escaped line endings, as in JSON.
            '\\' if characters.next_if(|(_, next)| matches!(next, 'n' | 'r')).is_some() => {}
            c if c.is_ascii_alphanumeric() || matches!(c, '+' | '/' | '=') => letters.push(c),
            c if c.is_whitespace() || is_invisible(c) || matches!(c, '"' | '\'') => {}
            c => return Err((at, TextProblem::Character(c))),
        }
    }
    Ok(letters)
}
