//! Deletes old backups, and then every blob that the remaining rows do not reference.
//!
//! A backup without a manifest may be running, paused or killed. Its rows protect their blobs like any others, and it
//! is pruned only when it would have expired if it had finished. So nothing has to find out whether it is alive.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::seam::Seams;
use serde::{Deserialize, Serialize};

use super::blob_set::BlobSet;
use super::listing::{self, BackupListing};
use super::manifest::{self, Manifest};
use super::store::BackupStore;
use super::sweep::BlobSweep;
use super::{BackupError, draft, missing, names, order};
use crate::command::progress;

/// The number of passes that other commands may interrupt before the blobs are left to the next prune.
const PASSES: usize = 3;
/// Temporary files of this age are deleted. A command that still needs them fails.
const ABANDONED_AFTER_MS: u64 = 7 * 24 * 3_600_000;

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
    /// The expired backups that stay, because each is the last to have an object that newer ones lack.
    pub last_holders: Vec<String>,
    /// The running or interrupted backups that stay.
    pub unfinished: Vec<String>,
    /// The number of unreferenced files that are named like blobs, and stay because nothing shows that Holdfast wrote them.
    pub unrecognized: u64,
    /// Whether some of the work is left to the next prune, because other commands kept changing the location.
    pub deferred: bool,
}

/// Deletes the selected backups, and all blobs that are then unreferenced.
pub async fn remove(
    store: &dyn BackupStore,
    selection: &BackupSelection,
    seams: &Seams,
) -> Result<RemovedBackups, BackupError> {
    manifest::check(store, false).await?;
    store.check_overlap().await?;
    let mut removed = RemovedBackups { deferred: true, ..RemovedBackups::default() };

    if let BackupSelection::Named(names) = selection {
        let listing = only_backups(store, &listing::candidates(store).await?).await?;
        if let Some(unknown) = names.iter().find(|name| !listing.contains_key(*name)) {
            return Err(BackupError::NoSuchBackup(unknown.clone()));
        }
    }

    let abandoned_ms = seams.clock.unix_millis().saturating_sub(ABANDONED_AFTER_MS);
    BlobSet::discard_abandoned(store, abandoned_ms).await?;
    store.remove_abandoned_writes(abandoned_ms).await?;

    for _ in 0..PASSES {
        let mut referenced = BlobSet::new(store, seams);
        let mut released = BlobSet::new(store, seams);
        let result = pass(store, selection, seams, &mut referenced, &mut released, &mut removed).await;
        referenced.discard().await;
        released.discard().await;
        match result {
            Ok(()) => return Ok(RemovedBackups { deferred: false, ..removed }),
            // Another command has added a backup, or deleted one that this pass meant to retain.
            Err(BackupError::Busy(_) | BackupError::NoSuchBackup(_)) => {}
            Err(error) => return Err(error),
        }
    }

    if matches!(selection, BackupSelection::Named(_)) && removed.backups.is_empty() {
        return Err(BackupError::Busy(store.url().to_owned()));
    }
    Ok(removed)
}

async fn pass(
    store: &dyn BackupStore,
    selection: &BackupSelection,
    seams: &Seams,
    referenced: &mut BlobSet<'_>,
    released: &mut BlobSet<'_>,
    removed: &mut RemovedBackups,
) -> Result<(), BackupError> {
    let mut candidates = listing::candidates(store).await?;
    let listing = only_backups(store, &candidates).await?;
    let selected: BTreeSet<String> = match selection {
        BackupSelection::Named(names) => names.iter().filter(|name| !removed.backups.contains(name)).cloned().collect(),
        BackupSelection::AllBut(keep) => {
            let finished = manifest::list(store).await?;
            // With an earlier reading of the clock, a backup made during a pause would seem to be dated in the future.
            let now_ms = seams.clock.unix_millis();
            let mut expired = order::expired(&finished, *keep, now_ms);
            removed.last_holders = missing::last_holders(store, &finished, &expired, now_ms).await?;
            expired.retain(|name| !removed.last_holders.contains(name));
            expired.extend(superseded(&listing, &finished, *keep, now_ms));
            expired
        }
    };
    candidates.retain(|name, _| !selected.contains(name));
    let (expired, retained): (BackupListing, BackupListing) =
        listing.into_iter().partition(|(name, _)| selected.contains(name));

    // Read the retained backups before deleting anything: damaged rows would make blobs look unreferenced.
    removed.unfinished = collect(store, &retained, referenced).await?;
    collect_released(&expired, released).await;
    for name in selected {
        draft::delete(store, &name).await?;
        removed.backups.push(name);
    }

    let known = candidates.into_values().flat_map(BTreeMap::into_keys).collect();
    BlobSweep { store, seams, known, removed }.run(referenced, released).await
}

