//! Per-node disks that can lose power: a file system in a file, mounted through a loop device.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use rustix::ioctl::{Setter, ioctl};

use crate::cluster::tool::run;

/// `FS_IOC_SHUTDOWN`: `_IOR('X', 125, __u32)` in the kernel's xfs_fs.h and ext4.h.
const FS_IOC_SHUTDOWN: u32 = 0x8004_587d;
/// Shuts down without flushing the journal, so unsynced data is lost.
const NO_LOG_FLUSH: u32 = 2;

/// A file system that supports the ioctl.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Ext4,
    Xfs,
}

/// The disk. Dropping it unmounts it.
pub struct Disk {
    image: PathBuf,
    mount: PathBuf,
    kind: Kind,
    mounted: bool,
}

impl Kind {
    /// The kernel's name for the file system.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ext4 => "ext4",
            Self::Xfs => "xfs",
        }
    }

    /// Formats a file or device. Nothing is discarded first, because a recorder of writes would treat that as content.
    pub fn format(self, path: &Path) -> io::Result<()> {
        let path = path.display().to_string();
        match self {
            Self::Ext4 => run("mkfs.ext4", &["-q", "-F", "-E", "nodiscard", &path])?,
            Self::Xfs => run("mkfs.xfs", &["-q", "-f", "-K", &path])?,
        };
        Ok(())
    }
}

impl Disk {
    /// Makes a file system of `bytes` under `dir` and mounts it.
    ///
    /// # Errors
    /// If that is not permitted or a tool is missing, so that this machine cannot inject the fault.
    pub fn make(dir: &Path, name: &str, kind: Kind, bytes: u64) -> io::Result<Self> {
        let (image, mount) = (dir.join(format!("{name}.img")), dir.join(name));
        File::create(&image)?.set_len(bytes)?;
        std::fs::create_dir_all(&mount)?;
        kind.format(&image)?;
        let mut disk = Self { image, mount, kind, mounted: false };
        disk.mount()?;
        Ok(disk)
    }

    /// Mounts an image that already has a file system at `mount`.
    pub fn of(image: PathBuf, mount: PathBuf, kind: Kind) -> io::Result<Self> {
        std::fs::create_dir_all(&mount)?;
        let mut disk = Self { image, mount, kind, mounted: false };
        disk.mount()?;
        Ok(disk)
    }

    /// The mount point.
    pub fn path(&self) -> &Path {
        &self.mount
    }

    /// Simulates a power cut: unsynced data is lost, and every later call fails.
    pub fn cut(&self) -> io::Result<()> {
        let root = File::open(&self.mount)?;
        // SAFETY: the kernel reads one u32 for this call, and knows it by this number.
        unsafe { ioctl(&root, Setter::<FS_IOC_SHUTDOWN, u32>::new(NO_LOG_FLUSH))? };
        Ok(())
    }

    /// Remounts the disk, which replays its journal. No file on it may be open.
    pub fn restore(&mut self) -> io::Result<()> {
        self.unmount()?;
        self.mount()
    }

    /// Unmounts the disk permanently. No file on it may be open.
    pub fn take_off(mut self) -> io::Result<()> {
        self.unmount()
    }

    fn mount(&mut self) -> io::Result<()> {
        let options = match self.kind {
            Kind::Ext4 => "loop",
            // All images of a disk share its UUID, and another process's mount namespace may keep an earlier one
            // mounted.
            Kind::Xfs => "loop,nouuid",
        };
        run("mount", &["-o", options, &self.image.display().to_string(), &self.mount.display().to_string()])?;
        self.mounted = true;
        Ok(())
    }

    fn unmount(&mut self) -> io::Result<()> {
        run("umount", &[&self.mount.display().to_string()])?;
        self.mounted = false;
        Ok(())
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if self.mounted {
            // The processes that used it have exited; otherwise it is unmounted when they do.
            let _ = run("umount", &["-l", &self.mount.display().to_string()]);
        }
    }
}
