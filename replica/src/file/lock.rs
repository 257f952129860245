//! An exclusive lock on a real file or directory. A simulation needs none, because it has one process for a directory.

#![expect(clippy::disallowed_types, reason = "the file seam knows no locks")]

use std::fs::{File, TryLockError};

/// Holds the lock until it is dropped, or until the process exits.
#[derive(Debug)]
pub struct FileLock(File);

impl FileLock {
    /// Locks `file` without waiting.
    pub fn take(file: File) -> Result<Self, TryLockError> {
        file.try_lock().map(|()| Self(file))
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        // Closing the file would not release the lock while a child that was just forked still has the descriptor.
        // If unlocking fails, the lock ends when the last descriptor is closed.
        let _ = self.0.unlock();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dropped_lock_is_free_although_a_child_still_has_its_descriptor() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let take = || FileLock::take(file.reopen().unwrap());
        let held = take().unwrap();
        // Like a fork, this shares the open file and its lock.
        let _inherited = held.0.try_clone().unwrap();
        assert!(matches!(take(), Err(TryLockError::WouldBlock)));
        drop(held);
        take().unwrap();
    }
}
