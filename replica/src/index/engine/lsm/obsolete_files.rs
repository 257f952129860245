//! Removes orphaned files: those that an unfinished flush or compaction left behind and that no version of the tree
//! references. On a full disk they would occupy the space that the next attempt needs.
//!
//! The newest version does not reference files that a compaction has replaced either, but open views may still read
//! those, and the tree removes them itself. This module therefore tracks every file that was ever part of the tree and
//! removes only the others.

use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};

use lsm_tree::file::{BLOBS_FOLDER, TABLES_FOLDER};
use lsm_tree::{AbstractTree, AnyTree};
use parking_lot::{Mutex, RwLock};

use super::stored;
use crate::file::exhaustion::{self, SystemResource, retry};
use crate::file::is_full;

/// Tracks the files of a tree and the operations that create new ones.
pub struct ObsoleteFiles {
    folder: PathBuf,
    /// Files that are or were part of the tree.
    known: Mutex<HashSet<PathBuf>>,
    /// Read-locked while files are being created, and write-locked while orphaned files are being removed.
    at_work: RwLock<()>,
}

impl ObsoleteFiles {
    /// Starts tracking a tree that was just opened, and therefore has no orphaned files.
    pub fn of(tree: &AnyTree) -> io::Result<Self> {
        let folder = tree.tree_config().path.clone();
        let known = Mutex::new(existing(&folder)?.collect());
        Ok(Self { folder, known, at_work: RwLock::default() })
    }

    /// Runs `work`, which creates files and adds them to the tree's next version. Returns `None`, after removing those
    /// files, if the disk was full, the process lacked a resource, or the work was interrupted.
    pub fn without<T>(
        &self,
        tree: &AnyTree,
        work: impl FnOnce() -> lsm_tree::Result<T>,
    ) -> lsm_tree::Result<Option<T>> {
        let done = {
            let _at_work = self.at_work.read();
            let done = work();
            match &done {
                Ok(_) => self.note(tree)?,
                Err(error) => lacking_in(error).into_iter().for_each(exhaustion::record),
            }
            done
        };
        match done {
            Ok(done) => Ok(Some(done)),
            Err(lsm_tree::Error::Io(error)) if is_full(error.kind()) => {
                tracing::warn!(%error, "failed to write index files because the disk is full; will retry");
                self.remove(tree)?;
                Ok(None)
            }
            Err(lsm_tree::Error::Io(error)) if error.kind() == io::ErrorKind::Interrupted => {
                self.remove(tree).map(|()| None)
            }
            Err(error) if lacking_in(&error).is_some() => self.remove(tree).map(|()| None),
            Err(error) => Err(error),
        }
    }

    /// Records the files that the tree references now.
    fn note(&self, tree: &AnyTree) -> io::Result<()> {
        let mut known = self.known.lock();
        known.extend(named(tree));
        let existing: HashSet<PathBuf> = existing(&self.folder)?.collect();
        known.retain(|path| existing.contains(path));
        Ok(())
    }

    /// Treats all existing files as part of the tree, since one may have been part of it briefly between two checks.
    pub fn know_all(&self) -> io::Result<()> {
        self.known.lock().extend(existing(&self.folder)?);
        Ok(())
    }

    fn remove(&self, tree: &AnyTree) -> lsm_tree::Result<()> {
        let _alone = self.at_work.write();
        let version = tree.current_version().id();
        let found = retry(|| stored::current(&self.folder))?.version;
        if found != version {
            // The next version is current on disk but not in memory, so its number would be reused.
            let reason =
                format!("the current index version is {found} instead of {version}, and it may not be on disk");
            return Err(io::Error::other(reason).into());
        }
        let mut known = self.known.lock();
        known.extend(named(tree));
        for path in existing(&self.folder)?.filter(|path| !known.contains(path)) {
            tracing::info!(path = %path.display(), "removed an orphaned index file");
            close_value_file(tree, &path);
            std::fs::remove_file(path)?;
        }
        Ok(())
    }

    /// Syncs the directory of value files. The library syncs only the directory of tables.
    pub fn sync_names(&self) -> io::Result<()> {
        retry(|| std::fs::File::open(self.folder.join(BLOBS_FOLDER)))?.sync_all()
    }
}

/// The library keeps a finished value file open, even if it never becomes part of the tree.
fn close_value_file(tree: &AnyTree, path: &Path) {
    let is_value_file = path.parent().is_some_and(|folder| folder.ends_with(BLOBS_FOLDER));
    let id: Option<u64> = path.file_name().and_then(|name| name.to_str()?.parse().ok());
    if is_value_file && let (Some(open_files), Some(id)) = (&tree.tree_config().descriptor_table, id) {
        open_files.remove_for_blob_file(&(tree.id(), id).into());
    }
}

/// The resource whose lack has caused `error`. Of an error about a temporary file, the library keeps only the text.
pub fn lacking_in(error: &lsm_tree::Error) -> Option<SystemResource> {
    SystemResource::lacking_in(error).or_else(|| {
        let code = error.to_string().rsplit_once("Os { code: ")?.1.split_once(',')?.0.parse().ok()?;
        SystemResource::lacking_in(&io::Error::from_raw_os_error(code))
    })
}

/// All table and value files on disk.
fn existing(folder: &Path) -> io::Result<impl Iterator<Item = PathBuf>> {
    let mut paths = Vec::new();
    for part in [TABLES_FOLDER, BLOBS_FOLDER] {
        for entry in retry(|| std::fs::read_dir(folder.join(part)))? {
            paths.push(entry?.path());
        }
    }
    Ok(paths.into_iter())
}

/// The files that the newest version references.
fn named(tree: &AnyTree) -> Vec<PathBuf> {
    let version = tree.current_version();
    let tables = version.iter_tables().map(|table| table.path.to_path_buf());
    tables.chain(version.blob_files.iter().map(|file| file.path().to_owned())).collect()
}
