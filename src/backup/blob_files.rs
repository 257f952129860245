//! The files that a location has of each blob, and what is known about them without reading them.
//!
//! A blob has a spare file only if a backup needed it while its usual file was announced for deletion. A file that
//! failed verification is marked and not deleted, because it may be the last one. The next backup replaces it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::TryStreamExt;
use holdfast_wire::id::BlobId;

use super::blob_set::{ListedBlob, Window};
use super::store::BackupStore;
use super::trailer::{CheckedFile, TRAILER};
use super::{BackupError, manifest, names};

const SPARES: &str = "spare/";
const MARKS: &str = "damaged/";

/// The spare files and the marks of a location. Both are rare.
pub struct BlobFiles {
    /// Paths with their sizes.
    pub spares: BTreeMap<BlobId, BTreeMap<String, u64>>,
    marked: BTreeSet<String>,
}

/// An existing file of a blob.
pub struct BlobFile {
    pub path: String,
    /// Whether it has the right size and no mark.
    pub is_trusted: bool,
}

impl BlobFiles {
    pub async fn load(store: &dyn BackupStore) -> Result<Self, BackupError> {
        let mut marks = store.list(MARKS).await?;
        marks.retain(|(_, size)| *size == 0);
        let marked = marks.iter().filter_map(|(path, _)| path.strip_prefix(MARKS)).map(str::to_owned).collect();

        let mut spares: BTreeMap<BlobId, BTreeMap<String, u64>> = BTreeMap::new();
        for (path, size) in store.list(SPARES).await? {
            if let Some(blob) = names::spare_at(&path) {
                spares.entry(blob).or_default().insert(path, size);
            }
        }
        Ok(Self { spares, marked })
    }

    pub fn is_marked(&self, path: &str) -> bool {
        self.marked.contains(path)
    }

    /// The files of a blob in the order in which [`open`] tries them. `size` is that of its usual file.
    pub fn of(&self, blob: &ListedBlob, size: Option<u64>) -> Vec<BlobFile> {
        let usual = size.map(|size| (manifest::blob_path(&blob.id.to_string()), size));
        let spares = self.spares.get(&blob.id).cloned().unwrap_or_default();
        let file = |(path, size): (String, u64)| BlobFile {
            is_trusted: size == blob.len + TRAILER && !self.is_marked(&path),
            path,
        };
        usual.into_iter().chain(spares).map(file).collect()
    }
}

/// The size of the usual file of each blob of the window, if that file exists.
pub async fn sizes(store: &dyn BackupStore, window: &Window) -> Result<Vec<Option<u64>>, BackupError> {
    let mut sizes = vec![None; window.blobs.len()];
    let mut pages = store.pages(&window.directory);
    while let Some(page) = pages.try_next().await? {
        for (path, size) in page {
            if let Some(at) = manifest::blob_at(&path).and_then(|blob| window.position(blob)) {
                sizes[at] = Some(size);
            }
        }
    }
    Ok(sizes)
}

/// The path of a new spare file. `random` keeps it out of every earlier announcement.
pub fn spare_path(blob: BlobId, random: u64) -> String {
    format!("{SPARES}{blob}/{random:016x}")
}

/// Opens the first file of a blob that exists.
pub async fn open(store: &dyn BackupStore, blob: BlobId) -> Result<CheckedFile, BackupError> {
    let usual = manifest::blob_path(&blob.to_string());
    if let Some(file) = CheckedFile::find(store, &usual).await? {
        return Ok(file.of_blob(blob));
    }

    for (spare, _) in BTreeSet::from_iter(store.list(&format!("{SPARES}{blob}/")).await?) {
        if names::spare_at(&spare).is_some()
            && let Some(file) = CheckedFile::find(store, &spare).await?
        {
            return Ok(file.of_blob(blob));
        }
    }
    Err(BackupError::Damaged { name: usual })
}

/// Replaces no file, because another location may have the name of the directory of marks.
pub async fn mark_damaged(store: &dyn BackupStore, path: &str) -> Result<(), BackupError> {
    let mark = format!("{MARKS}{path}");
    if store.modified_ms(&mark).await?.is_none() {
        store.put(&mark, Bytes::new()).await?;
    }
    Ok(())
}

pub async fn clear_mark(store: &dyn BackupStore, path: &str) -> Result<(), BackupError> {
    Ok(store.remove(&format!("{MARKS}{path}")).await?)
}
