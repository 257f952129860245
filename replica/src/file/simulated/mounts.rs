//! Further disks of a simulated machine. They share its power, capacity and faults.

use std::collections::BTreeMap;
use std::path::Path;

use super::SimulatedFiles;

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
        for dir in source.dirs.tree(path) {
            let mut names = BTreeMap::new();
            for (name, inode) in &source.dirs.get(&dir).expect("listed above").current {
                let copy = copies.entry(*inode).or_insert_with(|| disk.inodes.add(source.inodes[*inode].synced_copy()));
                names.insert(name.clone(), Some(*copy));
            }

            disk.dirs.create(&dir);
            disk.change(&dir, names).expect("created above");
            disk.sync_dir(&dir);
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

        for dir in disk.dirs.tree(path) {
            disk.remove_dir(&dir);
        }
        disk.inodes.collect();

        for dir in path.ancestors() {
            disk.dirs.create(dir);
        }
    }
}
