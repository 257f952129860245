//! The only place where finished blobs are deleted.

use std::io;

use holdfast_wire::id::{BlobId, GroupId};

use super::error::{BlobError, write_error};
use super::names::{is_prefix, is_stored};
use super::pins::DeletionGuard;
use super::store::{BlobStore, BlobStoreShared};
use crate::file;

/// How many files are deleted before other work gets a turn on the lane.
const BATCH: usize = 100;
/// How often a directory is deleted while late uploads add files. Another proof would make the voters verify the shard.
const PASSES: usize = 3;

/// Evidence that no shard relies on some files of this node. Only [`BlobStore::delete`] takes one. The proof for a
/// failed upload is made here, and all others by `custody::proof`.
#[must_use = "nothing is deleted until the proof is passed to the blob store"]
pub struct DeletionProof {
    group: GroupId,
    /// `None`: the group's whole directory.
    blobs: Option<Vec<BlobId>>,
    /// Whether an earlier state of the index may reference the files.
    was_proposed: bool,
    /// Keeps the blobs from being counted as copies until they are gone.
    _condemned: Option<DeletionGuard>,
}

impl DeletionProof {
    /// The group whose directory has the files.
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// The blobs that may be deleted; `None` for the whole directory.
    pub fn blobs(&self) -> Option<&[BlobId]> {
        self.blobs.as_deref()
    }

    /// Only for `custody::proof`, which checks that the group's directory may go.
    pub(crate) fn directory(group: GroupId) -> Self {
        Self { group, blobs: None, was_proposed: true, _condemned: None }
    }

    /// Only for `custody::proof`, which checks that nothing references these of the `condemned` blobs.
    pub(crate) fn of_condemned(group: GroupId, blobs: Vec<BlobId>, condemned: DeletionGuard) -> Self {
        Self { group, blobs: Some(blobs), was_proposed: true, _condemned: Some(condemned) }
    }

    /// *Never proposed*: the upload has failed. Every attempt has a new blob id, so no entry will reference this one.
    pub(super) fn never_proposed(group: GroupId, blob: BlobId) -> Self {
        Self { group, blobs: Some(vec![blob]), was_proposed: false, _condemned: None }
    }
}

impl BlobStore {
    /// Deletes the files that `proof` covers; missing files count as deleted. Readers that have a file open or leased
    /// are not affected. Deletions of single files are not synced: a power failure may bring one back, and garbage
    /// collection then finds it again.
    pub async fn delete(&self, proof: DeletionProof) -> Result<(), BlobError> {
        // An index from before the proof still references the files, and the disk may no longer be this node's. A full
        // disk must be able to free space regardless.
        if proof.was_proposed && proof.blobs().is_none_or(|blobs| !blobs.is_empty()) {
            self.checkpoint()
                .await
                .or_else(|error| if matches!(error, BlobError::NoSpace) { Ok(()) } else { Err(error) })?;
        }
        let group = proof.group();
        let Some(blobs) = proof.blobs() else { return self.delete_directory(group).await };
        for batch in blobs.chunks(BATCH) {
            self.delete_files(group, batch.to_vec()).await?;
        }
        Ok(())
    }

    /// Loses a file, as a failing disk would.
    #[cfg(test)]
    pub async fn remove(&self, group: GroupId, id: BlobId) -> Result<(), BlobError> {
        self.delete_files(group, vec![id]).await
    }

    /// Takes one trip to a lane, because each trip may wait for a write.
    async fn delete_files(&self, group: GroupId, blobs: Vec<BlobId>) -> Result<(), BlobError> {
        self.0.leases.renew();
        let shared = self.0.clone();
        let remove = move |id| {
            shared.set_aside_if_leased(group, id);
            let removed = file::remove(&*shared.files, &shared.path(group, id));
            shared.damaged.lock().remove(&(group, id));
            removed
        };
        let removed = self.0.writing.run(move || blobs.into_iter().try_for_each(remove)).await;
        removed.map_err(|source| write_error("removing a blob", source))
    }

