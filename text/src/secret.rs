//! Reads a secret from a file, without the decoration that editors, shells and `.env` files add.

use std::io;
use std::path::Path;

use serde::{Deserialize, Deserializer};

use super::{ReadFile, TextFileError, is_invisible};

/// Common suffixes of the names of secrets in `.env` files.
const KINDS: [&str; 5] = ["KEY", "PASS", "PASSWORD", "SECRET", "TOKEN"];

/// Extracts the secret from a file's text by removing surrounding whitespace, quotation marks and `NAME=`. If there are
/// several lines, the one that assigns to one of `names` is used.
pub fn meant<'a>(text: &'a str, names: &[String]) -> &'a str {
    let text = bare(text);
    let named = |line: &'a str| {
        let line = bare(line.trim_start().strip_prefix("export ").unwrap_or(line));
        let (name, value) = line.split_once('=')?;
        Some((name.trim(), bare(value)))
    };
    let own = text.lines().filter_map(named).find(|(name, _)| names.iter().any(|own| own == name));
    // A secret in base 32 or 64 may end with `=`.
    let single = !text.contains('\n');
    let any = || named(text).filter(|(name, value)| single && is_a_name(name) && !value.trim_matches('=').is_empty());
    let value = own.or_else(any).map_or(text, |(_, value)| value);
    let quotes = [('"', '"'), ('\'', '\''), ('“', '”'), ('‘', '’')];
    let quoted = quotes.iter().find_map(|(left, right)| value.strip_prefix(*left)?.strip_suffix(*right));
    quoted.filter(|inner| !inner.is_empty()).unwrap_or(value)
}

/// Reads the secret `name` from a file. An empty file is an error, because it would silently turn authentication off.
pub fn required(path: &Path, name: &str, read: ReadFile<'_>) -> Result<String, TextFileError> {
    let secret = meant(&super::read(path, read)?, &[name.to_owned()]).to_owned();
    if secret.is_empty() {
        let error = io::Error::new(io::ErrorKind::InvalidData, "the file is empty");
        return Err(TextFileError::Unreadable { path: path.to_owned(), error });
    }
    Ok(secret)
}

/// Deserializes a list of secrets. Unlike serde's own error, this one does not quote a secret that lacks its brackets.
pub fn list<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    Vec::<String>::deserialize(from).map_err(|_| serde::de::Error::custom("expected a list of secrets in brackets"))
}

/// File content from which [`meant`] reads exactly `secret`, even if it is wrapped in quotation marks or spaces.
pub fn protected(secret: &str, name: &str) -> String {
    if meant(secret, &[name.to_owned()]) == secret && bare(secret) == secret {
        secret.to_owned()
    } else {
        format!("{name}=\"{secret}\"")
    }
}

fn bare(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || is_invisible(c))
}

/// Whether `name` looks like the name of a secret variable rather than the start of a secret.
fn is_a_name(name: &str) -> bool {
    let written = name.bytes().all(|b| b.is_ascii_uppercase() || b.is_ascii_digit() || b == b'_');
    written && KINDS.iter().any(|kind| name.rsplit('_').next() == Some(kind))
}
