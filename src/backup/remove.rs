//! Deletes old backups: first their manifests, then their rows, then every unreferenced blob.
//!
//! A backup in progress has rows but no manifest, and relies on existing blobs, so creation and deletion must exclude
//! each other. Deletion writes a marker and then looks for rows without a manifest. Creation writes its rows and then
//! looks for the marker. At least one of the two sees the other and aborts.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt};
use holdfast_replica::index::transplant;
use serde::{Deserialize, Serialize};

use super::blob_set::{BlobSet, ListedBlob};
use super::chunk::RowsFile;
use super::manifest::{self, Manifest};
use super::store::BackupStore;
use super::{BackupError, order};
use crate::command::progress;

/// The marker file that exists during a deletion.
const MARK: &str = "removing";
/// The number of files that are deleted concurrently.
const PARALLEL: usize = 8;

/// Selects the backups to delete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupSelection {
    /// The named backups, including the remains of interrupted ones.
    Named(Vec<String>),
    /// All but this many of each cluster's newest backups.
    AllBut(usize),
}

/// The result of a deletion.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovedBackups {
    /// The names of the deleted backups.
    pub backups: Vec<String>,
    /// The number of unreferenced blobs that were deleted.
    pub blobs: u64,
    /// The stored size of those blobs, including trailers.
    pub bytes: u64,
}

/// Deletes the selected backups, and all blobs that are then unreferenced.
///
/// # Errors
/// Returns [`BackupError::Unfinished`], without deleting anything, while another backup is in progress.
pub async fn remove(
    store: &dyn BackupStore,
    choose: &BackupSelection,
    now_ms: u64,
) -> Result<RemovedBackups, BackupError> {
    manifest::check(store, false).await?;
    mark(store).await?;
    let mut named = BlobSet::new(store, &format!("remove-{now_ms}"));
    let removed = under_mark(store, choose, now_ms, &mut named).await;
    named.discard().await;
    store.remove(MARK).await?;
    removed
}

/// Whether a deletion is in progress, in which case a new backup must not rely on existing blobs.
pub async fn is_under_way(store: &dyn BackupStore) -> Result<bool, BackupError> {
    Ok(store.read(MARK).await?.is_some())
}

async fn mark(store: &dyn BackupStore) -> Result<(), BackupError> {
    let mut writer = store.create(MARK).await?;
    writer.write(bytes::Bytes::from_static(b"old backups are being removed\n")).await?;
    Ok(writer.finish().await?)
}

async fn under_mark(
    store: &dyn BackupStore,
    choose: &BackupSelection,
    now_ms: u64,
    named: &mut BlobSet<'_>,
) -> Result<RemovedBackups, BackupError> {
    let mut files: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (path, _) in store.list("backups/").await? {
        if let Some((name, _)) = path.strip_prefix("backups/").and_then(|rest| rest.split_once('/')) {
            files.entry(name.to_owned()).or_default().push(path.clone());
        }
    }
    let manifests = manifest::list(store).await?;
    let go: BTreeSet<String> = match choose {
        BackupSelection::Named(names) => {
            if let Some(unknown) = names.iter().find(|name| !files.contains_key(*name)) {
                return Err(BackupError::NoSuchBackup(unknown.clone()));
            }
            names.iter().cloned().collect()
        }
        BackupSelection::AllBut(keep) => order::expired(&manifests, *keep, now_ms),
    };
    let whole = |name: &str| manifests.iter().any(|manifest| manifest.name == name);
    if let Some(unfinished) = files.keys().find(|name| !whole(name) && !go.contains(*name)) {
        return Err(BackupError::Unfinished(unfinished.clone()));
    }
    BlobSet::discard_abandoned(store).await?;
    // Read the retained backups before deleting anything: damaged rows would make blobs look unreferenced.
    let stays: Vec<&Manifest> = manifests.iter().filter(|manifest| !go.contains(&manifest.name)).collect();
    collect(store, &stays, named).await?;
    for name in &go {
        let mut paths = files.remove(name).unwrap_or_default();
        // Delete the manifest first, so that a partly deleted backup is never listed.
        paths.sort_by_key(|path| !path.ends_with("/manifest.json"));
        for path in paths {
            store.remove(&path).await?;
        }
    }
    let (blobs, bytes) = remove_unnamed(store, named).await?;
    Ok(RemovedBackups { backups: go.into_iter().collect(), blobs, bytes })
}

/// Adds all blobs that these backups reference to `named`.
async fn collect(store: &dyn BackupStore, manifests: &[&Manifest], named: &mut BlobSet<'_>) -> Result<(), BackupError> {
    let groups = || manifests.iter().flat_map(|manifest| manifest.groups.iter().map(|group| (&manifest.name, group)));
    let bar = progress::bar("rows", groups().map(|(_, group)| group.rows_bytes).sum());
    for (name, group) in groups() {
        let mut rows = RowsFile::open(store, name, group.id).await?;
        while let Some(chunk) = rows.next().await? {
            bar.inc(chunk.len() as u64);
            let blobs = transplant::blobs(&chunk).map_err(|source| BackupError::Rows { group: group.id, source })?;
            named.extend(ListedBlob::all(group.id, blobs)).await?;
        }
    }
    bar.finish_and_clear();
    Ok(())
}

