//! The search of one shard's directory, one of its 256 subdirectories after the other.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::planted::PlantedBug;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::OrphanSettings;
use crate::custody::{Custody, proof};
use crate::group::RaftGroup;
use crate::index::IndexError;

/// A file that looks old must also stay unreferenced for this long in monotonic time: its age comes from the wall clock
/// and the file system's clock, and either may jump.
const OBSERVATION: Duration = Duration::from_secs(3600);
/// A step ends with the subdirectory that brings it to this many files.
const NAMES_PER_STEP: usize = 1000;
/// The number of files that one step deletes.
const DELETIONS_PER_STEP: usize = 200;
/// How long a nearly full disk keeps the parent's links after a split, for readers. Until they are gone, moving the new
/// shard away frees no space.
const LINK_GRACE_WHEN_FULL: Duration = Duration::from_secs(5);
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

/// What survives a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SearchProgress {
    /// When the last search ended, or the shard was first seen, in Unix milliseconds.
    finished_ms: u64,
    /// The child of the last split for which a search has begun.
    split: Option<GroupId>,
    /// The first byte of the IDs that are listed next; `None` if there is nothing left to list.
    next: Option<u8>,
    /// Whether the search follows a split.
    after_split: bool,
}

pub(super) struct OrphanSearch {
    progress: SearchProgress,
    /// When the next search begins; `None` while one is under way, which includes waiting for its suspects.
    due: Option<Instant>,
    suspects: BTreeMap<BlobId, Suspect>,
    /// After a failure, no step is taken before this.
    retry_at: Option<Instant>,
}

/// When a file without a row may be deleted.
struct Suspect {
    due: Instant,
    /// While the disk is nearly full. It is earlier only for a file that the new shard of a split references. That file's
    /// entry is committed, so it is not an upload in flight, and the proof gives the new shard its own link first.
    due_when_full: Instant,
}

impl OrphanSearch {
    /// Continues from a checkpoint. Without one, the first search is due after a whole interval.
    pub fn new(saved: Option<SearchProgress>, settings: &OrphanSettings) -> Self {
        let now_ms = settings.clock.unix_millis();
        let progress =
            saved.unwrap_or(SearchProgress { finished_ms: now_ms, split: None, next: None, after_split: false });
        let waited = Duration::from_millis(now_ms.saturating_sub(progress.finished_ms));
        let due = progress.next.is_none().then(|| Instant::now() + settings.search_every.saturating_sub(waited));
        Self { progress, due, suspects: BTreeMap::new(), retry_at: None }
    }

    /// Where a restart has to continue. Suspects are not stored, so that is at the first of them.
    pub fn checkpoint(&self) -> SearchProgress {
        let first = self.suspects.keys().next().map(|blob| blob.0.to_be_bytes()[0]);
        SearchProgress { next: self.progress.next.into_iter().chain(first).min(), ..self.progress }
    }

    pub fn suspects(&self) -> usize {
        self.suspects.len()
    }

    pub fn rest(&mut self, delay: Duration) {
        self.retry_at = Some(Instant::now() + delay);
    }

    pub fn is_resting(&self) -> bool {
        self.retry_at.is_some_and(|at| Instant::now() < at)
    }

    /// Ends a search that has nothing left to do, and begins one that is due.
    pub fn schedule(&mut self, group: &RaftGroup, settings: &OrphanSettings) {
        let (progress, now) = (&mut self.progress, Instant::now());
        if self.due.is_none() && progress.next.is_none() && self.suspects.is_empty() {
            (progress.finished_ms, progress.after_split) = (settings.clock.unix_millis(), false);
            self.due = Some(now + settings.search_every);
        }
        let split = group.index().last_split().map(|split| split.child);
        if split > progress.split || self.due.is_some_and(|due| due <= now) {
            progress.after_split |= split > progress.split && !PlantedBug::SplitLinksKept.is_planted();
            (progress.split, progress.next, self.due) = (split, Some(0), None);
        }
    }

