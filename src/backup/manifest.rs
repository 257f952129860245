//! The manifest and file layout of a backup.

use std::collections::BTreeSet;

use futures::TryStreamExt;
use holdfast_replica::node::format::NEWEST;
use holdfast_wire::id::BlobId;
use holdfast_wire::seam::Clock;
use serde::{Deserialize, Serialize};

use super::store::BackupStore;
use super::{BackupError, FORMAT, listing, names, order};

pub const MARKER: &str = "holdfast-backup";
pub const BACKUPS: &str = "backups/";
const LIST_ATTEMPTS: usize = 3;

/// The manifest of a backup. Fields may be added, but never removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The format version that the rows require.
    pub format: u32,
    /// The backup's name, which is its start time in UTC.
    pub name: String,
    /// The cluster ID, as 32 hexadecimal digits.
    pub cluster: String,
    /// The Holdfast version that created the backup.
    pub version: String,
    /// The start time, in Unix milliseconds.
    pub created_ms: u64,
    /// The group snapshots in the order in which they were taken, with the root group last.
    pub groups: Vec<ManifestGroup>,
    /// The number of blobs copied for this backup. The others were stored by earlier backups.
    pub copied_blobs: u64,
    /// The total size of the copied blobs.
    pub copied_bytes: u64,
    /// The number of objects that could not be saved. The backup is incomplete if there are any.
    #[serde(default)]
    pub missing_objects: u64,
}

/// The snapshot of one Raft group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestGroup {
    /// The group ID; 0 is the root group.
    pub id: u32,
    /// The log index of the snapshot.
    pub index: u64,
    /// The size of the rows in bytes, including inline bodies.
    pub rows_bytes: u64,
    /// The number of blobs that the rows reference.
    pub blobs: u64,
    /// The total size of the referenced blobs.
    pub blob_bytes: u64,
}

impl Manifest {
    /// Returns the number and total size of the blobs of all groups.
    pub fn blobs(&self) -> (u64, u64) {
        self.groups.iter().fold((0, 0), |(count, bytes), group| (count + group.blobs, bytes + group.blob_bytes))
    }

    /// The paths for the manifest of a complete and of an incomplete backup. Release 0.2.0 ignores `missing_objects`
    /// and knows only the first path, so it takes an incomplete backup for unfinished, and never for complete.
    pub fn paths(name: &str) -> [String; 2] {
        ["manifest.json", "incomplete.json"].map(|file| format!("{}{file}", directory(name)))
    }

    /// Writes the manifest, which commits the backup.
    pub async fn save(&self, store: &dyn BackupStore) -> Result<(), BackupError> {
        let bytes = serde_json::to_vec_pretty(self).expect("a manifest is always serializable");
        let [complete, incomplete] = Self::paths(&self.name);
        let path = if self.missing_objects == 0 { complete } else { incomplete };
        Ok(store.put(&path, bytes.into()).await?)
    }

    /// Reads the manifest of the named backup.
    pub async fn load(store: &dyn BackupStore, name: &str) -> Result<Self, BackupError> {
        for path in Self::paths(name) {
            let Some(bytes) = whole(store, &path).await? else { continue };
            let manifest = serde_json::from_slice::<Self>(&bytes).ok().filter(|it| it.is_valid_for(name));
            return manifest.ok_or_else(|| BackupError::Manifest { name: name.to_owned(), path });
        }
        Err(BackupError::NoSuchBackup(name.to_owned()))
    }

    /// A manifest has no checksum. A damaged name or group ID would lead to intact rows, but to the wrong ones.
    fn is_valid_for(&self, name: &str) -> bool {
        let ids: BTreeSet<u32> = self.groups.iter().map(|group| group.id).collect();
        (1..=NEWEST).contains(&self.format) && self.name == name.trim_end_matches('/') && ids.len() == self.groups.len()
    }
}

/// Returns the directory of a backup's files.
pub fn directory(name: &str) -> String {
    format!("{BACKUPS}{name}/")
}

/// The backup that may have a file with this path, if any.
pub fn backup_at(path: &str) -> Option<&str> {
    let (backup, file) = path.strip_prefix(BACKUPS)?.split_once('/')?;
    names::is_backup_file(file).then_some(backup)
}

/// The backup whose manifest has this path, if any.
pub fn finished_at(path: &str) -> Option<&str> {
    backup_at(path).filter(|name| Manifest::paths(name).iter().any(|manifest| manifest == path))
}

/// The group whose rows have this path, if any.
pub fn group_at(path: &str) -> Option<u32> {
    path.rsplit_once("/group-")?.1.parse().ok()
}

/// Returns the path of a group's rows.
pub fn group_path(name: &str, group: u32) -> String {
    format!("backups/{name}/group-{group}")
}

/// Returns the path of a blob.
pub fn blob_path(blob: &str) -> String {
    format!("blobs/{}/{blob}", &blob[..2])
}

/// The blob whose path this is, if any.
pub fn blob_at(path: &str) -> Option<BlobId> {
    let blob: BlobId = path.rsplit('/').next()?.parse().ok()?;
    (blob_path(&blob.to_string()) == path).then_some(blob)
}

pub async fn whole(store: &dyn BackupStore, name: &str) -> Result<Option<Vec<u8>>, BackupError> {
    let Some(stream) = store.read(name).await? else { return Ok(None) };
    let chunks: Vec<_> = stream.try_collect().await?;
    Ok(Some(chunks.concat()))
}

/// Checks that the location holds backups of this format. With `make`, an unmarked location is initialized.
pub async fn check(store: &dyn BackupStore, make: bool) -> Result<(), BackupError> {
    match whole(store, MARKER).await? {
        Some(found) if found == FORMAT => Ok(()),
        Some(_) => Err(BackupError::OtherFormat(store.url().to_owned())),
        None if make => Ok(store.put(MARKER, bytes::Bytes::from_static(FORMAT)).await?),
        None => Err(BackupError::Empty(store.url().to_owned())),
    }
}

/// The manifest of the backup `name`, or of the newest.
pub async fn select(store: &dyn BackupStore, name: Option<&str>, clock: &dyn Clock) -> Result<Manifest, BackupError> {
    if let Some(name) = name {
        check(store, false).await?;
        return Manifest::load(store, name).await;
    }

    let backups = list(store).await?;
    order::newest(&backups, clock.unix_millis()).cloned().ok_or_else(|| BackupError::Empty(store.url().to_owned()))
}

/// Lists all backups, oldest first.
pub async fn list(store: &dyn BackupStore) -> Result<Vec<Manifest>, BackupError> {
    check(store, false).await?;
    for _ in 1..LIST_ATTEMPTS {
        match load_all(store).await {
            // It has been pruned since the listing, perhaps in favour of one that the listing lacks.
            Err(BackupError::NoSuchBackup(_)) => {}
            manifests => return manifests,
        }
    }
    load_all(store).await
}

async fn load_all(store: &dyn BackupStore) -> Result<Vec<Manifest>, BackupError> {
    let mut manifests = Vec::new();
    let candidates = listing::candidates(store).await?;
    for name in candidates.values().flatten().filter_map(|(path, _)| finished_at(path)) {
        let manifest = Manifest::load(store, name).await;
        let is_invalid = matches!(manifest, Err(BackupError::Manifest { .. }));
        if !is_invalid || listing::is_backup(store, &candidates, name).await? {
            manifests.push(manifest?);
        }
    }
    manifests.sort_by_key(|manifest| manifest.created_ms);
    Ok(manifests)
}
