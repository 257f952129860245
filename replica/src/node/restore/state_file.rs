//! The files that exist only during a restore: `01 | postcard record | xxh3 of both, u64 LE`.

use std::io;
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;
use xxhash_rust::xxh3::xxh3_64;

use super::RestoreError;
use crate::file::{self, Files};

const VERSION: u8 = 1;

/// Replaces the file atomically and durably.
pub fn save<T: Serialize>(files: &dyn Files, path: &Path, record: &T) -> Result<(), RestoreError> {
    let mut bytes = postcard::serialize_with_flavor(record, vec![VERSION]).expect("a record is always encodable");
    bytes.extend_from_slice(&xxh3_64(&bytes).to_le_bytes());
    file::replace(files, path, &bytes).map_err(RestoreError::at(path))
}

/// `None` if there is no such file.
pub fn load<T: DeserializeOwned>(files: &dyn Files, path: &Path) -> Result<Option<T>, RestoreError> {
    let decode = |bytes: Vec<u8>| {
        let (summed, sum) = bytes.split_last_chunk::<8>()?;
        let record = summed.strip_prefix(&[VERSION]).filter(|_| xxh3_64(summed).to_le_bytes() == *sum)?;
        postcard::from_bytes(record).ok()
    };
    let damaged = || io::Error::other("the file is damaged or from another version; empty this node's directories");
    let bytes = file::read(files, path).map_err(RestoreError::at(path))?;
    bytes.map(|bytes| decode(bytes).ok_or_else(damaged)).transpose().map_err(RestoreError::at(path))
}

/// Removes the file durably, if it exists.
pub fn remove(files: &dyn Files, path: &Path) -> Result<(), RestoreError> {
    match files.remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| files.sync_dir(path.parent().unwrap_or(Path::new(".")))),
    }
    .map_err(RestoreError::at(path))
}
