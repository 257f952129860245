//! Keeps a location in a directory apart from the files of nodes and of other locations.

use std::path::{Path, PathBuf};

use holdfast_replica::blob::marker::{Marker, PairSide};
use holdfast_replica::file::Files;

use super::manifest::MARKER;
use super::names::DIRECTORIES;
use super::store::BackupStoreError;

/// The directories that a node manages in its data directory. A location may be next to them.
const NODE_DIRECTORIES: [&str; 4] = ["blobs", "index", "log", "other-indexes"];

/// Fails if the location `root` would share a directory with a node or another location. Blocks.
pub fn check(files: &dyn Files, root: &Path) -> Result<(), BackupStoreError> {
    let root = resolve(files, root);
    let overlap = |path: &Path, owner| Err(BackupStoreError::Overlap { path: path.to_owned(), owner });
    // An existing location may stay further down in a node's directory, where no name can collide.
    let levels = if has(files, &root, MARKER) { 2 } else { usize::MAX };

    for name in DIRECTORIES {
        let directory = root.join(name);
        let target = resolve(files, &directory);

        let mut around = directory.ancestors().take(levels).chain(target.ancestors().take(levels));
        if let Some(path) = around.find(|path| is_managed_by_node(files, path)) {
            return overlap(path, "a node");
        }
        if is_data_directory(files, &target) {
            return overlap(&target, "a node");
        }
        if target.parent().is_some_and(|parent| parent != root && has(files, parent, MARKER)) {
            return overlap(&target, "another backup location");
        }
    }
    Ok(())
}

fn is_managed_by_node(files: &dyn Files, path: &Path) -> bool {
    let Some((parent, name)) = path.parent().zip(path.file_name()) else { return false };
    let name = name.to_string_lossy();

    let is_separate_blobs = matches!(Marker::read(files, PairSide::Blobs, path), Ok(Some(_)));
    let is_in_data = NODE_DIRECTORIES.contains(&&*name) && is_data_directory(files, parent);
    // Under the name `minio`, a visible folder stands for a bucket, and one with files prevents the next start.
    let is_bucket = !name.starts_with('.') && is_data_directory(files, &parent.join(".holdfast"));
    is_separate_blobs || is_in_data || is_bucket
}

/// A node that is being restored has no identity yet, and one that has lost its log may have no salt.
fn is_data_directory(files: &dyn Files, path: &Path) -> bool {
    has(files, path, "log.salt") || ["identity", "lock", "format"].iter().all(|name| has(files, path, name))
}

fn has(files: &dyn Files, directory: &Path, name: &str) -> bool {
    files.stat(&directory.join(name)).is_ok()
}

/// The absolute path without symbolic links. Its end need not exist yet.
fn resolve(files: &dyn Files, path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let below = |ancestor: &Path| Some(files.real_path(ancestor).ok()?.join(path.strip_prefix(ancestor).ok()?));
    path.ancestors().find_map(below).unwrap_or_else(|| path.clone())
}
