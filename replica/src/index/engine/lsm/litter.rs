//! What a flush or a merge leaves behind that did not come to its end: files that no version of the tree names. On a full disk
//! they would take the room that the next attempt needs.
//!
//! Files that a merge has replaced are not named by the newest version either, but open views may read them still; the tree
//! removes them itself. So every file that was ever part of the tree is known here, and only the others are litter.

use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};

use lsm_tree::file::{BLOBS_FOLDER, TABLES_FOLDER};
use lsm_tree::{AbstractTree, AnyTree};
use parking_lot::{Mutex, RwLock};

use super::stored;
use crate::file::is_full;

/// The files of a tree, and who makes new ones.
pub struct Litter {
    folder: PathBuf,
    /// Files that are or were part of the tree.
    known: Mutex<HashSet<PathBuf>>,
    /// Read while something makes files; written by who removes litter.
    at_work: RwLock<()>,
}

impl Litter {
    /// Of a tree that was just opened, which leaves no litter.
    pub fn of(tree: &AnyTree) -> io::Result<Self> {
        let folder = tree.tree_config().path.clone();
        let known = Mutex::new(existing(&folder)?.collect());
        Ok(Self { folder, known, at_work: RwLock::default() })
    }

    /// Does work that makes files and names them in the tree's next version. `None`: the disk was full or the work was
    /// abandoned, and nothing is left of it.
    pub fn without<T>(
        &self,
        tree: &AnyTree,
        work: impl FnOnce() -> lsm_tree::Result<T>,
    ) -> lsm_tree::Result<Option<T>> {
        let done = {
            let _at_work = self.at_work.read();
            let done = work();
            if done.is_ok() {
                self.note(tree)?;
            }
            done
        };
        match done {
            Ok(done) => Ok(Some(done)),
            Err(lsm_tree::Error::Io(error)) if is_full(error.kind()) => {
                tracing::warn!(%error, "no room for the index's files: trying again");
                self.remove(tree)?;
                Ok(None)
            }
            Err(lsm_tree::Error::Io(error)) if error.kind() == io::ErrorKind::Interrupted => {
                self.remove(tree).map(|()| None)
            }
            Err(error) => Err(error),
        }
    }

    /// Gets to know the files of the tree as it is now.
    fn note(&self, tree: &AnyTree) -> io::Result<()> {
        let mut known = self.known.lock();
        known.extend(named(tree));
        let existing: HashSet<PathBuf> = existing(&self.folder)?.collect();
        known.retain(|path| existing.contains(path));
        Ok(())
    }

    /// Takes all files for the tree's: one that was part of it for a moment, between two looks, may be among them.
    pub fn know_all(&self) -> io::Result<()> {
        self.known.lock().extend(existing(&self.folder)?);
        Ok(())
    }

    fn remove(&self, tree: &AnyTree) -> lsm_tree::Result<()> {
        let _alone = self.at_work.write();
        let version = tree.current_version().id();
        let found = stored::current(&self.folder)?.version;
        if found != version {
            // The next version is in force on the disk, though not here. Its number would be given again.
            let reason =
                format!("version {found} of the index is in force instead of {version}, and may not be on disk");
            return Err(io::Error::other(reason).into());
        }
        let mut known = self.known.lock();
        known.extend(named(tree));
        for path in existing(&self.folder)?.filter(|path| !known.contains(path)) {
            tracing::info!(path = %path.display(), "removed what did not become part of the index");
            std::fs::remove_file(path)?;
        }
        Ok(())
    }

    /// Makes sure that the names of values' files are on disk: the tree syncs those of its tables alone.
    pub fn sync_names(&self) -> io::Result<()> {
        std::fs::File::open(self.folder.join(BLOBS_FOLDER))?.sync_all()
    }
}

/// All files with tables and values.
fn existing(folder: &Path) -> io::Result<impl Iterator<Item = PathBuf>> {
    let mut paths = Vec::new();
    for part in [TABLES_FOLDER, BLOBS_FOLDER] {
        for entry in std::fs::read_dir(folder.join(part))? {
            paths.push(entry?.path());
        }
    }
    Ok(paths.into_iter())
}

/// Those that the newest version names.
fn named(tree: &AnyTree) -> Vec<PathBuf> {
    let version = tree.current_version();
    let tables = version.iter_tables().map(|table| table.path.to_path_buf());
    tables.chain(version.blob_files.iter().map(|file| file.path().to_owned())).collect()
}
