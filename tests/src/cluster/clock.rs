//! A per-process wall clock that can jump at run time, using libfaketime. The monotonic clock is unaffected.

use std::io;
use std::path::{Path, PathBuf};

use crate::cluster::tool;

/// The library's paths in common distributions.
const PLACES: [&str; 3] = [
    "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1",
    "/usr/lib/aarch64-linux-gnu/faketime/libfaketimeMT.so.1",
    "/usr/lib64/faketime/libfaketimeMT.so.1",
];

/// The clock of every process that is started with its environment.
pub struct Clock {
    library: String,
    file: PathBuf,
}

impl Clock {
    /// Creates a clock without an offset, stored in a file under `dir`.
    ///
    /// # Errors
    /// Where the library is missing: the fault cannot be installed on this machine.
    pub fn make(dir: &Path) -> io::Result<Self> {
        let unpacked = tool::directory().join("packages/faketime");
        let mut places =
            PLACES.into_iter().flat_map(|place| [place.to_owned(), format!("{}{place}", unpacked.display())]);
        let library = places.find(|place| Path::new(place).exists());
        let library = library.ok_or_else(|| io::Error::other("libfaketime is not installed"))?;
        let own = Self { library, file: dir.join("wall-clock") };
        own.jump(0)?;
        Ok(own)
    }

    /// The environment that makes a process use this clock.
    pub fn env(&self) -> Vec<(String, String)> {
        let file = self.file.display().to_string();
        [
            ("LD_PRELOAD", self.library.as_str()),
            ("FAKETIME_TIMESTAMP_FILE", file.as_str()),
            ("FAKETIME_NO_CACHE", "1"),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
            ("DONT_FAKE_MONOTONIC", "1"),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .to_vec()
    }

    /// Sets the offset from the real clock.
    pub fn jump(&self, seconds: i64) -> io::Result<()> {
        // A concurrent reader sees either the old file or the new one.
        let next = self.file.with_extension("next");
        std::fs::write(&next, format!("{seconds:+}\n"))?;
        std::fs::rename(next, &self.file)
    }
}
