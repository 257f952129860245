//! Finds the backups of a location, finished or not, among whatever else is in `backups/`.

use std::collections::BTreeMap;

use super::manifest::{self, Manifest};
use super::store::BackupStore;
use super::{BackupError, names, trailer};

/// The paths and sizes of the files of each backup.
pub type BackupListing = BTreeMap<String, BTreeMap<String, u64>>;

/// All files whose names a backup may have, by directory.
pub async fn candidates(store: &dyn BackupStore) -> Result<BackupListing, BackupError> {
    let mut listing = BackupListing::new();
    for (path, size) in store.list(manifest::BACKUPS).await? {
        if let Some(name) = manifest::backup_at(&path) {
            listing.entry(name.to_owned()).or_default().insert(path.clone(), size);
        }
    }
    Ok(listing)
}

/// Whether Holdfast wrote the directory `name`. Other programs also date their directories and write a `manifest.json`.
/// A backup has no claim if it is partly deleted, or from a release up to 0.2.0.
pub async fn is_backup(store: &dyn BackupStore, listing: &BackupListing, name: &str) -> Result<bool, BackupError> {
    let Some(files) = listing.get(name) else { return Ok(false) };
    let has_root_group = names::is_backup_name(name) && files.contains_key(&manifest::group_path(name, 0));
    if has_root_group || files.keys().any(|path| names::claimed_for(path).is_some()) {
        return Ok(true);
    }

    for (path, size) in files {
        if trailer::is_present(store, path, *size).await? == Some(true) {
            return Ok(true);
        }
    }

    match Manifest::load(store, name).await {
        Err(BackupError::Manifest { .. } | BackupError::NoSuchBackup(_)) => Ok(false),
        manifest => manifest.map(|_| true),
    }
}
