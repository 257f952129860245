//! Finds and removes files for which a shard's index has no row: those of uploads that were never committed, and the
//! parent's names for blobs that a split has given to another shard.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_wire::id::BlobId;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::split::Split;
use tokio::time::Instant;

use crate::custody::DeletionProof;
use crate::group::RaftGroup;
use crate::node::Host;

/// A file that looks old must also stay unreferenced for this long in monotonic time: its age comes from the wall clock and
/// the file system's clock, and either may jump.
const OBSERVATION: Duration = Duration::from_secs(3600);
/// Files that are handled in one step.
const PAGE: usize = 1000;
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

/// The suspects in one shard's directory.
#[derive(Default)]
pub(super) struct Orphans {
    /// When each may go.
    suspects: BTreeMap<BlobId, Instant>,
    /// The shard's last split when the directory was last searched.
    searched_after: Option<Split>,
}

impl Orphans {
    /// Removes the suspects that are due and adds their number to `removed`. Searches for new ones if `search` says so, and
    /// after every split.
    pub async fn collect(
        &mut self,
        host: &Host,
        group: &RaftGroup,
        search: bool,
        removed: &AtomicU64,
    ) -> Result<(), String> {
        let split = group.index().last_split();
        if search || split != self.searched_after || PlantedBug::CollectsUploads.is_planted() {
            self.search(host, group, split != self.searched_after).await?;
            self.searched_after = split;
        }
        let now = Instant::now();
        let due: Vec<BlobId> = self.suspects.iter().filter(|(_, due)| **due <= now).map(|(blob, _)| *blob).collect();
        for page in due.chunks(PAGE) {
            // A member that is behind removes nothing.
            group.confirm(Instant::now() + CONFIRM_TIMEOUT).await.map_err(|error| error.to_string())?;
            let mut unknown = Vec::new();
            for blob in page {
                // With a row it is no orphan. If it is in the trash, readers get their grace first.
                match group.index().reader().knows(*blob).map_err(|error| error.to_string())? {
                    true => drop(self.suspects.remove(blob)),
                    false => unknown.push(*blob),
                }
            }
            let proof = DeletionProof::unreferenced(host, group, &unknown).await.map_err(|error| error.to_string())?;
            let blobs = proof.blobs().unwrap_or_default().to_vec();
            host.blobs().delete(proof).await.map_err(|error| error.to_string())?;
            if !blobs.is_empty() {
                tracing::info!(group = %group.id(), count = blobs.len(), "removed files that the shard does not name");
            }
            removed.fetch_add(blobs.len() as u64, Ordering::Relaxed);
            for blob in &blobs {
                self.suspects.remove(blob);
            }
        }
        Ok(())
    }

    /// Suspects the files without a row that are older than any upload can be. After a split it suspects all of them, since
    /// most belong to the new shard; they go after the usual grace.
    async fn search(&mut self, host: &Host, group: &RaftGroup, after_split: bool) -> Result<(), String> {
        let (config, now_ms) = (host.config(), host.seams().clock.unix_millis());
        let mut after = None;
        loop {
            let page = host.blobs().list(group.id(), after, PAGE).await.map_err(|error| error.to_string())?;
            let Some(last) = page.last() else { return Ok(()) };
            after = Some(last.id);
            let reader = group.index().reader();
            for file in page {
                let old = u128::from(now_ms.saturating_sub(file.stored_ms)) > config.upload_max.as_millis();
                let wait = match () {
                    () if PlantedBug::CollectsUploads.is_planted() => Duration::ZERO,
                    () if after_split => config.gc_grace,
                    () if old => OBSERVATION.min(config.upload_max),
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
