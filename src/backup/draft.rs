//! A backup that has no manifest yet: how it gets a name of its own, and how it is committed or deleted.

use std::time::Duration;

use bytes::Bytes;
use holdfast_wire::seam::Seams;
use time::OffsetDateTime;
use time::macros::format_description;

use super::BackupError;
use super::manifest::{self, Manifest};
use super::names::claimed_for;
use super::store::BackupStore;

/// The start of the name of the empty file with which a run claims its directory.
const CLAIM: &str = "started-";
const CLAIM_ATTEMPTS: usize = 20;

/// The directory of a running backup.
pub struct BackupDraft {
    pub name: String,
    pub created_ms: u64,
    claim: String,
}

impl BackupDraft {
    /// Claims the name of the current second. Of two runs that claim one name, at least one sees the other and takes a
    /// later name. So does a run that a later backup has overtaken, because a prune may be deleting that name.
    pub async fn begin(store: &dyn BackupStore, cluster: &str, seams: &Seams) -> Result<Self, BackupError> {
        for _ in 0..CLAIM_ATTEMPTS {
            let created_ms = seams.clock.unix_millis();
            let name = name_of(created_ms);
            let directory = manifest::directory(&name);
            let claim = format!("{directory}{CLAIM}{cluster}-{:016x}", seams.random.next_u64());

            store.put(&claim, Bytes::new()).await?;
            let files = store.list(manifest::BACKUPS).await?;
            let now = name_of(seams.clock.unix_millis());
            let is_shared = files.iter().any(|(path, _)| path.starts_with(&directory) && *path != claim);
            let is_overtaken = files.iter().any(|(path, _)| {
                manifest::finished_at(path).is_some_and(|other| other > name.as_str() && other <= now.as_str())
            });
            if !is_shared && !is_overtaken {
                return Ok(Self { name, created_ms, claim });
            }

            store.remove(&claim).await?;
            tokio::time::sleep(Duration::from_millis(500 + seams.random.next_u64() % 1000)).await;
        }
        Err(BackupError::Busy(store.url().to_owned()))
    }

    /// Writes the manifest. Rows protect their blobs and are written once, so if they still exist after that, no blob
    /// has been deleted. The check before it avoids listing a backup that is known to be deleted.
    pub async fn commit(&self, store: &dyn BackupStore, manifest: &Manifest) -> Result<(), BackupError> {
        self.check_files(store, manifest).await?;
        manifest.save(store).await?;
        self.check_files(store, manifest).await
    }

    /// Deletes the files of a run that has failed. The claim goes last, because another run may then take the name.
    pub async fn discard(&self, store: &dyn BackupStore) -> Result<(), BackupError> {
        for path in Manifest::paths(&self.name) {
            store.remove(&path).await?;
        }
        for path in own_files(store, &self.name).await? {
            if claimed_for(&path).is_none() {
                store.remove(&path).await?;
            }
        }
        Ok(store.remove(&self.claim).await?)
    }

    async fn check_files(&self, store: &dyn BackupStore, manifest: &Manifest) -> Result<(), BackupError> {
        let files = store.list(&manifest::directory(&self.name)).await?;
        let exists = |wanted: &str| files.iter().any(|(path, _)| path == wanted);
        let has_rows = manifest.groups.iter().all(|group| exists(&manifest::group_path(&self.name, group.id)));
        if has_rows && exists(&self.claim) { Ok(()) } else { Err(BackupError::Removed(self.name.clone())) }
    }
}

/// Deletes the directory of a backup, whether it is finished, interrupted or still running.
pub async fn delete(store: &dyn BackupStore, name: &str) -> Result<(), BackupError> {
    // The claim goes first, so that the backup cannot be committed after its manifest has been deleted.
    let files = own_files(store, name).await?;
    let (claims, others): (Vec<_>, Vec<_>) = files.into_iter().partition(|path| claimed_for(path).is_some());
    for path in claims.into_iter().chain(Manifest::paths(name)).chain(others) {
        store.remove(&path).await?;
    }
    Ok(())
}

/// The files in a backup's directory, except those that somebody else has put there.
async fn own_files(store: &dyn BackupStore, name: &str) -> Result<Vec<String>, BackupError> {
    let files = store.list(&manifest::directory(name)).await?;
    Ok(files.into_iter().map(|(path, _)| path).filter(|path| manifest::backup_at(path).is_some()).collect())
}

/// Formats a time as a backup name, such as `2026-11-20T16-59-03Z`. Names sort by time.
pub fn name_of(now_ms: u64) -> String {
    let at = OffsetDateTime::from_unix_timestamp((now_ms / 1000) as i64).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    at.format(format_description!("[year]-[month]-[day]T[hour]-[minute]-[second]Z")).expect("every part is known")
}

#[cfg(test)]
mod tests {
    #[test]
    fn backups_are_named_by_their_time() {
        assert_eq!(super::name_of(1_795_191_543_999), "2026-11-20T16-19-03Z");
    }
}
