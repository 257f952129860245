//! Finds the files in a new data directory that a node would take for its own, and later replace or delete.

use std::path::Path;

use holdfast_replica::file::Files;

/// What a node replaces or deletes without having recognized its content.
const REPLACED: [&str; 11] = [
    "aws.config",
    "blobs.new",
    "format.new",
    "domains",
    "identity.new",
    "index/lock",
    "index/tree",
    "log.new",
    "orphans",
    "rebalance",
    "scrub",
];

/// The relative path of such a file; `None` if there is none, or if Holdfast has used the directory before.
pub fn endangered_file(files: &dyn Files, data: &Path) -> Option<String> {
    let exists = |name: &&str| files.stat(&data.join(name)).is_ok();
    if ["lock", "log.salt", "identity", "dev.json"].iter().any(exists) {
        return None;
    }
    if let Some(name) = REPLACED.into_iter().find(exists) {
        return Some(name.to_owned());
    }

    // A node creates `staging` before the directory of any shard.
    let names = files.names(&data.join("blobs")).ok().filter(|_| !exists(&"blobs/staging"))?;
    names.iter().find(|name| name.parse::<u32>().is_ok()).map(|name| format!("blobs/{name}"))
}

#[cfg(test)]
mod tests {
    use holdfast_replica::file::{self, RealFiles};

    use super::*;
    use crate::data_dir::index::IndexForks;
    use crate::data_dir::lock::{DataLock, LockError};

    fn write(path: &Path) {
        RealFiles.create_dir_all(path.parent().unwrap()).unwrap();
        file::replace(&RealFiles, path, b"foreign").unwrap();
    }

    #[test]
    fn a_new_directory_is_refused_if_a_node_would_destroy_a_foreign_file() {
        for name in ["domains", "index/tree/v1", "blobs/10/ab/file"] {
            let [new, used] = [(); 2].map(|()| tempfile::tempdir().unwrap());
            write(&new.path().join(name));
            assert!(matches!(DataLock::take(&RealFiles, new.path()), Err(LockError::Foreign { .. })), "{name}");
            assert!(!new.path().join("lock").exists());

            write(&used.path().join("log/notes.txt"));
            DataLock::take(&RealFiles, used.path()).unwrap();
            write(&used.path().join(name));
            DataLock::take(&RealFiles, used.path()).unwrap();
        }
    }

    #[test]
    fn removing_an_index_spares_foreign_files() {
        let data = tempfile::tempdir().unwrap();
        let paths =
            ["0/tree/current", "0/notes.txt", "notes.txt"].map(|name| data.path().join("other-indexes").join(name));
        paths.iter().for_each(|path| write(path));

        IndexForks::new(data.path()).unwrap();
        assert_eq!(paths.map(|path| path.exists()), [false, true, true]);
    }
}
