//! Replaces `heap` in builds with the system allocator, which does not sample.

use std::io;

/// Why there is no heap profile.
#[derive(Debug, thiserror::Error)]
#[error("this binary was built without jemalloc; use a released package or image, or build with --features jemalloc")]
pub struct HeapProfileError;

pub fn prepare() -> io::Result<()> {
    Ok(())
}

pub fn profile() -> Result<Vec<u8>, HeapProfileError> {
    Err(HeapProfileError)
}
