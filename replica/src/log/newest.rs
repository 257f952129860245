//! The empty file `newest-GENERATION`, which names the newest segment that has been started.
//!
//! A later segment reveals the loss of an earlier one, but a log without its newest segments looks complete. The name
//! changes after a segment's first batch is durable and before that is acknowledged, so it is never ahead of the log.
//! Releases up to 0.3.0 ignore the file, which then lags. Renaming it takes no space.

use std::io;
use std::path::{Path, PathBuf};

use crate::file::{self, Files, OpenMode};

const PREFIX: &str = "newest-";

pub fn path(dir: &Path, generation: u64) -> PathBuf {
    dir.join(format!("{PREFIX}{generation:016x}"))
}

/// The recorded generation, if there is one.
pub fn read(files: &dyn Files, dir: &Path) -> io::Result<Option<u64>> {
    let names = file::names(files, dir)?;
    Ok(names.iter().filter_map(|name| u64::from_str_radix(name.strip_prefix(PREFIX)?, 16).ok()).max())
}

/// Durably records `generation`.
pub fn record(files: &dyn Files, dir: &Path, generation: u64) -> io::Result<()> {
    match read(files, dir)? {
        Some(recorded) if recorded == generation => {}
        Some(recorded) => files.rename(&path(dir, recorded), &path(dir, generation))?,
        None => drop(files.open(&path(dir, generation), OpenMode::Create)?),
    }
    files.sync_dir(dir)
}
