//! Notices that files have vanished. A start looks up the names of a bounded sample of blobs, a running node looks up a
//! few more at intervals, and every read reports the files that it misses. If one has vanished, every group is compared
//! with the disk, because whatever took it may have taken others.
//!
//! After a crash the index may be older than the files, and so reference a blob that was deleted for good reason. The
//! verdict therefore waits until the group has applied its log again. Until then the group is not reported as whole.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::seam::Clock;
use tokio::time::Instant;

use super::sampler::Sampler;
use super::{PendingError, with_queue};
use crate::custody::Custody;
use crate::custody::wanted::{GroupQueue, Lack};
use crate::group::RaftGroup;
use crate::index::{Index, IndexError};
use crate::protocol::BlobQuery;

/// The sample consists of runs of this many adjacent blobs, which share their directory and their blocks of the index.
const RUN: u64 = 16;
/// The number of blobs that one [`patrol`] looks up, and the most groups among which it divides them.
const PATROL_BLOBS: usize = 16;
const PATROL_RUNS: usize = 4;
const APPLY_TIMEOUT: Duration = Duration::from_millis(100);

/// How far the samples of a running node have come.
#[derive(Default)]
pub struct Patrol {
    /// The number of runs so far.
    turn: usize,
    samplers: BTreeMap<GroupId, Sampler>,
}

/// Divides a sample of about `limit` blobs among `groups`, by their sizes.
pub fn sample_sizes(groups: &[Arc<RaftGroup>], limit: u64) -> BTreeMap<GroupId, u64> {
    let sizes = || groups.iter().filter_map(|group| Some((group.id(), group.index().blob_totals()?.blobs)));
    let all: u64 = sizes().map(|(_, blobs)| blobs).sum();
    sizes().map(|(group, blobs)| (group, (blobs * limit).div_ceil(all.max(limit).max(1)))).collect()
}

/// Looks up `size` blobs that are not pending, and queues those that have no file.
pub(super) async fn run(custody: &Custody, group: &Arc<RaftGroup>, size: u64) -> Result<(), PendingError> {
    if size == 0 {
        return Ok(());
    }
    let blobs = sample(group.index(), size, custody.member.clock().unix_millis())?;
    look_up(custody, group, blobs).await
}

/// Looks up the next few blobs of a running node, in the groups whose turn it is.
pub async fn patrol(custody: &Custody, state: &mut Patrol) -> Result<(), PendingError> {
    let mut groups = custody.member.groups();
    groups.retain(|group| group.index().blob_totals().is_some_and(|totals| totals.blobs > 0));
    if groups.is_empty() || custody.repair.limits.spot_check == 0 || PlantedBug::VanishedUnnoticed.is_planted() {
        return Ok(());
    }

    state.samplers.retain(|id, _| groups.binary_search_by_key(id, |group| group.id()).is_ok());
    let now_ms = custody.member.clock().unix_millis();
    let runs = groups.len().min(PATROL_RUNS);
    for _ in 0..runs {
        state.turn += 1;
        let group = &groups[state.turn % groups.len()];
        let sampler = state.samplers.entry(group.id()).or_default();
        let blobs = sampler.next_run(PATROL_BLOBS / runs, now_ms, |after, len| ids(group.index(), after, len))?;
        for blob in custody.blobs.absent(group.id(), &blobs).await? {
            suspect(custody, group, blob)?;
        }
    }
    Ok(())
}

/// Reports that the file of a blob was missed. Unless there is a known reason, the group is not whole until the file has
/// been looked up again.
pub fn suspect(custody: &Custody, group: &RaftGroup, blob: BlobId) -> Result<(), IndexError> {
    if group.index().references(blob)? > 0 && !is_queued(custody, group, blob)? {
        if PlantedBug::VanishedUnnoticed.is_planted() {
            custody.repair.want(group.id(), blob);
            return Ok(());
        }
        custody.repair.with(group.id(), |queue| queue.suspect(blob));
        custody.repair.room.notify_one();
    }
    Ok(())
}

/// Reports the file of a blob if it is missing, after another node could not be served from it.
pub async fn report_unserved(custody: &Custody, BlobQuery { group, blob }: BlobQuery) -> Result<(), PendingError> {
    let Ok(group) = custody.member.group(group) else { return Ok(()) };
    if !is_queued(custody, &group, blob)? && !custody.blobs.absent(group.id(), &[blob]).await?.is_empty() {
        suspect(custody, &group, blob)?;
    }
    Ok(())
}

