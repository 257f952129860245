//! An open file of a simulated disk.

use std::io;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use super::IoFault;
use super::dirs::split;
use super::disk::{Disk, crashed, eio};
use super::inodes::{Change, Inode};
use super::timed::{JobStep, record};
use crate::file::File;

pub(super) struct SimulatedFile {
    pub disk: Arc<Mutex<Disk>>,
    pub inode: u64,
    pub life: u64,
    pub writes: bool,
}

impl Drop for SimulatedFile {
    fn drop(&mut self) {
        let mut disk = self.disk.lock();
        if disk.life == self.life
            && let Some(inode) = disk.inodes.get_mut(self.inode)
        {
            inode.open -= 1;
        }
    }
}

impl SimulatedFile {
    fn with<T>(&self, work: impl FnOnce(&mut Disk) -> io::Result<T>) -> io::Result<T> {
        let mut disk = self.disk.lock();
        if disk.life != self.life {
            return Err(crashed());
        }
        work(&mut disk)
    }

    fn change(&self, end: impl FnOnce(&Inode) -> u64, change: Change) -> io::Result<()> {
        self.with(|disk| {
            if !self.writes {
                return Err(io::ErrorKind::PermissionDenied.into());
            }
            disk.operation(Some(IoFault::Write))?;
            disk.grow(self.inode, end(&disk.inodes[self.inode]))?;
            let modified = disk.clock.as_ref().map_or(disk.operations, |clock| clock.unix_millis());

            disk.inodes.edit(self.inode, |inode| {
                inode.modified = modified;
                inode.uncorrupted = None;
                inode.cached = None;
                change.apply(Arc::make_mut(&mut inode.current));
                inode.pending.push(change);
            });
            Ok(())
        })
    }
}

impl File for SimulatedFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.with(|disk| {
            disk.fault(Some(IoFault::Read))?;
            if disk.latent.contains(&self.inode) {
                return Err(eio());
            }
            let inode = &disk.inodes[self.inode];
            let bytes = inode.cached.as_ref().unwrap_or(&inode.current);
            let rest = bytes.get(offset as usize..).unwrap_or_default();
            let count = rest.len().min(buffer.len());
            buffer[..count].copy_from_slice(&rest[..count]);
            record(JobStep::Read(count as u64));
            disk.trace_read(self.inode, offset..offset + count as u64);
            Ok(count)
        })
    }

    /// It takes no time, because no later read is spared its own.
    fn read_ahead(&self, offset: u64, len: u64) -> io::Result<()> {
        self.with(|disk| {
            disk.trace_read(self.inode, offset..offset + len);
            Ok(())
        })
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        record(JobStep::Write(bytes.len() as u64));
        self.change(|_| offset + bytes.len() as u64, Change::Write(offset, bytes.into()))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.with(|disk| {
            disk.operation(Some(IoFault::Sync))?;
            disk.check_mount(self.inode)?;
            record(JobStep::Sync);
            if disk.defers_syncs {
                disk.deferred_sync = Some(self.inode);
            } else {
                disk.make_durable(self.inode);
            }
            Ok(())
        })
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.set_len(len.max(self.len()?))
    }

    fn position(&self) -> io::Result<u64> {
        self.with(|_| Ok(self.inode))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.change(|_| len, Change::Len(len))
    }

    fn forget_cached(&self) -> io::Result<()> {
        self.with(|disk| {
            disk.inodes.get_mut(self.inode).expect("open files have inodes").cached = None;
            Ok(())
        })
    }

    fn has_name(&self, path: &Path) -> io::Result<bool> {
        let (dir, name) = split(path)?;
        self.with(|disk| Ok(disk.dirs.inode(dir, &name).is_ok_and(|inode| inode == self.inode)))
    }

    fn len(&self) -> io::Result<u64> {
        self.with(|disk| {
            disk.fault(None)?;
            Ok(disk.inodes[self.inode].current.len() as u64)
        })
    }
}
