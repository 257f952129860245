//! The objects whose data a backup lacks, and the older backups that have to stay for them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use holdfast_replica::index::{SnapshotEntries, SnapshotEntry};
use holdfast_wire::id::BlobId;
use serde::{Deserialize, Serialize};

use super::chunk::RowsFile;
use super::manifest::{self, Manifest};
use super::store::BackupStore;
use super::{BackupError, order, trailer};

/// The most blobs whose objects are named. They are all in memory.
pub const MISSING_MAX: usize = 100_000;

/// Why a backup has no data of an object. An object with several causes is reported with the last of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MissingCause {
    /// Every attempt failed, and the cluster did not tell why.
    Unreadable,
    /// A node that was down may have the data.
    Unreachable,
    /// Every node responded, and none could supply or rebuild the data.
    Lost,
    /// The data was saved, but its file in the location is missing or damaged.
    Damaged,
}

/// An object that cannot be restored from a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingObject {
    /// `s3://BUCKET/KEY`, followed by the version or the kind of entry if it is not a plain object.
    pub object: String,
    pub bucket: String,
    pub key: String,
    pub cause: MissingCause,
    /// The IDs of the blobs that it lacks.
    pub blobs: Vec<String>,
}

impl MissingObject {
    pub fn blob_ids(&self) -> impl Iterator<Item = BlobId> {
        self.blobs.iter().filter_map(|blob| blob.parse().ok())
    }
}

impl fmt::Display for MissingObject {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cause = match self.cause {
            MissingCause::Unreadable => "not saved, because it could not be read",
            MissingCause::Unreachable => "not saved, because it was unreachable while a node was down",
            MissingCause::Lost => "not saved, because it was lost in the cluster",
            MissingCause::Damaged => "its data is missing or damaged in the backup location",
        };
        write!(formatter, "{}: {cause}", self.object)
    }
}

fn path(backup: &Manifest) -> String {
    format!("{}missing", manifest::directory(&backup.name))
}

pub async fn save(store: &dyn BackupStore, backup: &Manifest, objects: &[MissingObject]) -> Result<(), BackupError> {
    if objects.is_empty() { Ok(()) } else { trailer::save(store, &path(backup), &objects).await }
}

/// The objects that could not be saved when the backup was made.
pub async fn load(store: &dyn BackupStore, backup: &Manifest) -> Result<Vec<MissingObject>, BackupError> {
    if backup.missing_objects == 0 {
        return Ok(Vec::new());
    }
    trailer::load(store, path(backup)).await?.ok_or_else(|| BackupError::Damaged { name: path(backup) })
}

/// Finds the objects of these blobs in the backup's rows.
pub async fn objects_of(
    store: &dyn BackupStore,
    backup: &Manifest,
    causes: &BTreeMap<BlobId, MissingCause>,
) -> Result<Vec<MissingObject>, BackupError> {
    let mut objects = Vec::new();
    if causes.is_empty() {
        return Ok(objects);
    }

    let mut unnamed = causes.clone();
    let visit = |mut entry: SnapshotEntry| {
        entry.blobs.retain(|blob| causes.contains_key(blob));
        let Some(cause) = entry.blobs.iter().map(|blob| causes[blob]).max() else { return };
        for blob in &entry.blobs {
            unnamed.remove(blob);
        }
        objects.push(MissingObject {
            object: entry.reference.describe(&entry.bucket),
            bucket: entry.bucket,
            key: entry.reference.key.as_str().to_owned(),
            cause,
            blobs: entry.blobs.iter().map(BlobId::to_string).collect(),
        });
    };
    scan(store, backup, visit).await?;

    objects.extend(unnamed.into_iter().map(|(blob, cause)| MissingObject {
        object: format!("blob {blob}, which belongs to no object"),
        bucket: String::new(),
        key: String::new(),
        cause,
        blobs: vec![blob.to_string()],
    }));
    Ok(objects)
}

/// The `expired` backups that have to stay. For each object that a retained backup lacks, that is the newest backup of
/// its cluster in which the key can be read, unless it can be read in a retained one.
pub async fn last_holders(
    store: &dyn BackupStore,
    backups: &[Manifest],
    expired: &BTreeSet<String>,
    now_ms: u64,
) -> Result<Vec<String>, BackupError> {
    let mut holders = Vec::new();
    for cluster in order::by_cluster(backups, now_ms) {
        let (candidates, retained): (Vec<_>, Vec<_>) =
            cluster.into_iter().rev().partition(|backup| expired.contains(&backup.name));
        if candidates.is_empty() {
            continue;
        }

        let mut keys = BTreeSet::new();
        for backup in &retained {
            keys.extend(load(store, backup).await?.into_iter().map(|object| (object.bucket, object.key)));
        }

        // Backups share their files, so a blob that one lacks is also missing from the older ones, which follow it here.
        let mut lacking = BTreeSet::new();
        for backup in retained {
            take_readable(store, backup, &mut keys, &mut lacking).await?;
        }

        for backup in candidates {
            match take_readable(store, backup, &mut keys, &mut lacking).await {
                Ok(true) => holders.push(backup.name.clone()),
                // Nothing can be restored from a backup whose rows are damaged.
                Ok(false) | Err(BackupError::Damaged { .. }) => {}
                Err(error) => return Err(error),
            }
        }
    }
    Ok(holders)
}

/// Removes the keys whose current version the backup has saved, and adds the blobs that it lacks to `lacking`.
/// Returns whether it may have any of the keys.
async fn take_readable(
    store: &dyn BackupStore,
    backup: &Manifest,
    keys: &mut BTreeSet<(String, String)>,
    lacking: &mut BTreeSet<BlobId>,
) -> Result<bool, BackupError> {
    if keys.is_empty() {
        return Ok(false);
    }

    let unsaved = match load(store, backup).await {
        Err(BackupError::Damaged { .. }) => None,
        objects => Some(objects?),
    };
    lacking.extend(unsaved.iter().flatten().flat_map(MissingObject::blob_ids));

    let mut readable = BTreeSet::new();
    let visit = |entry: SnapshotEntry| {
        let key = (entry.bucket, entry.reference.key.as_str().to_owned());
        if entry.is_current && keys.contains(&key) && !entry.blobs.iter().any(|blob| lacking.contains(blob)) {
            readable.insert(key);
        }
    };
    scan(store, backup, visit).await?;

    // Without its list the backup can still be restored, but it may lack these keys, so the search goes on.
    if unsaved.is_some() {
        keys.retain(|key| !readable.contains(key));
    }
    Ok(!readable.is_empty())
}

async fn scan(
    store: &dyn BackupStore,
    backup: &Manifest,
    mut visit: impl FnMut(SnapshotEntry),
) -> Result<(), BackupError> {
    for group in &backup.groups {
        let mut rows = RowsFile::open(store, &backup.name, group.id).await?;
        let mut entries = SnapshotEntries::default();
        while let Some(chunk) = rows.next().await? {
            if let Err(source) = entries.read(chunk, &mut visit) {
                return Err(rows.undecodable(source).await);
            }
        }
    }
    Ok(())
}
