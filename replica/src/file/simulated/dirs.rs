//! The directories of a simulated disk: current and durable names, and the pending changes between them.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::io;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::PowerCut;
use super::disk::{Disk, not_found};
use super::inodes::Inodes;

/// Directories by their [`key`]. Each is shared with copies of the disk until one of them changes it.
#[derive(Clone, Default)]
pub(super) struct Dirs {
    all: BTreeMap<Arc<OsStr>, Arc<Dir>>,
    /// The directories with pending changes.
    unsynced: BTreeSet<Arc<OsStr>>,
}

#[derive(Clone, Default)]
pub(super) struct Dir {
    pub(super) current: BTreeMap<String, u64>,
    pub(super) durable: BTreeMap<String, u64>,
    /// Each element is atomic. `None` removes a name.
    pending: Vec<BTreeMap<String, Option<u64>>>,
}

impl Dirs {
    pub(super) fn get(&self, path: &Path) -> io::Result<&Dir> {
        self.all.get(&*key(path)).map(Arc::as_ref).ok_or_else(not_found)
    }

    /// The file that has this name now.
    pub(super) fn inode(&self, dir: &Path, name: &str) -> io::Result<u64> {
        self.get(dir)?.current.get(name).copied().ok_or_else(not_found)
    }

    /// Creates a directory unless it exists.
    pub(super) fn create(&mut self, path: &Path) {
        self.all.entry(Arc::from(&*key(path))).or_default();
    }

    /// The directories whose parent is `path`.
    pub(super) fn children(&self, path: &Path) -> Vec<&Path> {
        let prefix = Path::new(&*key(path)).join("").into_os_string();
        let after = (Bound::Excluded(prefix.as_os_str()), Bound::Unbounded);

        let mut children = Vec::new();
        for (dir, _) in self.all.range::<OsStr, _>(after) {
            let Some(rest) = dir.as_encoded_bytes().strip_prefix(prefix.as_encoded_bytes()) else { break };
            if !rest.contains(&b'/') {
                children.push(Path::new(&**dir));
            }
        }
        children
    }

    /// `path` and all directories below it, ordered by their components.
    pub(super) fn tree(&self, path: &Path) -> Vec<PathBuf> {
        let mut tree = paths_within(self.all.keys(), path);
        tree.sort();
        tree
    }
}

impl Disk {
    /// Changes names of one directory atomically.
    pub(super) fn change(&mut self, path: &Path, changes: BTreeMap<String, Option<u64>>) -> io::Result<()> {
        let key = key(path);
        let dir = Arc::make_mut(self.dirs.all.get_mut(&*key).ok_or_else(not_found)?);

        for (name, inode) in &changes {
            set_current(dir, &mut self.inodes, name, *inode);
            if let Some(inode) = inode {
                self.inodes.mention(*inode);
            }
        }

        if dir.pending.is_empty() {
            self.dirs.unsynced.insert(Arc::from(&*key));
        }
        dir.pending.push(changes);
        Ok(())
    }

    /// Removes a directory with the names in it.
    pub(super) fn remove_dir(&mut self, path: &Path) {
        self.settle(path, 0);
        let Some(dir) = self.dirs.all.remove(&*key(path)) else { return };

        for inode in dir.durable.values() {
            self.inodes.unlink(*inode);
            self.inodes.drop_mention(*inode);
        }
    }

    pub(super) fn sync_dir(&mut self, path: &Path) {
        self.settle(path, usize::MAX);
    }

    pub(super) fn sync_tree(&mut self, path: &Path) {
        for dir in paths_within(self.dirs.unsynced.iter(), path) {
            self.sync_dir(&dir);
        }
    }

    /// Keeps none, or a random prefix, of each directory's pending changes.
    pub(super) fn cut_dirs(&mut self, cut: PowerCut) {
        let everywhere = Path::new("");
        match cut {
            PowerCut::Clean => {
                for path in paths_within(self.dirs.unsynced.iter(), everywhere) {
                    self.settle(&path, 0);
                }
            }
            PowerCut::Torn => {
                for path in self.dirs.tree(everywhere) {
                    let pending = self.dirs.all[path.as_os_str()].pending.len() as u64;
                    let kept = self.random() % (pending + 1);
                    self.settle(&path, kept as usize);
                }
            }
        }
    }

    /// Makes the first `kept` pending changes of a directory durable, and reverts the others.
    fn settle(&mut self, path: &Path, kept: usize) {
        let key = key(path);
        if !self.dirs.unsynced.remove(&*key) {
            return;
        }
        let dir = Arc::make_mut(self.dirs.all.get_mut(&*key).expect("unsynced directories exist"));
        let mut pending = std::mem::take(&mut dir.pending).into_iter();

        // The mention by a change passes to the durable name.
        for (name, inode) in pending.by_ref().take(kept).flatten() {
            let replaced = match inode {
                Some(inode) => dir.durable.insert(name, inode),
                None => dir.durable.remove(&name),
            };
            if let Some(replaced) = replaced {
                self.inodes.drop_mention(replaced);
            }
        }

        for (name, inode) in pending.flatten() {
            let durable = dir.durable.get(&name).copied();
            set_current(dir, &mut self.inodes, &name, durable);
            if let Some(inode) = inode {
                self.inodes.drop_mention(inode);
            }
        }
    }
}

/// A path's directory and file name.
pub(super) fn split(path: &Path) -> io::Result<(&Path, Cow<'_, str>)> {
    let name = path.file_name().ok_or_else(not_found)?;
    Ok((path.parent().unwrap_or(Path::new("")), name.to_string_lossy()))
}

/// The one spelling of all paths that equal `path`. Bytes compare much faster than components.
fn key(path: &Path) -> Cow<'_, OsStr> {
    let bytes = path.as_os_str().as_encoded_bytes();
    if bytes.ends_with(b"/") || bytes.windows(2).any(|pair| matches!(pair, [b'/', b'/' | b'.'])) {
        return Cow::Owned(path.components().collect::<PathBuf>().into_os_string());
    }
    Cow::Borrowed(path.as_os_str())
}

fn paths_within<'a>(keys: impl Iterator<Item = &'a Arc<OsStr>>, top: &Path) -> Vec<PathBuf> {
    keys.map(|key| Path::new(&**key)).filter(|path| path.starts_with(top)).map(Path::to_owned).collect()
}

fn set_current(dir: &mut Dir, inodes: &mut Inodes, name: &str, inode: Option<u64>) {
    let replaced = match inode {
        Some(inode) => {
            inodes.link(inode);
            dir.current.insert(name.to_owned(), inode)
        }
        None => dir.current.remove(name),
    };

    if let Some(replaced) = replaced {
        inodes.unlink(replaced);
    }
}
