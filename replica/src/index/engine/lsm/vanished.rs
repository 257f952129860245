//! Notices files of the tree that have vanished. The library goes on reading those that it has open.

use std::io;
use std::path::{Path, PathBuf};

use lsm_tree::file::{BLOBS_FOLDER, CURRENT_VERSION_FILE, TABLES_FOLDER};
use lsm_tree::{AbstractTree, AnyTree};

use super::stored;
use crate::file::{RealFiles, is_gone};

/// The number of tables and value files that one turn looks up.
const SAMPLE: usize = 128;

#[derive(Default)]
pub struct FileSampler {
    turn: usize,
    /// It is part of every sample until it is back, or the tree no longer needs it.
    vanished: Option<PathBuf>,
}

impl FileSampler {
    /// Looks up the current version, and the files whose turn it is.
    pub fn find(&mut self, tree: &AnyTree) -> Option<PathBuf> {
        // No file of a version is deleted while that is held.
        let version = tree.current_version();
        let tables = version.iter_tables().map(|table| table.path.as_path());
        let paths: Vec<&Path> = tables.chain(version.blob_files.iter().map(|file| file.path())).collect();

        self.turn = (self.turn + 1) % paths.len().div_ceil(SAMPLE).max(1);
        let known = self.vanished.as_deref().filter(|path| paths.contains(path));
        let mut sample = known.into_iter().chain(paths.iter().copied().skip(self.turn * SAMPLE).take(SAMPLE));
        self.vanished = sample.find(|path| is_gone(&RealFiles, path)).map(Path::to_owned);
        self.vanished.clone().or_else(|| find_in_version(&tree.tree_config().path))
    }
}

fn find_in_version(folder: &Path) -> Option<PathBuf> {
    let pointer = folder.join(CURRENT_VERSION_FILE);
    if is_gone(&RealFiles, &pointer) {
        return Some(pointer);
    }

    let version = stored::current(folder).ok()?.version;
    let path = folder.join(format!("v{version}"));
    (is_gone(&RealFiles, &path) && stored::current(folder).ok()?.version == version).then_some(path)
}

/// Keeps the library from opening what is left of a tree as if that were all.
pub fn check_before_opening(folder: &Path) -> io::Result<()> {
    if folder.join(CURRENT_VERSION_FILE).try_exists()? {
        // The library misses value files only if their folder exists.
        return std::fs::create_dir_all(folder.join(BLOBS_FOLDER));
    }

    // It would create a new tree, and later overwrite or delete these files.
    let has_tables = std::fs::read_dir(folder.join(TABLES_FOLDER)).is_ok_and(|mut tables| tables.next().is_some());
    if has_tables { Err(incomplete(folder)) } else { Ok(()) }
}

pub fn incomplete(folder: &Path) -> io::Error {
    io::Error::other(format!(
        "files in {} are missing, renamed or damaged. Move them back, or move the folder `index` aside and start \
         this node, which then rebuilds it from its log or its peers (docs/runbooks.md, \"Log or \
         index files have vanished\")",
        folder.display()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::index::engine::{Durability, Engine, KeySpace, Lsm, LsmOptions, Mutation};

    #[test]
    fn a_vanished_file_is_noticed_while_running_and_at_the_next_start() {
        for name in ["current", "vN", "tables/0", "tables", "blobs/0", "blobs"] {
            let directory = tempfile::tempdir().unwrap();
            let open = || Lsm::open(directory.path(), LsmOptions::default());
            let engine = open().unwrap();
            let body = Mutation::Put(KeySpace::Bodies, vec![1], vec![7; 5003].into());
            engine.write(vec![body], Durability::Synced).unwrap();
            engine.upkeep.stop();
            assert_eq!(engine.vanished_file(), None);

            let folder = directory.path().join("tree");
            let path = folder.join(name.replace("vN", &format!("v{}", stored::current(&folder).unwrap().version)));
            std::fs::rename(&path, directory.path().join("elsewhere")).unwrap();
            assert!(engine.vanished_file().is_some_and(|file| file.starts_with(&path)), "{name}");

            drop(engine);
            assert!(open().is_err_and(|error| error.to_string().contains("this node")), "{name}");
        }
    }
}