/// Whether repair knows of a blob, or a comparison has yet to reach it.
pub fn is_queued(custody: &Custody, group: &RaftGroup, blob: BlobId) -> Result<bool, IndexError> {
    if custody.repair.with(group.id(), |queue| queue.covers(blob)) {
        return Ok(true);
    }
    let may_be_parked = custody.repair.with(group.id(), |queue| queue.may_be_parked(blob));
    Ok(may_be_parked && group.index().backlog_row::<Lack>(blob)?.is_some())
}

/// Looks up the suspects again. A miss alone proves nothing, because the file may have been on its way.
pub async fn review_suspects(custody: &Custody, group: &Arc<RaftGroup>) -> Result<(), PendingError> {
    let suspects = with_queue(custody, group, |queue| queue.suspects.clone())?;
    if suspects.is_empty() {
        return Ok(());
    }

    // An entry is visible in the index a moment before its blobs are queued.
    let visible = group.index().applied().position.map_or(0, |position| position.index);
    if group.wait_applied(visible, Instant::now() + APPLY_TIMEOUT).await.is_err() {
        return Ok(());
    }
    look_up(custody, group, suspects.iter().copied().collect()).await?;
    with_queue(custody, group, |queue| queue.suspects.retain(|blob| !suspects.contains(blob)))
}

/// Queues those of `blobs` that have no file although they are not pending, and keeps them for [`judge`].
async fn look_up(custody: &Custody, group: &Arc<RaftGroup>, blobs: Vec<BlobId>) -> Result<(), PendingError> {
    let settled = unqueued(custody, group, blobs)?;
    // An entry may have queued one meanwhile, so the queue is asked again.
    let vanished = unqueued(custody, group, custody.blobs.absent(group.id(), &settled).await?)?;
    if vanished.is_empty() {
        return Ok(());
    }

    vanished.iter().for_each(|blob| custody.repair.want(group.id(), *blob));
    let logged = last_logged(group);
    with_queue(custody, group, |queue| queue.vanished.get_or_insert((Vec::new(), logged)).0.extend(vanished))
}

/// Starts a comparison if a blob whose name was missing is still referenced once the log has been applied.
pub async fn judge(custody: &Custody, group: &Arc<RaftGroup>) -> Result<(), PendingError> {
    let Some((vanished, logged)) = with_queue(custody, group, |queue| queue.vanished.clone())? else { return Ok(()) };
    if group.applied() < logged.min(last_logged(group)) {
        return Ok(());
    }
    let mut count = 0;
    for blob in vanished {
        count += u64::from(group.index().references(blob)? > 0);
    }
    if count > 0 {
        tracing::warn!(group = %group.id(), count, "blob files have vanished; comparing all shards with the disk");
        for group in custody.member.groups() {
            custody.repair.with(group.id(), GroupQueue::doubt);
            group.index().demand_comparison()?;
        }
        // Repair removes the evidence, so the next start would not notice again.
        group.persist_index().await?;
        // One comparison answers every shard's suspicion.
        for group in custody.member.groups() {
            custody.repair.with(group.id(), |queue| queue.vanished = None);
        }
    }
    with_queue(custody, group, |queue| queue.vanished = None)
}

/// Up to `size` blobs, in runs that shift with the state hash.
fn sample(index: &Index, size: u64, now_ms: u64) -> Result<Vec<BlobId>, IndexError> {
    if index.blob_totals().is_some_and(|totals| totals.blobs <= size) {
        return ids(index, None, size as usize);
    }

    let runs = size.div_ceil(RUN);
    let mut sampler = Sampler::shifted(index.applied().hash);
    let mut sample = BTreeSet::new();
    for _ in 0..runs {
        sample.extend(sampler.next_run(size.div_ceil(runs) as usize, now_ms, |after, len| ids(index, after, len))?);
    }
    Ok(sample.into_iter().collect())
}

fn ids(index: &Index, after: Option<BlobId>, len: usize) -> Result<Vec<BlobId>, IndexError> {
    Ok(index.blobs(after, len)?.into_iter().map(|(blob, _)| blob).collect())
}

/// Those of `blobs` that repair does not know of.
fn unqueued(custody: &Custody, group: &RaftGroup, blobs: Vec<BlobId>) -> Result<Vec<BlobId>, IndexError> {
    let mut left = Vec::new();
    for blob in blobs {
        left.extend((!is_queued(custody, group, blob)?).then_some(blob));
    }
    Ok(left)
}

fn last_logged(group: &RaftGroup) -> u64 {
    group.log().state().last.map_or(0, |last| last.index)
}