    async fn delete_directory(&self, group: GroupId) -> Result<(), BlobError> {
        self.0.prepared.lock().remove(&group);
        let has_late_file = |error: &io::Error| error.kind() == io::ErrorKind::DirectoryNotEmpty;
        let mut deleted = self.delete_tree(group).await;
        for _ in 1..PASSES {
            if deleted.as_ref().is_err_and(has_late_file) {
                deleted = self.delete_tree(group).await;
            }
        }

        // A failing disk must not hold up its own drain. The next start finds the directory again.
        if deleted.as_ref().is_err_and(|error| !has_late_file(error)) {
            self.0.directories.lock().remove(&group);
        }
        deleted.map_err(|source| write_error("removing a group's blobs", source))?;

        // A late upload may have prepared the directory again while it was being deleted.
        self.0.prepared.lock().remove(&group);
        self.0.damaged.lock().retain(|(of, _)| *of != group);
        Ok(())
    }

    /// Lists each directory once. A file that arrives later makes it fail with `DirectoryNotEmpty`.
    async fn delete_tree(&self, group: GroupId) -> io::Result<()> {
        let shared = self.0.clone();
        let names = self.0.writing.run(move || file::names(&*shared.files, &shared.group_dir(group))).await?;
        let (prefixes, foreign): (Vec<_>, Vec<_>) = names.into_iter().partition(|name| is_prefix(name));
        let mut deletion = DirectoryDeletion { prefixes, files: None, foreign };

        loop {
            self.0.leases.renew();
            let shared = self.0.clone();
            match self.0.writing.run(move || shared.delete_batch(group, deletion)).await? {
                Some(rest) => deletion = rest,
                None => return Ok(()),
            }
        }
    }
}

/// What is left to delete of a group's directory.
struct DirectoryDeletion {
    /// The subdirectories, which are emptied from the last to the first.
    prefixes: Vec<String>,
    /// The remaining files of the last subdirectory, once it has been listed.
    files: Option<Vec<String>>,
    /// The paths within the directory that the store has not created.
    foreign: Vec<String>,
}

impl BlobStoreShared {
    /// Deletes some of a group's files, and the directories that this empties. Returns what is left.
    fn delete_batch(&self, group: GroupId, mut deletion: DirectoryDeletion) -> io::Result<Option<DirectoryDeletion>> {
        let dir = self.group_dir(group);
        let mut removed = 0;
        while let Some(prefix) = deletion.prefixes.last().cloned() {
            let path = dir.join(&prefix);
            let mut files = match deletion.files.take() {
                Some(files) => files,
                None => {
                    let (own, others): (Vec<_>, Vec<_>) =
                        file::names(&*self.files, &path)?.into_iter().partition(|name| is_stored(&prefix, name));
                    deletion.foreign.extend(others.first().map(|name| format!("{prefix}/{name}")));
                    own
                }
            };

            for name in files.split_off(files.len().saturating_sub(BATCH - removed)) {
                if let Ok(id) = name.parse() {
                    self.set_aside_if_leased(group, id);
                }
                file::remove(&*self.files, &path.join(name))?;
                removed += 1;
            }
            if !files.is_empty() {
                return Ok(Some(DirectoryDeletion { files: Some(files), ..deletion }));
            }

            if !deletion.foreign.iter().any(|name| name.starts_with(&format!("{prefix}/"))) {
                file::if_exists(self.files.remove_dir(&path))?;
            }
            deletion.prefixes.pop();
        }

        match deletion.foreign.first() {
            Some(name) => tracing::warn!(dir = %dir.display(), name, "kept a directory that has a foreign file"),
            None => file::if_exists(self.files.remove_dir(&dir)).map(drop)?,
        }
        self.directories.lock().remove(&group);
        self.sync_dir(&self.dir)?;
        Ok(None)
    }
}
