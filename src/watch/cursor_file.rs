//! The file in which `holdfast watch` keeps its cursor.

use std::path::{Path, PathBuf};
use std::{fmt, io};

use holdfast_replica::file::{self, RealFiles};

use crate::host;

pub struct CursorFile(PathBuf);

impl CursorFile {
    pub fn new(path: &Path) -> io::Result<Self> {
        if file::is_stream(path) {
            let reason = format!("{} is a pipe or a device, but the cursor needs a file to replace", path.display());
            return Err(io::Error::new(io::ErrorKind::InvalidInput, reason));
        }
        std::path::absolute(path).map(Self)
    }

    /// The saved cursor; empty if the file does not exist.
    pub fn load(&self) -> Result<String, String> {
        let bytes = host::read(&self.0).map_err(|error| format!("cannot read {self}: {error}"))?;
        Ok(String::from_utf8_lossy(&bytes.unwrap_or_default()).trim().to_owned())
    }

    /// Replaces the cursor atomically and durably.
    pub fn store(&self, cursor: &str) -> Result<(), String> {
        file::replace_via(&RealFiles, &host::temporary_path(&self.0), &self.0, format!("{cursor}\n").as_bytes())
            .map_err(|error| format!("cannot save the cursor in {self}: {error}"))
    }
}

impl fmt::Display for CursorFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.display().fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_is_replaced_without_touching_other_files() {
        let folder = tempfile::tempdir().unwrap();
        let [photos, other] = ["cursor", "cursor.new"].map(|name| CursorFile(folder.path().join(name)));
        assert_eq!(photos.load().unwrap(), "");
        for (file, cursor) in [(&other, "other"), (&photos, "first"), (&photos, "2nd")] {
            file.store(cursor).unwrap();
        }
        assert_eq!([photos.load().unwrap(), other.load().unwrap()], ["2nd", "other"]);
        assert!(CursorFile::new(Path::new("/dev/null")).is_err());
    }
}
