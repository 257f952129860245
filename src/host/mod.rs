//! Access to the real machine's files and clock, for code that runs outside of the simulation.

pub mod clock;
pub mod container;
pub mod mounts;

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_replica::file::{self, Files, RealFiles};
use holdfast_wire::seam::SystemClock;

use crate::tls::Sources;

/// The files and the clock with which certificates are loaded and verified.
pub fn sources() -> Sources {
    Sources { files: Arc::new(RealFiles), clock: Arc::new(SystemClock) }
}

/// Reads a whole file, which may be a pipe. Returns `None` if it does not exist.
pub fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    file::read(&RealFiles, path)
}

/// Reads a file of `/proc` or `/sys`. Returns `None` if it is unreadable.
pub fn kernel_file(files: &dyn Files, path: &str) -> Option<String> {
    String::from_utf8(files.read_whole(path.as_ref()).ok()?).ok()
}

/// The name under which the replacement of a file is written, in a directory that has other people's files too.
pub fn temporary_path(path: &Path) -> PathBuf {
    path.with_added_extension("holdfast-new")
}

/// Replaces a file that only its owner may read.
pub fn write_private(files: &dyn Files, path: &Path, bytes: &[u8]) -> io::Result<()> {
    write_with_mode(files, path, bytes, 0o600)
}

/// Atomically replaces a file with one that has these permissions.
#[expect(clippy::disallowed_types, reason = "the file seam knows no modes, and a key must never be readable by others")]
pub fn write_with_mode(files: &dyn Files, path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    use std::os::unix::fs::OpenOptionsExt;
    let beside = temporary_path(path);
    file::remove(files, &beside)?;
    let mut file = std::fs::File::options().write(true).create_new(true).mode(mode).open(&beside)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    files.rename(&beside, path)?;
    files.sync_dir(path.parent().unwrap_or(Path::new(".")))
}

/// The value of an environment variable, unless it is empty.
pub fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}
