//! The only place where finished blobs are deleted.

use std::io;

use holdfast_wire::id::{BlobId, GroupId};

use super::error::BlobError;
use super::store::{BlobStore, BlobStoreShared, absent_is_fine};
use crate::custody::DeletionProof;

/// How many files are deleted before other work gets a turn on the lane.
const BATCH: usize = 100;

impl BlobStore {
    /// Deletes the files that `proof` covers; missing files count as deleted. Readers that have a file open are not
    /// affected. Deletions of single files are not synced: a power failure may bring one back, and garbage collection
    /// then finds it again.
    pub async fn delete(&self, proof: DeletionProof) -> Result<(), BlobError> {
        let group = proof.group();
        let Some(blobs) = proof.blobs() else { return self.delete_directory(group).await };
        for blob in blobs {
            self.delete_file(group, *blob).await?;
        }
        Ok(())
    }

    /// Loses a file, as a failing disk would.
    #[cfg(test)]
    pub async fn remove(&self, group: GroupId, id: BlobId) -> Result<(), BlobError> {
        self.delete_file(group, id).await
    }

    async fn delete_file(&self, group: GroupId, id: BlobId) -> Result<(), BlobError> {
        let shared = self.0.clone();
        let removed =
            self.0.writing.run(move || absent_is_fine(shared.files.remove_file(&shared.path(group, id)))).await;
        self.0.damaged.lock().remove(&(group, id));
        removed.map_err(|source| BlobError::write("removing a blob", source))
    }

    async fn delete_directory(&self, group: GroupId) -> Result<(), BlobError> {
        self.0.prepared.lock().remove(&group);
        loop {
            let shared = self.0.clone();
            let more = self.0.writing.run(move || shared.delete_batch(group)).await;
            if !more.map_err(|source| BlobError::write("removing a group's blobs", source))? {
                break;
            }
        }
        // A late upload may have prepared the directory again while it was being deleted.
        self.0.prepared.lock().remove(&group);
        self.0.damaged.lock().retain(|(of, _)| *of != group);
        Ok(())
    }
}

impl BlobStoreShared {
    /// Deletes some of a group's files. Returns whether there may be more.
    fn delete_batch(&self, group: GroupId) -> io::Result<bool> {
        let dir = self.group_dir(group);
        let mut removed = 0;
        for prefix in self.entries(&dir)? {
            let prefix = dir.join(prefix.name);
            for entry in self.entries(&prefix)? {
                if removed == BATCH {
                    return Ok(true);
                }
                absent_is_fine(self.files.remove_file(&prefix.join(entry.name)))?;
                removed += 1;
            }
            absent_is_fine(self.files.remove_dir(&prefix))?;
        }
        absent_is_fine(self.files.remove_dir(&dir))?;
        self.directories.lock().remove(&group);
        self.sync_dir(&self.dir)?;
        Ok(false)
    }
}
