//! The state of a simulated disk: current and durable data and names, and the pending changes between them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::{Bound, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_wire::seam::Clock;

use super::{DiskSpeed, IoFault, PowerCut, SECTOR};

#[derive(Clone)]
pub(super) struct Disk {
    pub(super) random: u64,
    pub(super) inodes: BTreeMap<u64, Inode>,
    pub(super) dirs: BTreeMap<PathBuf, Dir>,
    /// The directories at which further disks are mounted.
    pub(super) mounts: BTreeSet<PathBuf>,
    pub(super) next_inode: u64,
    /// Counts power cuts. Handles from before the last one are invalid.
    pub(super) life: u64,
    pub(super) operations: u64,
    pub(super) lookups: u64,
    /// While reads are traced: the inode and range of each read of the device.
    pub(super) reads: Option<Vec<(u64, Range<u64>)>>,
    /// Inodes that fail to read because of a latent sector error.
    pub(super) latent: BTreeSet<u64>,
    pub(super) crash_at: Option<u64>,
    pub(super) crashed: bool,
    pub(super) faults: BTreeMap<u8, u64>,
    /// The mount on which every sync of a file fails.
    pub(super) failing_mount: Option<PathBuf>,
    pub(super) capacity: u64,
    pub(super) clock: Option<Arc<dyn Clock>>,
    pub(super) speed: DiskSpeed,
    /// Set while a job runs whose final sync takes effect later.
    pub(super) defers_syncs: bool,
    /// The inode that this job has synced, if it has changed nothing since.
    pub(super) deferred_sync: Option<u64>,
}

#[derive(Clone, Default)]
pub(super) struct Inode {
    /// Shared with copies of the disk until one of them writes.
    pub(super) current: Arc<Vec<u8>>,
    pub(super) durable: Arc<Vec<u8>>,
    pub(super) pending: Vec<Change>,
    /// The bytes from before an injected corruption, until the file is written again.
    pub(super) uncorrupted: Option<Arc<Vec<u8>>>,
    /// What the page cache holds while it hides an injected corruption, until the file is evicted or written.
    pub(super) cached: Option<Arc<Vec<u8>>>,
    pub(super) modified: u64,
    /// Handles that are open.
    pub(super) open: u32,
}

#[derive(Clone)]
pub(super) enum Change {
    Write(u64, Arc<[u8]>),
    Len(u64),
}

#[derive(Clone, Default)]
pub(super) struct Dir {
    pub(super) current: BTreeMap<String, u64>,
    pub(super) durable: BTreeMap<String, u64>,
    pub(super) pending: Vec<BTreeMap<String, Option<u64>>>,
}

pub(super) fn write_at(bytes: &mut Vec<u8>, offset: u64, new: &[u8]) {
    let end = offset as usize + new.len();
    if bytes.len() < end {
        set_len(bytes, end as u64);
    }
    bytes[offset as usize..end].copy_from_slice(new);
}

/// Truncates or zero-extends. Appends in bulk, because `resize` writes byte by byte in unoptimized builds.
pub(super) fn set_len(bytes: &mut Vec<u8>, len: u64) {
    match (len as usize).checked_sub(bytes.len()) {
        Some(more) => bytes.append(&mut vec![0; more]),
        None => bytes.truncate(len as usize),
    }
}

pub(super) fn eio() -> io::Error {
    io::Error::from_raw_os_error(5)
}

pub(super) fn not_found() -> io::Error {
    io::ErrorKind::NotFound.into()
}

pub(super) fn crashed() -> io::Error {
    io::Error::other("the simulated machine has crashed")
}

pub(super) fn split(path: &Path) -> io::Result<(PathBuf, String)> {
    let name = path.file_name().ok_or_else(not_found)?.to_string_lossy().into_owned();
    Ok((path.parent().unwrap_or(Path::new("")).to_owned(), name))
}