/// Deletes the files of all blobs that are not `named`. Returns their number and size.
async fn remove_unnamed(store: &dyn BackupStore, named: &mut BlobSet<'_>) -> Result<(u64, u64), BackupError> {
    let (bar, mut count, mut bytes) = (progress::counter("removing"), 0, 0);
    while let Some(window) = named.next_window().await? {
        let mut pages = store.pages(&window.directory);
        while let Some(mut orphans) = pages.try_next().await? {
            orphans.retain(|(path, _)| manifest::blob_at(path).is_none_or(|blob| window.rules_out(blob)));
            let removing = orphans.iter().map(|(path, _)| store.remove(path));
            futures::stream::iter(removing).buffer_unordered(PARALLEL).try_collect::<()>().await?;
            count += orphans.len() as u64;
            bytes += orphans.iter().map(|(_, len)| len).sum::<u64>();
            bar.set_position(bytes);
        }
    }
    bar.finish_and_clear();
    Ok((count, bytes))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use holdfast_replica::file::{Files, RealFiles};

    use super::super::directory::DirectoryStore;
    use super::super::trailer::TrailerHasher;
    use super::*;

    async fn put(store: &dyn BackupStore, name: &str, bytes: Vec<u8>) {
        let mut writer = store.create(name).await.unwrap();
        writer.write(bytes.into()).await.unwrap();
        writer.finish().await.unwrap();
    }

    /// A backup without rows, which references no blob.
    async fn backup(store: &dyn BackupStore, name: &str, created_ms: u64) {
        let group = manifest::ManifestGroup { id: 0, index: 1, rows_bytes: 0, blobs: 0, blob_bytes: 0 };
        put(store, &manifest::group_path(name, 0), TrailerHasher::default().trailer().to_vec()).await;
        let manifest = Manifest {
            format: 1,
            name: name.to_owned(),
            cluster: "c".to_owned(),
            version: "0".to_owned(),
            created_ms,
            groups: vec![group],
            copied_blobs: 0,
            copied_bytes: 0,
        };
        manifest.save(store).await.unwrap();
    }

    async fn names(store: &dyn BackupStore) -> Vec<String> {
        manifest::list(store).await.unwrap().into_iter().map(|manifest| manifest.name).collect()
    }

    #[tokio::test]
    async fn exactly_the_unnamed_blobs_go_when_the_names_exceed_memory() {
        let dir = tempfile::tempdir().unwrap();
        let store = DirectoryStore::new(dir.path().to_str().unwrap(), Arc::new(RealFiles));
        let ids = || (0..60_u128).map(|number| holdfast_wire::id::BlobId((number % 2) << 127 | number));
        let (mut named, mut kept) = (BlobSet::new(&store, "test"), Vec::new());
        for id in ids() {
            let path = manifest::blob_path(&id.to_string());
            put(&store, &path, vec![0]).await;
            if id.0 % 3 > 0 {
                named.extend(ListedBlob::all(1, vec![(id, 1); 2])).await.unwrap();
                kept.push((path, 1));
            }
        }
        assert!(!store.list("scratch/").await.unwrap().is_empty());
        assert_eq!(remove_unnamed(&store, &mut named).await.unwrap().0 as usize, 60 - kept.len());
        assert_eq!(BTreeSet::from_iter(store.list("blobs/").await.unwrap()), BTreeSet::from_iter(kept));
        named.discard().await;
        assert!(store.list("scratch/").await.unwrap().is_empty());
    }

    #[tokio::test]
    async fn old_ones_go_and_one_that_is_being_made_is_left_in_peace() {
        let dir = tempfile::tempdir().unwrap();
        let store = DirectoryStore::new(dir.path().to_str().unwrap(), Arc::new(RealFiles));
        assert!(matches!(remove(&store, &BackupSelection::AllBut(1), 9).await, Err(BackupError::Empty(_))));
        manifest::check(&store, true).await.unwrap();
        for (at, name) in ["one", "two", "three"].into_iter().enumerate() {
            backup(&store, name, at as u64).await;
        }
        put(&store, "blobs/ab/abcd", vec![0; 10]).await;
        // A backup with rows but no manifest may rely on that blob.
        put(&store, &manifest::group_path("four", 0), vec![]).await;
        let refused = remove(&store, &BackupSelection::AllBut(1), 9).await.unwrap_err();
        assert!(matches!(&refused, BackupError::Unfinished(name) if name == "four"), "{refused}");
        assert!(!is_under_way(&store).await.unwrap());
        assert_eq!(names(&store).await.len(), 3);
        assert!(store.read("blobs/ab/abcd").await.unwrap().is_some());

        let gone = remove(&store, &BackupSelection::Named(vec!["four".to_owned(), "two".to_owned()]), 9).await.unwrap();
        assert_eq!((gone.backups, gone.blobs, gone.bytes), (vec!["four".to_owned(), "two".to_owned()], 1, 10));
        assert_eq!(names(&store).await, ["one", "three"]);
        let none = remove(&store, &BackupSelection::Named(vec!["two".to_owned()]), 9).await.unwrap_err();
        assert!(matches!(none, BackupError::NoSuchBackup(_)));
        assert_eq!(remove(&store, &BackupSelection::AllBut(1), 9).await.unwrap().backups, ["one"]);
        assert_eq!(remove(&store, &BackupSelection::AllBut(1), 9).await.unwrap(), RemovedBackups::default());
        // Damaged rows in a retained backup abort the deletion.
        put(&store, &manifest::group_path("three", 0), vec![7; 60]).await;
        put(&store, "blobs/ab/abce", vec![0; 10]).await;
        let damaged = remove(&store, &BackupSelection::AllBut(1), 9).await.unwrap_err();
        assert!(matches!(damaged, BackupError::Damaged { .. } | BackupError::Rows { .. }), "{damaged}");
        assert!(RealFiles.open(&dir.path().join("blobs/ab/abce"), holdfast_replica::file::OpenMode::Read).is_ok());
    }
}
