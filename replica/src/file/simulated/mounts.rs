//! Further disks of a simulated machine. They share its power, capacity and faults.

use std::collections::BTreeMap;
use std::path::Path;

use super::SimulatedFiles;
use super::disk::{Dir, Inode};

impl SimulatedFiles {
    /// Mounts an empty disk at `path`, in place of whatever was there.
    pub fn mount_empty(&self, path: &Path) {
        self.unmount(path);
        self.disk.lock().mounts.insert(path.to_owned());
    }

    /// Mounts a copy of what `other` has at `path`, as a clean shutdown would have left it.
    pub fn mount_from(&self, path: &Path, other: &Self) {
        let source = other.disk.lock().clone();
        self.mount_empty(path);
        let mut disk = self.disk.lock();
        // Hard links stay links.
        let mut copies = BTreeMap::new();
        for (dir_path, dir) in source.dirs.iter().filter(|(dir, _)| dir.starts_with(path)) {
            let mut names = BTreeMap::new();
            for (name, inode) in &dir.current {
                let copy = *copies.entry(*inode).or_insert_with(|| {
                    let (id, original) = (disk.next_inode, source.inodes[inode].clone());
                    let durable = original.current.clone();
                    disk.next_inode += 1;
                    disk.inodes.insert(id, Inode { durable, pending: Vec::new(), cached: None, open: 0, ..original });
                    id
                });
                names.insert(name.clone(), copy);
            }
            disk.dirs.insert(dir_path.clone(), Dir { current: names.clone(), durable: names, pending: Vec::new() });
        }
    }

    /// Fails every sync of a file on the disk at `path`, and on no other, until the next power cut.
    pub fn fail_mount(&self, path: &Path) {
        self.disk.lock().failing_mount = Some(path.to_owned());
    }

    /// Leaves an empty directory of the root file system at `path`. Open files stay usable.
    pub fn unmount(&self, path: &Path) {
        let mut disk = self.disk.lock();
        disk.mounts.remove(path);
        disk.dirs.retain(|dir, _| !dir.starts_with(path));
        for dir in path.ancestors() {
            disk.dirs.entry(dir.to_owned()).or_default();
        }
        disk.collect();
    }
}
