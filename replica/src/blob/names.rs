//! Looks at the names of blob files without opening any file.

use std::io;

use holdfast_wire::id::{BlobId, GroupId};

use super::error::BlobError;
use super::store::{BlobStore, BlobStoreShared};
use crate::file::{self, FileStat};

/// How many files are looked up before other work gets a turn on the lane.
const BATCH: usize = 32;

impl BlobStore {
    /// The blobs in `group`'s own directory whose IDs begin with the byte `prefix`.
    pub async fn names(&self, group: GroupId, prefix: u8) -> Result<Vec<BlobId>, BlobError> {
        let shared = self.0.clone();
        let list = move || file::names(&*shared.files, &shared.group_dir(group).join(format!("{prefix:02x}")));
        let names =
            self.0.reading.run(list).await.map_err(|source| BlobError::Io { doing: "listing blobs", source })?;
        Ok(names.iter().filter_map(|name| name.parse().ok()).collect())
    }

    /// All blobs in `group`'s own directory, in ascending order.
    #[cfg(test)]
    pub async fn all_names(&self, group: GroupId) -> Vec<BlobId> {
        let mut all = Vec::new();
        for prefix in 0..=u8::MAX {
            all.extend(self.names(group, prefix).await.unwrap());
        }
        all.sort_unstable();
        all
    }

    /// Those of `blobs` that are in `group`'s own directory, each with the time at which its file was written, in Unix
    /// milliseconds by the file system's clock.
    pub async fn stored_times(&self, group: GroupId, blobs: &[BlobId]) -> Result<Vec<(BlobId, u64)>, BlobError> {
        self.look_up(blobs, move |shared, id| Ok(shared.stat(group, id)?.map(|file| (id, file.modified_ms)))).await
    }

    /// Those of `blobs` whose file is empty, cannot be looked up, or is not even in the directory of an older shard.
    pub async fn absent(&self, group: GroupId, blobs: &[BlobId]) -> Result<Vec<BlobId>, BlobError> {
        let absent = move |shared: &BlobStoreShared, id| {
            // The own directory comes last too, because a file may be linked there and lose its older name meanwhile.
            for directory in [group].into_iter().chain(shared.older_than(group)).chain([group]) {
                match shared.stat(directory, id) {
                    Ok(Some(file)) => return Ok((file.len == 0).then_some(id)),
                    Ok(None) => {}
                    Err(_) => break,
                }
            }
            Ok(Some(id))
        };
        self.look_up(blobs, absent).await
    }

    async fn look_up<T: Send + 'static>(
        &self,
        blobs: &[BlobId],
        find: impl Fn(&BlobStoreShared, BlobId) -> io::Result<Option<T>> + Copy + Send + 'static,
    ) -> Result<Vec<T>, BlobError> {
        let mut found = Vec::new();
        for batch in blobs.chunks(BATCH) {
            let (shared, batch) = (self.0.clone(), batch.to_vec());
            let run = move || batch.into_iter().map(|id| find(&shared, id)).collect::<io::Result<Vec<_>>>();
            let batch = self.0.reading.run(run).await;
            let batch = batch.map_err(|source| BlobError::Io { doing: "looking up a blob", source })?;
            found.extend(batch.into_iter().flatten());
        }
        Ok(found)
    }
}

impl BlobStoreShared {
    fn stat(&self, directory: GroupId, id: BlobId) -> io::Result<Option<FileStat>> {
        file::if_exists(self.files.stat(&self.path(directory, id)))
    }
}

/// Whether the store gives this name to a directory of a group.
pub(super) fn is_prefix(name: &str) -> bool {
    u8::from_str_radix(name, 16).is_ok_and(|prefix| format!("{prefix:02x}") == name)
}

/// Whether the store gives this name to a file in the directory `prefix`. An interrupted link may leave a `.copy`.
pub(super) fn is_stored(prefix: &str, name: &str) -> bool {
    name.starts_with(prefix) && name.strip_suffix(".copy").unwrap_or(name).parse::<BlobId>().is_ok()
}

/// Whether the store, or a move of its directory, gives this name to a file in the staging directory.
pub(super) fn is_staged(name: &str) -> bool {
    let Some((stem, "part" | "copy")) = name.split_once('.') else { return false };
    let is_number = |text: &str| text.parse::<u64>().is_ok();
    match stem.split('-').collect::<Vec<_>>()[..] {
        [group, id, serial] => is_number(group) && id.parse::<BlobId>().is_ok() && is_number(serial),
        ["move", serial] => is_number(serial),
        _ => false,
    }
}
