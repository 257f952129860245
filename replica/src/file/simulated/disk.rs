//! The state of a simulated disk: current and durable data and names, and the pending changes between them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use holdfast_wire::seam::Clock;

use super::dirs::Dirs;
use super::inodes::{Change, Inodes, write_at};
use super::{DiskSpeed, IoFault, PowerCut, SECTOR};

#[derive(Clone)]
pub(super) struct Disk {
    pub(super) random: u64,
    pub(super) inodes: Inodes,
    pub(super) dirs: Dirs,
    /// The directories at which further disks are mounted.
    pub(super) mounts: BTreeSet<PathBuf>,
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

pub(super) fn eio() -> io::Error {
    io::Error::from_raw_os_error(5)
}

pub(super) fn not_found() -> io::Error {
    io::ErrorKind::NotFound.into()
}

pub(super) fn crashed() -> io::Error {
    io::Error::other("the simulated machine has crashed")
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
        if let Some(inode) = self.inodes.get_mut(inode) {
            inode.make_durable();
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
                let lacks_descriptors = fault == Some(IoFault::Descriptors);
                return Err(if lacks_descriptors { io::Error::from_raw_os_error(libc::EMFILE) } else { eio() });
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
        let tree = self.dirs.tree(mount);
        let mut dirs = tree.iter().filter_map(|path| self.dirs.get(path).ok());
        if dirs.any(|dir| dir.current.values().any(|named| *named == inode)) { Err(eio()) } else { Ok(()) }
    }

    pub(super) fn grow(&self, inode: u64, len: u64) -> io::Result<()> {
        let more = len.saturating_sub(self.inodes[inode].current.len() as u64);
        match self.inodes.used() + more > self.capacity {
            true if more > 0 => Err(io::Error::from_raw_os_error(28)),
            _ => Ok(()),
        }
    }

    pub(super) fn power_cut(&mut self, cut: PowerCut) {
        self.life += 1;
        self.crashed = false;
        self.crash_at = None;
        self.faults.clear();
        self.failing_mount = None;

        self.inodes.close_all();
        self.inodes.evict_all();
        for id in self.inodes.unsynced() {
            self.cut_file(id, cut);
        }

        self.cut_dirs(cut);
        self.inodes.collect();
    }

    /// Keeps none, or a random part, of a file's pending changes.
    fn cut_file(&mut self, id: u64, cut: PowerCut) {
        let pending = self.inodes.edit(id, |inode| std::mem::take(&mut inode.pending));
        let mut bytes = self.inodes.edit(id, |inode| std::mem::take(&mut inode.durable));

        for change in pending.iter().filter(|_| cut == PowerCut::Torn) {
            match change {
                Change::Write(offset, new) => self.tear(Arc::make_mut(&mut bytes), *offset, new),
                Change::Len(_) if self.random().is_multiple_of(2) => change.apply(Arc::make_mut(&mut bytes)),
                Change::Len(_) => {}
            }
        }

        self.inodes.edit(id, |inode| {
            inode.current.clone_from(&bytes);
            inode.durable = bytes;
        });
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
