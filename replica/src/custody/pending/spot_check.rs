//! Notices at a start that the blob directory was emptied or copied incompletely, by looking up the names of a bounded
//! sample of blobs. If one has vanished, every group is compared with the disk, because the others' samples are too
//! small to clear them.
//!
//! After a crash the index may be older than the files, and so reference a blob that was deleted for good reason. The
//! verdict therefore waits until the group has applied its log again. Until then the group is not reported as whole.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_wire::id::{BlobId, GroupId};

use super::{PendingError, with_queue};
use crate::custody::Custody;
use crate::custody::wanted::Lack;
use crate::group::RaftGroup;
use crate::index::{Index, IndexError};

/// The sample consists of runs of this many adjacent blobs, which share their directory and their blocks of the index.
const RUN: u64 = 16;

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
    let sample = unqueued(custody, group, sample(group.index(), size)?)?;
    // An entry is visible in the index a moment before its blobs are queued, so the queue is asked again.
    let vanished = unqueued(custody, group, custody.blobs.absent(group.id(), &sample).await?)?;
    if !vanished.is_empty() {
        vanished.iter().for_each(|blob| custody.repair.want(group.id(), *blob));
        let logged = last_logged(group);
        with_queue(custody, group, |queue| queue.vanished = Some((vanished, logged)))?;
    }
    Ok(())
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
            custody.repair.rescan(group.id());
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

/// Runs of blobs that are spread evenly over the IDs, and thus over the directories. They shift with the state hash.
fn sample(index: &Index, size: u64) -> Result<Vec<BlobId>, IndexError> {
    let (reader, mut sample) = (index.reader(), BTreeSet::new());
    let is_all = index.blob_totals().is_some_and(|totals| totals.blobs <= size);
    let runs = if is_all { 1 } else { size.div_ceil(RUN) };
    let (stride, len) = (u64::MAX / runs, size.div_ceil(runs) as usize);
    let shift = index.applied().hash % stride;
    for run in 0..runs {
        let after = (!is_all).then_some(BlobId(u128::from(run * stride + shift) << 64));
        let mut blobs = reader.blobs(after, len)?;
        if blobs.len() < len && after.is_some() {
            blobs.extend(reader.blobs(None, len - blobs.len())?);
        }
        sample.extend(blobs.into_iter().map(|(blob, _)| blob));
    }
    Ok(sample.into_iter().collect())
}

/// Those of `blobs` that repair does not know of.
fn unqueued(custody: &Custody, group: &Arc<RaftGroup>, mut blobs: Vec<BlobId>) -> Result<Vec<BlobId>, PendingError> {
    with_queue(custody, group, |queue| blobs.retain(|blob| !queue.covers(*blob)))?;
    let (index, mut left) = (group.index(), Vec::new());
    for blob in blobs {
        left.extend((index.backlog_len() == 0 || index.backlog_row::<Lack>(blob)?.is_none()).then_some(blob));
    }
    Ok(left)
}

fn last_logged(group: &RaftGroup) -> u64 {
    group.log().state().last.map_or(0, |last| last.index)
}
