//! Operations on the blobs of a node that is not running, for a salvage or as a source of repairs.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::seam::Clock;

use super::error::{BlobError, write_error};
use super::store::{BlobOptions, BlobStore, BlobStoreShared};
use crate::file::Files;

impl BlobStore {
    /// Opens the store in `dir` without writing anything, so it may be on a read-only mount. Use it only for reading.
    pub(crate) fn open_for_reading(files: Arc<dyn Files>, dir: PathBuf, clock: Arc<dyn Clock>) -> io::Result<Self> {
        let options = BlobOptions { write_lanes: 1, sync_lanes: 1, ..BlobOptions::default() };
        let shared = BlobStoreShared::new(files, dir, None, clock, options);
        let groups = shared.files.read_dir(&shared.dir)?.into_iter().filter_map(|entry| entry.name.parse().ok());
        shared.directories.lock().extend(groups.map(GroupId));
        Ok(Self(shared))
    }

    /// Gives the blob's file, if there is one, a further name in `dir`, so that it outlasts garbage collection. The name
    /// is durable on return.
    pub(crate) async fn keep_in(&self, dir: &Path, group: GroupId, id: BlobId) -> Result<(), BlobError> {
        self.share(group, vec![id]).await?;
        if !self.holds(group, id).await? {
            return Ok(());
        }
        let (shared, dir) = (self.0.clone(), dir.join(group.to_string()));
        let keep = move || {
            shared.files.create_dir_all(&dir)?;
            match shared.files.link(&shared.path(group, id), &dir.join(id.to_string())) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
                _ => shared.sync_dir(&dir),
            }
        };
        self.0.writing.run(keep).await.map_err(|source| write_error("keeping a fragment", source))
    }
}
