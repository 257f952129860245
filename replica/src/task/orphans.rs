//! Finds and deletes files for which a shard's index has no row: those of uploads that were never committed, and the
//! parent's links to blobs that a split has moved to another shard.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_wire::id::BlobId;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::seam::Clock;
use holdfast_wire::split::Split;
use tokio::time::Instant;

use crate::custody::{Custody, proof};
use crate::group::RaftGroup;

/// A file that looks old must also stay unreferenced for this long in monotonic time: its age comes from the wall clock
/// and the file system's clock, and either may jump.
const OBSERVATION: Duration = Duration::from_secs(3600);
/// The number of files per batch.
const PAGE: usize = 1000;
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

/// Determines when a file without a row is old enough to be deleted.
#[derive(Clone, Copy)]
pub(super) struct OrphanAges<'a> {
    /// The node's own wall clock, with which files are timestamped.
    pub clock: &'a dyn Clock,
    pub grace: Duration,
    pub upload_max: Duration,
}

/// The suspected orphans in one shard's directory.
#[derive(Default)]
pub(super) struct Orphans {
    /// When each suspect may be deleted.
    suspects: BTreeMap<BlobId, Instant>,
    /// The shard's last split when the directory was last searched.
    searched_after: Option<Split>,
}

impl Orphans {
    /// Deletes the suspects that are due and adds their number to `removed`. Searches for new ones first if `search` is
    /// set, and after every split.
    pub async fn collect(
        &mut self,
        custody: &Custody,
        group: &RaftGroup,
        ages: OrphanAges<'_>,
        search: bool,
        removed: &AtomicU64,
    ) -> Result<(), String> {
        let split = group.index().last_split();
        if search || split != self.searched_after || PlantedBug::CollectsUploads.is_planted() {
            self.search(custody, group, ages, split != self.searched_after).await?;
            self.searched_after = split;
        }
        let now = Instant::now();
        let due: Vec<BlobId> = self.suspects.iter().filter(|(_, due)| **due <= now).map(|(blob, _)| *blob).collect();
        for page in due.chunks(PAGE) {
            // A replica that is behind must not delete anything.
            group.confirm(Instant::now() + CONFIRM_TIMEOUT).await.map_err(|error| error.to_string())?;
            let mut unknown = Vec::new();
            for blob in page {
                // A blob with a row is not an orphan. If it is in the trash, the grace period for readers applies.
                match group.index().reader().knows(*blob).map_err(|error| error.to_string())? {
                    true => drop(self.suspects.remove(blob)),
                    false => unknown.push(*blob),
                }
            }
            let proof = proof::unreferenced(custody, group, &unknown).await.map_err(|error| error.to_string())?;
            let blobs = proof.blobs().unwrap_or_default().to_vec();
            custody.blobs.delete(proof).await.map_err(|error| error.to_string())?;
            if !blobs.is_empty() {
                tracing::info!(group = %group.id(), count = blobs.len(), "deleted orphaned blobs");
            }
            removed.fetch_add(blobs.len() as u64, Ordering::Relaxed);
            for blob in &blobs {
                self.suspects.remove(blob);
            }
        }
        Ok(())
    }

    /// Marks files as suspects if they have no row and are older than any upload can be. After a split it marks all
    /// files without a row, since most belong to the new shard. Those are deleted after the usual grace period.
    async fn search(
        &mut self,
        custody: &Custody,
        group: &RaftGroup,
        ages: OrphanAges<'_>,
        after_split: bool,
    ) -> Result<(), String> {
        let now_ms = ages.clock.unix_millis();
        let mut after = None;
        loop {
            let page = custody.blobs.list(group.id(), after, PAGE).await.map_err(|error| error.to_string())?;
            let Some(last) = page.last() else { return Ok(()) };
            after = Some(last.id);
            let reader = group.index().reader();
            for file in page {
                let old = u128::from(now_ms.saturating_sub(file.stored_ms)) > ages.upload_max.as_millis();
                let wait = match () {
                    () if PlantedBug::CollectsUploads.is_planted() => Duration::ZERO,
                    () if after_split => ages.grace,
                    () if old => OBSERVATION.min(ages.upload_max),
                    () => continue,
                };
                if !reader.knows(file.id).map_err(|error| error.to_string())? {
                    let due = Instant::now() + wait;
                    self.suspects.entry(file.id).and_modify(|earlier| *earlier = due.min(*earlier)).or_insert(due);
                }
            }
        }
    }
}
