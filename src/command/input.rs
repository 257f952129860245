//! Arguments that several commands take: files, which may be `-` for the standard input, lists and switches.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use clap::Args;
use holdfast_replica::file;
use serde_json::Value;

use crate::text::{Markup, TextFileError, secret};
use crate::{host, text};

/// `--enable` and `--disable`.
#[derive(Debug, Args)]
pub struct EnabledArgs {
    /// Accept requests that are signed with its credentials
    #[arg(long, conflicts_with = "disable")]
    enable: bool,
    /// Reject requests that are signed with its credentials
    #[arg(long)]
    disable: bool,
}

impl EnabledArgs {
    /// `None` if neither flag was given.
    pub fn value(&self) -> Option<bool> {
        (self.enable || self.disable).then_some(self.enable)
    }
}

/// The names in a comma-separated list. An empty argument is an empty list.
pub fn names(list: Option<Vec<String>>) -> Option<BTreeSet<String>> {
    list.map(|names| names.into_iter().filter(|name| !name.is_empty()).collect())
}

/// Reads a policy as text, so that the server stores it as it was written.
pub fn policy(path: &Path) -> Result<Value, TextFileError> {
    text::markup(path, Markup::Json, &read).map(Value::String)
}

/// Reads a secret access key.
pub fn secret_key(path: &Path) -> Result<String, TextFileError> {
    secret::required(path, "secret_key", &read)
}

/// Reads the session token of temporary credentials, which may be empty.
pub fn session_token(path: &Path) -> Result<String, TextFileError> {
    Ok(secret::meant(&text::read(path, &read)?, &["secret_key".to_owned()]).to_owned())
}

/// Whether the input comes from another program. If it is empty, that program has probably failed.
pub fn is_stream(path: &Path) -> bool {
    path == Path::new("-") || file::is_stream(path)
}

/// Reads a file, or the standard input if the path is `-`.
pub fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    if path != Path::new("-") {
        return host::read(path);
    }
    let mut bytes = Vec::new();
    io::Read::read_to_end(&mut io::stdin(), &mut bytes)?;
    Ok(Some(bytes))
}
