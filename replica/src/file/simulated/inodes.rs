//! The files of a simulated disk, and the counts of the names that keep them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Index;
use std::sync::Arc;

#[derive(Clone, Default)]
pub(super) struct Inodes {
    all: BTreeMap<u64, Inode>,
    /// The inodes without a mention. They stay until a collection finds them closed.
    orphans: BTreeSet<u64>,
    newest: u64,
    used: u64,
}

#[derive(Clone, Default)]
pub(super) struct Inode {
    /// Shared with copies of the disk until one of them writes. Its length changes only within [`Inodes::edit`].
    pub(super) current: Arc<Vec<u8>>,
    pub(super) durable: Arc<Vec<u8>>,
    /// The changes that lead from `durable` to `current`.
    pub(super) pending: Vec<Change>,
    /// The bytes from before an injected corruption, until the file is written again.
    pub(super) uncorrupted: Option<Arc<Vec<u8>>>,
    /// What the page cache holds while it hides an injected corruption, until the file is evicted or written.
    pub(super) cached: Option<Arc<Vec<u8>>>,
    pub(super) modified: u64,
    /// Handles that are open.
    pub(super) open: u32,
    /// Its current names.
    links: u32,
    /// Its durable names, and the pending changes that give it a name. Each current name is one of these.
    mentions: u32,
}

#[derive(Clone)]
pub(super) enum Change {
    Write(u64, Arc<[u8]>),
    Len(u64),
}

impl Inodes {
    /// Adds an inode, which the caller must give a name.
    pub(super) fn add(&mut self, inode: Inode) -> u64 {
        self.newest += 1;
        self.all.insert(self.newest, inode);
        self.newest
    }

    pub(super) fn get_mut(&mut self, id: u64) -> Option<&mut Inode> {
        self.all.get_mut(&id)
    }

    /// Changes an inode that exists, and accounts for its size.
    pub(super) fn edit<T>(&mut self, id: u64, change: impl FnOnce(&mut Inode) -> T) -> T {
        let inode = self.all.get_mut(&id).expect("names and open files have inodes");

        self.used -= inode.used();
        let result = change(inode);
        self.used += inode.used();
        result
    }

    /// The total size of the files that have a current name. Hard links to one file count once.
    pub(super) fn used(&self) -> u64 {
        self.used
    }

    pub(super) fn open_files(&self) -> u64 {
        self.all.values().map(|inode| u64::from(inode.open)).sum()
    }

    pub(super) fn close_all(&mut self) {
        self.all.values_mut().for_each(|inode| inode.open = 0);
    }

    pub(super) fn evict_all(&mut self) {
        self.all.values_mut().for_each(|inode| inode.cached = None);
    }

    /// The inodes with pending changes, in ascending order.
    pub(super) fn unsynced(&self) -> Vec<u64> {
        self.all.iter().filter(|(_, inode)| !inode.pending.is_empty()).map(|(id, _)| *id).collect()
    }

    pub(super) fn link(&mut self, id: u64) {
        self.edit(id, |inode| inode.links += 1);
    }

    pub(super) fn unlink(&mut self, id: u64) {
        self.edit(id, |inode| inode.links -= 1);
    }

    pub(super) fn mention(&mut self, id: u64) {
        self.edit(id, |inode| inode.mentions += 1);
    }

    pub(super) fn drop_mention(&mut self, id: u64) {
        let left = self.edit(id, |inode| {
            inode.mentions -= 1;
            inode.mentions
        });

        if left == 0 {
            self.orphans.insert(id);
        }
    }

    /// Drops the inodes that are closed, and have no name now or after any power cut.
    pub(super) fn collect(&mut self) {
        self.orphans.retain(|id| {
            let is_open = self.all[id].open > 0;
            if !is_open {
                self.all.remove(id);
            }
            is_open
        });
    }
}

impl Index<u64> for Inodes {
    type Output = Inode;

    fn index(&self, id: u64) -> &Inode {
        &self.all[&id]
    }
}

impl Inode {
    /// A copy without names or handles, whose current bytes are durable.
    pub(super) fn synced_copy(&self) -> Self {
        Self {
            current: self.current.clone(),
            durable: self.current.clone(),
            uncorrupted: self.uncorrupted.clone(),
            modified: self.modified,
            ..Self::default()
        }
    }

    pub(super) fn make_durable(&mut self) {
        let pending = std::mem::take(&mut self.pending);

        // Most files are synced once. Sharing the bytes at every sync would make the next write copy all of them.
        if self.durable.is_empty() {
            self.durable.clone_from(&self.current);
            return;
        }

        for change in pending {
            change.apply(Arc::make_mut(&mut self.durable));
        }
    }

    fn used(&self) -> u64 {
        if self.links > 0 { self.current.len() as u64 } else { 0 }
    }
}

impl Change {
    pub(super) fn apply(&self, bytes: &mut Vec<u8>) {
        match self {
            Self::Write(offset, new) => write_at(bytes, *offset, new),
            Self::Len(len) => set_len(bytes, *len),
        }
    }
}

pub(super) fn write_at(bytes: &mut Vec<u8>, offset: u64, new: &[u8]) {
    let offset = offset as usize;
    if bytes.len() < offset {
        set_len(bytes, offset as u64);
    }

    let (inside, beyond) = new.split_at(new.len().min(bytes.len() - offset));
    bytes[offset..offset + inside.len()].copy_from_slice(inside);
    bytes.extend_from_slice(beyond);
}

/// Truncates or zero-extends. Appends in bulk, because `resize` writes byte by byte in unoptimized builds.
fn set_len(bytes: &mut Vec<u8>, len: u64) {
    match (len as usize).checked_sub(bytes.len()) {
        Some(more) => bytes.append(&mut vec![0; more]),
        None => bytes.truncate(len as usize),
    }
}
