//! Stores the queues of all groups.
//!
//! ```text
//! plan: what has settled ──▶ secure: its files cannot be taken back ──▶ write: it is no longer pending
//! ```

use std::sync::Arc;

use holdfast_wire::id::GroupId;
use tokio::task::yield_now;

use super::{PAGE, PendingError, with_queue};
use crate::blob::BlobError;
use crate::custody::Custody;
use crate::custody::wanted::{GroupQueue, Lack, SavePlan};
use crate::group::RaftGroup;
use crate::index::{Index, IndexError, Settlement};

/// Saves every queue that has changed. Returns the failures, which only postpone the save.
pub async fn save(custody: &Custody) -> Vec<(GroupId, PendingError)> {
    let _alone = custody.saving.lock().await;
    let plans: Vec<_> = custody.member.groups().into_iter().filter_map(|group| plan(custody, group)).collect();
    let Some((first, _)) = plans.first() else { return Vec::new() };
    let mut failures = Vec::new();
    // New rows are written even if nothing may be removed, because only they let blobs leave memory.
    let is_secure = secure(custody).await.unwrap_or_else(|error| {
        failures.push((first.id(), error.into()));
        false
    });
    for (group, plan) in plans {
        failures.extend(write(custody, &group, plan, is_secure).err().map(|error| (group.id(), error)));
    }
    failures
}

/// `None` if there is nothing to write.
fn plan(custody: &Custody, group: Arc<RaftGroup>) -> Option<(Arc<RaftGroup>, SavePlan)> {
    // An entry's blobs are queued before it counts as applied, so this is read first. And a copy is queued for encoding
    // before it leaves the repair queue, so the copies are read under that queue's lock.
    let applied = group.applied();
    let plan = |queue: &mut GroupQueue| {
        (!queue.is_loading()).then(|| queue.plan_save(applied, &custody.unreduced.blobs(group.id())))
    };
    let plan = with_queue(custody, &group, plan).ok()??;
    (!plan.rows.is_empty() || group.index().is_changed_by(&plan.settlement)).then_some((group, plan))
}

/// Whether the files that have been seen so far can no longer vanish unnoticed: a power failure cannot take their names,
/// and a start refuses a separate blob disk that was rolled back to before them.
async fn secure(custody: &Custody) -> Result<bool, BlobError> {
    if !custody.blobs.are_earlier_names_durable() {
        return Ok(false);
    }
    custody.blobs.checkpoint().await.map(|()| true)
}

fn write(custody: &Custody, group: &Arc<RaftGroup>, mut plan: SavePlan, is_secure: bool) -> Result<(), PendingError> {
    // Repair settles every blob of a group that does not run, so the plan counts only if the group still does.
    if with_queue(custody, group, |queue| queue.has_parked())? {
        // A parked blob may have been queued again. Its row stays as it is, and the two become one.
        for (blob, row) in std::mem::take(&mut plan.rows) {
            match group.index().backlog_row::<Lack>(blob)? {
                Some(stored) if with_queue(custody, group, |queue| queue.unpark(blob, stored.clone()))? => {}
                Some(_) | None => plan.rows.push((blob, row)),
            }
        }
    }
    if is_secure || !plan.rows.is_empty() {
        group.index().save_pending(&plan.rows, is_secure.then_some(&plan.settlement))?;
    }
    with_queue(custody, group, |queue| queue.saved(plan, is_secure))
}

/// Removes the pending rows of a group that this node has left, whose index is empty.
pub async fn discard(index: &Index) -> Result<(), IndexError> {
    let mut after = None;
    loop {
        let removed: Vec<_> = index.backlog::<Lack>(after, PAGE)?.into_iter().map(|(blob, _)| blob).collect();
        after = removed.last().copied();
        let settlement = Settlement { through: u64::MAX, removed, comparison: Some(Default::default()) };
        if !index.is_changed_by(&settlement) {
            return Ok(());
        }
        index.save_pending::<Lack>(&[], Some(&settlement))?;
        yield_now().await;
    }
}
