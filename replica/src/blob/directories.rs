//! Creates the store's directories, and creates them again if they vanish while the node runs, so that repair can
//! refill them.

use std::io;
use std::path::Path;

use holdfast_wire::id::GroupId;

use super::store::BlobStoreShared;

impl BlobStoreShared {
    /// Creates and syncs a group's directories, once. They may exist from a process that crashed before syncing them.
    pub fn prepare(&self, group: GroupId) -> io::Result<()> {
        let mut prepared = self.prepared.lock();
        if prepared.contains(&group) {
            return Ok(());
        }
        let dir = self.group_dir(group);
        self.files.create_dir_all(&dir)?;
        self.directories.lock().insert(group);
        for prefix in 0..=u8::MAX {
            self.files.create_dir(&dir.join(format!("{prefix:02x}")))?;
        }
        for dir in [&*dir, &*self.dir] {
            self.sync_dir(dir)?;
        }
        prepared.insert(group);
        Ok(())
    }

    /// Runs an operation that needs the staging directory and those of `group`. If it misses a path, they are created
    /// and it runs once more.
    pub fn in_directories<T>(&self, group: Option<GroupId>, operation: impl Fn() -> io::Result<T>) -> io::Result<T> {
        match operation() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            result => return result,
        }

        self.recreate_top()?;
        if let Some(group) = group {
            self.prepared.lock().remove(&group);
            self.prepare(group)?;
        }
        operation()
    }

    /// Fails if the disk has been unmounted, because files would then land on the file system below it.
    fn recreate_top(&self) -> io::Result<()> {
        if self.files.mount_point(&self.dir).ok() != self.mount {
            return Err(io::Error::other(format!("the disk of {} is no longer mounted", self.dir.display())));
        }

        // A separate directory has lost its marker too, which stops the node.
        if self.pair.is_none() {
            let parent = self.dir.parent().filter(|parent| !parent.as_os_str().is_empty());
            self.files.create_dir(&self.dir)?;
            self.sync_dir(parent.unwrap_or(Path::new(".")))?;
        }
        // Staged files need not survive a power failure, so neither does their directory.
        self.files.create_dir(&self.staging())
    }
}