impl Disk {
    /// Steele, Lea, Flood: "Fast splittable pseudorandom number generators", the mixing of `SplitMix64`.
    pub(super) fn random(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.random;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    pub(super) fn make_durable(&mut self, inode: u64) {
        let Some(inode) = self.inodes.get_mut(&inode) else { return };
        for change in std::mem::take(&mut inode.pending) {
            match change {
                Change::Write(offset, bytes) => write_at(Arc::make_mut(&mut inode.durable), offset, &bytes),
                Change::Len(len) => set_len(Arc::make_mut(&mut inode.durable), len),
            }
        }
    }

    /// Counts one call that changes something.
    pub(super) fn operation(&mut self, fault: Option<IoFault>) -> io::Result<()> {
        // A change must not reach the disk ahead of a sync that has returned before it.
        if let Some(inode) = self.deferred_sync.take() {
            self.make_durable(inode);
        }

        if self.crashed {
            return Err(crashed());
        }
        if self.crash_at.is_some_and(|at| self.operations >= at) {
            self.crashed = true;
            return Err(crashed());
        }
        self.operations += 1;
        self.fault(fault)
    }

    pub(super) fn fault(&mut self, fault: Option<IoFault>) -> io::Result<()> {
        if self.crashed {
            return Err(crashed());
        }
        if let Some(left) = fault.and_then(|fault| self.faults.get_mut(&(fault as u8))) {
            if *left == 0 {
                return Err(eio());
            }
            *left -= 1;
        }
        Ok(())
    }

    /// Traces a read, unless an earlier one has brought all of its bytes into the page cache.
    pub(super) fn trace_read(&mut self, inode: u64, range: Range<u64>) {
        let Some(reads) = &mut self.reads else { return };
        let is_cached =
            reads.iter().any(|(other, read)| *other == inode && read.start <= range.start && range.end <= read.end);
        if !is_cached {
            reads.push((inode, range));
        }
    }

    /// Fails if the file is on the failing mount.
    pub(super) fn check_mount(&self, inode: u64) -> io::Result<()> {
        let Some(mount) = &self.failing_mount else { return Ok(()) };
        let mut dirs = self.dirs.iter().filter(|(path, _)| path.starts_with(mount));
        if dirs.any(|(_, dir)| dir.current.values().any(|named| *named == inode)) { Err(eio()) } else { Ok(()) }
    }

    pub(super) fn used(&self) -> u64 {
        // Hard links to one file count once.
        let named: BTreeSet<&u64> = self.dirs.values().flat_map(|dir| dir.current.values()).collect();
        named.into_iter().map(|inode| self.inodes[inode].current.len() as u64).sum()
    }

    pub(super) fn grow(&self, inode: u64, len: u64) -> io::Result<()> {
        let more = len.saturating_sub(self.inodes[&inode].current.len() as u64);
        match self.used() + more > self.capacity {
            true if more > 0 => Err(io::Error::from_raw_os_error(28)),
            _ => Ok(()),
        }
    }

    pub(super) fn dir(&mut self, path: &Path) -> io::Result<&mut Dir> {
        self.dirs.get_mut(path).ok_or_else(not_found)
    }

    /// Directories whose parent this is. What is inside of a directory follows it in order.
    pub(super) fn dirs_in(&self, path: &Path) -> impl Iterator<Item = &PathBuf> {
        let after = (Bound::Excluded(path), Bound::Unbounded);
        let inside = self.dirs.range::<Path, _>(after).map(|(dir, _)| dir).take_while(move |dir| dir.starts_with(path));
        inside.filter(move |dir| dir.parent() == Some(path))
    }

    pub(super) fn change(&mut self, path: &Path, changes: BTreeMap<String, Option<u64>>) -> io::Result<()> {
        let dir = self.dir(path)?;
        apply(&mut dir.current, &changes);
        dir.pending.push(changes);
        Ok(())
    }

    pub(super) fn collect(&mut self) {
        let dirs = self.dirs.values();
        let named = dirs.flat_map(|dir| {
            let pending = dir.pending.iter().flat_map(|changes| changes.values().flatten());
            dir.current.values().chain(dir.durable.values()).chain(pending).copied()
        });
        let named = named.collect::<BTreeSet<_>>();
        self.inodes.retain(|id, inode| inode.open > 0 || named.contains(id));
    }

    pub(super) fn power_cut(&mut self, cut: PowerCut) {
        self.life += 1;
        self.crashed = false;
        self.crash_at = None;
        self.faults.clear();
        self.failing_mount = None;
        let ids = self.inodes.keys().copied().collect::<Vec<_>>();
        for id in ids {
            let pending = std::mem::take(&mut self.inodes.get_mut(&id).expect("listed above").pending);
            let mut bytes = std::mem::take(&mut self.inodes.get_mut(&id).expect("listed above").durable);
            for change in pending.iter().filter(|_| cut == PowerCut::Torn) {
                match change {
                    Change::Write(offset, new) => self.tear(Arc::make_mut(&mut bytes), *offset, new),
                    Change::Len(len) if self.random().is_multiple_of(2) => {
                        set_len(Arc::make_mut(&mut bytes), *len);
                    }
                    Change::Len(_) => {}
                }
            }
            let inode = self.inodes.get_mut(&id).expect("listed above");
            inode.open = 0;
            inode.cached = None;
            inode.current.clone_from(&bytes);
            inode.durable = bytes;
        }
        let paths = self.dirs.keys().cloned().collect::<Vec<_>>();
        for path in paths {
            let count = self.dirs[&path].pending.len() as u64 + 1;
            let kept = if cut == PowerCut::Torn { (self.random() % count) as usize } else { 0 };
            let dir = self.dirs.get_mut(&path).expect("listed above");
            for changes in dir.pending.drain(..).take(kept) {
                apply(&mut dir.durable, &changes);
            }
            dir.current.clone_from(&dir.durable);
        }
        self.collect();
    }

    /// Keeps all, nothing, or some sectors of a write.
    pub(super) fn tear(&mut self, bytes: &mut Vec<u8>, offset: u64, new: &[u8]) {
        let chance = match self.random() % 4 {
            0 => 0,
            1 => 100,
            _ => self.random() % 100,
        };
        let mut from = 0;
        while from < new.len() {
            let sector = SECTOR - (offset as usize + from) % SECTOR;
            let to = (from + sector).min(new.len());
            if self.random() % 100 < chance {
                write_at(bytes, offset + from as u64, &new[from..to]);
            }
            from = to;
        }
    }
}

fn apply(names: &mut BTreeMap<String, u64>, changes: &BTreeMap<String, Option<u64>>) {
    for (name, inode) in changes {
        match inode {
            Some(inode) => names.insert(name.clone(), *inode),
            None => names.remove(name),
        };
    }
}
