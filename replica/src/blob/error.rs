//! Errors of the blob store.

use std::io;

pub use holdfast_fragments::{BlobError, Damage};

use crate::file::is_full;

pub(super) fn write_error(doing: &'static str, source: io::Error) -> BlobError {
    if is_full(source.kind()) { BlobError::NoSpace } else { BlobError::Io { doing, source } }
}