/// Drops the directories of other programs.
async fn only_backups(store: &dyn BackupStore, candidates: &BackupListing) -> Result<BackupListing, BackupError> {
    let mut backups = BackupListing::new();
    for (name, files) in candidates {
        if listing::is_backup(store, candidates, name).await? {
            backups.insert(name.clone(), files.clone());
        }
    }
    Ok(backups)
}

/// The unfinished backups that started before `keep` finished ones of their cluster. Those of earlier releases, and
/// partly deleted ones, have no claim that tells their cluster.
fn superseded(listing: &BackupListing, finished: &[Manifest], keep: usize, now_ms: u64) -> BTreeSet<String> {
    let is_superseded = |(name, files): &(&String, &BTreeMap<String, u64>)| {
        let cluster = files.keys().find_map(|path| names::claimed_for(path));
        let later = finished.iter().filter(|backup| {
            backup.name > **name && backup.created_ms <= now_ms && cluster.is_none_or(|id| id == backup.cluster)
        });
        finished.iter().all(|backup| backup.name != **name) && later.count() >= keep
    };
    listing.iter().filter(is_superseded).map(|(name, _)| name.clone()).collect()
}

/// Adds all blobs that these backups reference to `referenced`. Returns the names of the unfinished ones.
async fn collect(
    store: &dyn BackupStore,
    listing: &BackupListing,
    referenced: &mut BlobSet<'_>,
) -> Result<Vec<String>, BackupError> {
    let bar = progress::bar("rows", listing.values().flat_map(BTreeMap::values).sum());
    let mut unfinished = Vec::new();

    for (name, files) in listing {
        let mut unlisted: BTreeSet<u32> = files.keys().filter_map(|path| manifest::group_at(path)).collect();
        if files.keys().any(|path| manifest::finished_at(path).is_some()) {
            for group in Manifest::load(store, name).await?.groups {
                unlisted.remove(&group.id);
                if let Err(error) = referenced.extend_from_rows(name, group.id, &bar).await {
                    // The manifest is gone too if another command is deleting the backup.
                    Manifest::load(store, name).await?;
                    return Err(error);
                }
            }
        } else {
            unfinished.push(name.clone());
        }

        // Rows protect their blobs even if no manifest lists them.
        for group in unlisted {
            match referenced.extend_from_rows(name, group, &bar).await {
                // Without these rows, it can never become a backup that can be restored.
                Err(BackupError::Damaged { .. }) => {}
                result => result?,
            }
        }
    }
    bar.finish_and_clear();
    Ok(unfinished)
}

/// Adds the blobs of backups that are about to be deleted to `released`. Neither damaged rows nor a full location may
/// prevent that deletion.
async fn collect_released(listing: &BackupListing, released: &mut BlobSet<'_>) {
    let bar = progress::bar("rows", listing.values().flat_map(BTreeMap::values).sum());
    for (name, files) in listing {
        for group in files.keys().filter_map(|path| manifest::group_at(path)) {
            if let Err(error) = released.extend_from_rows(name, group, &bar).await {
                tracing::debug!(name, group, %error, "failed to list the blobs of a backup; their trailers are read instead");
                released.clear().await;
            }
        }
    }
    bar.finish_and_clear();
}
