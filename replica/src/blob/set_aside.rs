//! Keeps the deleted files of [leased](super::leases) blobs for the reads that have yet to get there.
//!
//! Such a file is moved to the staging directory. It needs no descriptor there, never counts as a copy, and is
//! removed by a restart, which also ends the leases.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;

use holdfast_wire::id::{BlobId, GroupId};
use parking_lot::Mutex;

use super::error::{BlobError, write_error};
use super::store::{BlobStore, BlobStoreShared};
use super::stored::StoredBlob;
use crate::file;

/// How many files are removed before other work gets a turn on the lane.
const BATCH: usize = 100;

#[derive(Default)]
pub(super) struct SetAsideFiles(Mutex<BTreeMap<BlobId, SetAsideFile>>);

#[derive(Clone)]
struct SetAsideFile {
    /// The group whose directory had the file.
    group: GroupId,
    path: PathBuf,
    /// A file is listed before it is moved, so that a read which misses its old name finds the new one.
    is_moved: bool,
}

impl BlobStore {
    /// Opens the deleted file of a leased blob; `None` if there is none.
    ///
    /// # Errors
    /// As [`open_stored`](Self::open_stored).
    pub async fn open_set_aside(&self, id: BlobId) -> Result<Option<StoredBlob>, BlobError> {
        let Some(file) = self.0.set_aside.0.lock().get(&id).cloned() else { return Ok(None) };
        StoredBlob::open_at(&self.0, file.group, id, file.path).await
    }

    /// Removes the files whose leases have ended.
    pub async fn remove_unleased(&self) -> Result<(), BlobError> {
        let mut unleased = self.0.set_aside.0.lock().clone();
        unleased.retain(|id, file| file.is_moved && !self.0.leases.covers(*id));

        for batch in Vec::from_iter(unleased).chunks(BATCH) {
            let (shared, batch) = (self.0.clone(), batch.to_vec());
            let remove = move || -> io::Result<()> {
                for (id, file) in batch {
                    // A file that cannot be removed is left to the next start, so that it holds up no others.
                    let removed = file::remove(&*shared.files, &file.path);
                    shared.set_aside.0.lock().remove(&id);
                    removed?;
                }
                Ok(())
            };
            self.0.writing.run(remove).await.map_err(|source| write_error("removing a blob", source))?;
        }
        Ok(())
    }
}

impl BlobStoreShared {
    /// Moves a file that is about to be deleted out of `group`'s directory, if it is leased. A failure does not hold up
    /// the deletion, because a full disk must be able to free space.
    pub fn set_aside_if_leased(&self, group: GroupId, id: BlobId) {
        if !self.leases.covers(id) {
            return;
        }

        let file = SetAsideFile { group, path: self.part_path(group, id), is_moved: false };
        {
            let mut files = self.set_aside.0.lock();
            // After a split, several groups have a name for the blob.
            if files.contains_key(&id) {
                return;
            }
            files.insert(id, file.clone());
        }

        match self.files.rename(&self.path(group, id), &file.path) {
            Ok(()) => {
                self.set_aside.0.lock().insert(id, SetAsideFile { is_moved: true, ..file });
            }
            Err(error) => {
                self.set_aside.0.lock().remove(&id);
                if error.kind() != io::ErrorKind::NotFound {
                    tracing::warn!(%group, blob = %id, %error, "failed to keep a deleted blob for a read");
                }
            }
        }
    }
}