    /// Lists the next files, and suspects those that have no row and are older than any upload can be. After a split it
    /// suspects all files without a row, since most belong to the new shard. Returns whether it has listed anything.
    pub async fn list(
        &mut self,
        custody: &Custody,
        group: &RaftGroup,
        settings: &OrphanSettings,
    ) -> Result<bool, String> {
        let (is_listing, mut listed) = (self.progress.next.is_some(), 0);
        if self.progress.next == Some(0) {
            // A replica that has been away still has rows that the others have removed.
            group.confirm(Instant::now() + CONFIRM_TIMEOUT).await.map_err(|error| error.to_string())?;
        }
        while let Some(prefix) = self.progress.next.filter(|_| listed < NAMES_PER_STEP) {
            // A subdirectory that cannot be read is reported, and left to the next search.
            self.progress.next = prefix.checked_add(1);
            let mut names = custody.blobs.names(group.id(), prefix).await.map_err(|error| error.to_string())?;
            listed += names.len();
            if !names.is_empty() {
                let known = group.index().reader().known_blobs(prefix).map_err(|error| error.to_string())?;
                names.retain(|blob| known.binary_search(blob).is_err());
            }
            let wait = match self.progress.after_split {
                _ if PlantedBug::CollectsUploads.is_planted() => Duration::ZERO,
                true => settings.grace,
                false => {
                    names = older_than_uploads(custody, group.id(), &names, settings).await?;
                    OBSERVATION.min(settings.upload_max)
                }
            };
            self.suspect(custody, group, names, wait).map_err(|error| error.to_string())?;
        }
        Ok(is_listing)
    }

    /// Makes files due after `wait`, unless they are due earlier already.
    fn suspect(
        &mut self,
        custody: &Custody,
        group: &RaftGroup,
        blobs: Vec<BlobId>,
        wait: Duration,
    ) -> Result<(), IndexError> {
        let now = Instant::now();
        let due = now + wait;
        let child = group.index().last_split().and_then(|split| custody.member.group(split.child).ok());
        for blob in blobs {
            let suspect = self.suspects.entry(blob).or_insert(Suspect { due, due_when_full: due });
            suspect.due = suspect.due.min(due);
            suspect.due_when_full = suspect.due_when_full.min(due);
            if let Some(child) = &child
                && child.index().references(blob)? > 0
            {
                suspect.due_when_full = suspect.due_when_full.min(now + LINK_GRACE_WHEN_FULL);
            }
        }
        Ok(())
    }

    /// Deletes some of the suspects that are due. Returns their number, or `None` if no suspect was resolved.
    pub async fn delete(&mut self, custody: &Custody, group: &RaftGroup, is_full: bool) -> Result<Option<u64>, String> {
        let (now, before) = (Instant::now(), self.suspects.len());
        let due = self
            .suspects
            .iter()
            .filter(|(_, suspect)| now >= if is_full { suspect.due_when_full } else { suspect.due });
        let due: Vec<BlobId> = due.map(|(blob, _)| *blob).take(DELETIONS_PER_STEP).collect();
        if due.is_empty() {
            return Ok(None);
        }
        // A replica that is behind must not delete anything.
        group.confirm(now + CONFIRM_TIMEOUT).await.map_err(|error| error.to_string())?;

        let mut unknown = Vec::new();
        for blob in due {
            // A blob with a row is not an orphan. If it is in the trash, the grace period for readers applies.
            match group.index().reader().knows(blob).map_err(|error| error.to_string())? {
                true => drop(self.suspects.remove(&blob)),
                false => unknown.push(blob),
            }
        }
        let proof = proof::orphaned(custody, group, &unknown).await.map_err(|error| error.to_string())?;
        let blobs = proof.blobs().unwrap_or_default().to_vec();
        custody.blobs.delete(proof).await.map_err(|error| error.to_string())?;
        if !blobs.is_empty() {
            tracing::info!(group = %group.id(), count = blobs.len(), "deleted orphaned blobs");
        }
        for blob in &blobs {
            self.suspects.remove(blob);
        }
        Ok((self.suspects.len() < before).then_some(blobs.len() as u64))
    }
}

async fn older_than_uploads(
    custody: &Custody,
    group: GroupId,
    blobs: &[BlobId],
    settings: &OrphanSettings,
) -> Result<Vec<BlobId>, String> {
    let now_ms = settings.clock.unix_millis();
    let files = custody.blobs.stored_times(group, blobs).await.map_err(|error| error.to_string())?;
    // A file from a time when the clock was far ahead would otherwise stay until that date.
    let is_old = |stored_ms: u64| Duration::from_millis(now_ms.abs_diff(stored_ms)) > settings.upload_max;
    Ok(files.into_iter().filter(|(_, stored_ms)| is_old(*stored_ms)).map(|(blob, _)| blob).collect())
}
