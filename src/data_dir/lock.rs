//! An exclusive lock on the data directory and a separate blobs directory, released when the process exits.

use std::io;
use std::path::{Path, PathBuf};

use holdfast_replica::file::{FileLock, Files};
use holdfast_replica::node::blob_dir::{self, BlobDirError};

use crate::data_dir::{foreign, unusable};

pub const MIGRATION_GUIDE: &str = concat!(env!("CARGO_PKG_REPOSITORY"), "/blob/main/docs/moving-in.md");

/// The data directory cannot be locked. Each message is one line.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// The directory cannot be created or written to.
    #[error("data directory {}: {why}", path.display())]
    Unusable {
        path: PathBuf,
        /// The cause and the suggested fix.
        why: String,
    },
    #[error("data directory {}: in use by another process", path.display())]
    Taken { path: PathBuf },
    #[error("blobs directory {}: in use by another process", path.display())]
    BlobsTaken { path: PathBuf },
    #[error("blobs directory {}: {why}", path.display())]
    BlobsUnusable { path: PathBuf, why: String },
    #[error(transparent)]
    Blobs(#[from] BlobDirError),
    #[error(
        "data directory {}: it holds MinIO's data (.minio.sys), which Holdfast cannot read; start with an empty volume, \
         and migrate the objects from a running MinIO: {MIGRATION_GUIDE}",
        path.display()
    )]
    Minio { path: PathBuf },
    #[error(
        "data directory {0}: it was written under the name `minio`; start under that name again, or use `holdfast \
         server --data {0}/.holdfast --cluster-secret-file {0}/.holdfast/cluster-secret`",
        path.display()
    )]
    DropIn { path: PathBuf },
    #[error(
        "data directory {}: it already contains {name:?}, which a node would replace or delete; use an empty directory",
        path.display()
    )]
    Foreign { path: PathBuf, name: String },
}

/// Whether MinIO has used the directory.
pub fn has_minio_data(directory: &Path) -> bool {
    directory.join(".minio.sys").symlink_metadata().is_ok()
}

/// Refuses a directory whose data would be hidden by a new, empty store. A store that an earlier release created next
/// to such data keeps working.
fn check_unused(directory: &Path) -> Result<(), LockError> {
    let path = directory.to_owned();
    match () {
        () if ["identity", "dev.json"].iter().any(|name| directory.join(name).is_file()) => Ok(()),
        () if has_minio_data(directory) => Err(LockError::Minio { path }),
        () if directory.join(".holdfast/identity").is_file() => Err(LockError::DropIn { path }),
        () => Ok(()),
    }
}

/// Holds the lock on a data directory until it is dropped.
#[derive(Debug)]
pub struct DataLock(Vec<FileLock>);

impl DataLock {
    /// Locks the directories of a node that is to run or to be restored. Writes nothing unless they belong together.
    pub fn for_node(files: &dyn Files, data: &Path, blobs: Option<&Path>) -> Result<DataLock, LockError> {
        let Some(dir) = blobs else { return Self::take(files, data) };
        // The markers of a running node are not read, because they change.
        let mut held = Self::of_blobs(dir)?;
        match blob_dir::inspect(files, data, blobs) {
            Ok(_) | Err(BlobDirError::Former { .. }) => {}
            Err(refusal) => return Err(refusal.into()),
        }
        if held.0.is_empty() {
            files.create_dir_all(dir).map_err(|error| blobs_unusable(dir, &error))?;
            held = Self::of_blobs(dir)?;
        }
        held.0.extend(Self::take(files, data)?.0);
        Ok(held)
    }

    /// Locks `data` and its blobs directory, whatever their state, for a command that examines or repairs them.
    pub fn as_found(files: &dyn Files, data: &Path, blobs: Option<&Path>) -> Result<DataLock, LockError> {
        let mut held = Self::take(files, data)?;
        if let Some(dir) = blob_dir::locate(files, data, blobs)? {
            held.0.extend(Self::of_blobs(&dir)?.0);
        }
        Ok(held)
    }

    /// Locks the directory itself, if it exists: a lock file would be a write to a disk that may be the wrong one.
    #[expect(clippy::disallowed_types, reason = "the file seam knows no locks")]
    fn of_blobs(dir: &Path) -> Result<DataLock, LockError> {
        let file = match std::fs::File::open(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(DataLock(Vec::new())),
            opened => opened.map_err(|error| blobs_unusable(dir, &error))?,
        };
        match FileLock::take(file) {
            Ok(lock) => Ok(DataLock(vec![lock])),
            Err(std::fs::TryLockError::WouldBlock) => Err(LockError::BlobsTaken { path: dir.to_owned() }),
            Err(std::fs::TryLockError::Error(error)) => Err(blobs_unusable(dir, &error)),
        }
    }

    /// Creates the directory if necessary and locks it. Writes nothing to a directory that MinIO has used.
    #[expect(clippy::disallowed_types, reason = "the file seam knows no locks")]
    pub fn take(files: &dyn Files, directory: &Path) -> Result<DataLock, LockError> {
        let unusable = |path: &Path, error: io::Error| LockError::Unusable {
            path: directory.to_owned(),
            why: unusable::explain(directory, path, &error),
        };
        check_unused(directory)?;
        if let Some(name) = foreign::endangered_file(files, directory) {
            return Err(LockError::Foreign { path: directory.to_owned(), name });
        }
        files.create_dir_all(directory).map_err(|error| unusable(directory, error))?;
        let path = directory.join("lock");
        let file = std::fs::File::options().create(true).append(true).open(&path);
        let file = file.map_err(|error| unusable(&path, error))?;
        match FileLock::take(file) {
            Ok(lock) => Ok(DataLock(vec![lock])),
            Err(std::fs::TryLockError::WouldBlock) => Err(LockError::Taken { path: directory.to_owned() }),
            Err(std::fs::TryLockError::Error(error)) => Err(unusable(&path, error)),
        }
    }
}

fn blobs_unusable(dir: &Path, error: &io::Error) -> LockError {
    LockError::BlobsUnusable { path: dir.to_owned(), why: unusable::explain(dir, dir, error) }
}

#[cfg(test)]
mod tests {
    use holdfast_replica::file::RealFiles;

    use super::*;

    #[test]
    fn a_directory_has_one_owner_at_a_time() {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("a/b");
        let held = DataLock::take(&RealFiles, &data).unwrap();
        assert!(matches!(DataLock::take(&RealFiles, &data), Err(LockError::Taken { .. })));
        drop(held);
        DataLock::take(&RealFiles, &data).unwrap();
        let error = DataLock::take(&RealFiles, &data.join("lock")).unwrap_err().to_string();
        assert!(error.starts_with("data directory ") && !error.contains('\n'), "{error}");
    }
}
