//! How much space deleted objects may take while they can be undeleted. Beyond that, the oldest are purged early.
//!
//! The shards of a node share one budget, because a deleted directory may be in a single shard. Each node enforces it for
//! its own disk, also in the shards that it does not lead. Only shards with more than an equal share are purged, so that
//! one busy key does not empty the others.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_cluster::worker::Activity;
use holdfast_wire::deleted::RetainedUsage;
use holdfast_wire::error::CallError;
use tokio::time::Instant;

use super::gc::PurgePace;
use crate::coordinator::push;
use crate::custody::Custody;
use crate::file::NodeSpace;
use crate::group::RaftGroup;
use crate::index::command::Command;
use crate::index::{PurgeCutoff, crowding};
use crate::member::Member;

const PURGE_TIMEOUT: Duration = Duration::from_secs(5);
/// They may take a disk's space divided by this.
const DISK_DIVISOR: u64 = 20;
/// The most that one object is taken to keep in the index: the default of `inline-max`.
const INLINE_BYTES: u64 = 64 << 10;

/// Purges the node's oldest deleted objects until the others fit into the budget, or until the time is up.
pub async fn enforce(custody: &Custody, until: Instant, pace: PurgePace, activity: &Activity) -> Result<(), String> {
    let mut groups = custody.member.groups();
    loop {
        groups.retain(|group| group.index().kept().objects > 0 && !group.index().is_expiry_paused());
        if groups.is_empty() || Instant::now() >= until {
            return Ok(());
        }
        let Some((crowded, PurgeCutoff { before_ms, is_enough })) = cutoff(custody, &groups, pace)? else {
            return Ok(());
        };

        let results = join_all(crowded.iter().map(|group| purge(&custody.member, group, before_ms, pace))).await;
        // A shard that fails is left out, so that it neither stops the others nor makes them purge in its place.
        for (group, result) in crowded.iter().zip(results) {
            if let Err(error) = result {
                activity.failed_in(group.id(), error);
                groups.retain(|other| other.id() != group.id());
            }
        }
        // What has been deleted meanwhile waits for the next round, or a busy node would purge object by object.
        if is_enough {
            return Ok(());
        }
        pace.throttle.pause().await;
    }
}

/// The shards to purge, and how far.
type PurgeStep = (Vec<Arc<RaftGroup>>, PurgeCutoff);

/// Returns `None` if all objects fit.
fn cutoff(custody: &Custody, groups: &[Arc<RaftGroup>], pace: PurgePace) -> Result<Option<PurgeStep>, String> {
    let space = custody.blobs.space().map_err(|error| error.to_string())?;
    let total = || {
        groups.iter().map(|group| group.index().kept()).fold(RetainedUsage::default(), |sum, kept| RetainedUsage {
            objects: sum.objects + kept.objects,
            bytes: sum.bytes + kept.bytes,
        })
    };
    let excess = || {
        let kept = total();
        kept.bytes.saturating_sub(of_node(space, kept))
    };
    if excess() == 0 {
        return Ok(None);
    }

    let share = of_node(space, total()) / groups.len() as u64;
    let crowded: Vec<_> = groups.iter().filter(|group| group.index().kept().bytes > share).cloned().collect();

    // Other nodes purge the same shards. The totals are read after the rows, so that no excess is purged twice.
    let readers: Vec<_> = crowded.iter().map(|group| group.index().settled_reader()).collect();
    let found = crowding(&readers, excess(), pace.step_objects).map_err(|error| error.to_string())?;
    Ok(found.map(|cutoff| (crowded, cutoff)))
}

/// Purges batch by batch, and waits until this node has applied each.
async fn purge(member: &Member, group: &RaftGroup, before_ms: u64, pace: PurgePace) -> Result<(), CallError> {
    loop {
        let batch =
            group.index().reader().forget_batch(before_ms, pace.batch_objects).map_err(CallError::unavailable)?;
        let Some(before_ms) = batch.filter(|_| !group.index().is_expiry_paused()) else { return Ok(()) };
        let deadline = Instant::now() + PURGE_TIMEOUT;
        push(member, group.id(), &Command::Forget { before_ms }, deadline).await?;
        group.wait_applied(group.read_index(deadline).await?, deadline).await?;
        pace.throttle.pause().await;
    }
}

/// The limit in bytes for a node that has `kept` these objects.
fn of_node(space: NodeSpace, kept: RetainedUsage) -> u64 {
    let part = |bytes: u64| bytes / DISK_DIVISOR;
    // The bytes of inline bodies are not counted apart, so this is an upper bound.
    let inline = kept.bytes.min(kept.objects.saturating_mul(INLINE_BYTES));
    // A part of the free space, unlike one of the size, shrinks with what the other nodes on an index disk take.
    let allowed = space.index.map(|disk| part(disk.free)).filter(|allowed| *allowed < inline);
    let by_index = allowed.map(|allowed| (u128::from(kept.bytes) * u128::from(allowed) / u128::from(inline)) as u64);
    part(space.blobs.total).min(by_index.unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::DiskSpace;

    #[test]
    fn small_objects_count_against_the_index_disk_and_large_ones_against_the_blob_disk() {
        let disk = |gib: u64| DiskSpace { total: gib << 30, free: gib << 30 };
        let limit = |index, objects, gib: u64| {
            of_node(NodeSpace { blobs: disk(16_000), index }, RetainedUsage { objects, bytes: gib << 30 }) >> 30
        };
        assert_eq!(limit(None, 10_000_000, 100), 800);
        assert_eq!(limit(Some(disk(400)), 1000, 100), 800);
        assert_eq!(limit(Some(disk(400)), 10_000_000, 100), 20);
    }
}
