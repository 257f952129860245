//! The query that comes before coding: a leader asks every voter to read its copies of some blobs to their ends.
//! Once a blob is coded, one bad copy would leave a majority that cannot rebuild it.

use std::time::Duration;

use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, NodeId};
use tokio::time::{Instant, sleep};

use crate::blob::StoredBlob;
use crate::custody::Custody;
use crate::custody::pending::spot_check;
use crate::custody::share::{self, ShareState};
use crate::erasure::Erasure;
use crate::group::RaftGroup;
use crate::index::IndexError;
use crate::protocol::{CONFIRM_COPIES, CopyConfirmation, CopyQuery};

/// How long a voter waits for its log and for the previous batch before it responds that it is busy.
const BUSY_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The timeout of a query is this, plus the time to read its blobs.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The least speed of one query, in bytes per second.
const READ_RATE_MIN: u64 = 4 << 20;
/// The speed of a hard disk that alternates between files, in bytes per second. All shards of a node share it.
const DISK_RATE: u64 = 32 << 20;
/// The time that such a disk takes to open a blob.
const OPEN_TIME: Duration = Duration::from_millis(30);
/// A query that has taken this long reads at full speed, so that rests cannot use up its timeout.
const PACED_TIME: Duration = Duration::from_secs(20);

/// Asks one voter, which may be this node. The blobs have `bytes` together.
pub async fn ask(
    erasure: &Erasure,
    voter: NodeId,
    query: &CopyQuery,
    bytes: u64,
) -> Result<CopyConfirmation, CallError> {
    let member = &erasure.custody.member;
    let timeout = query_timeout(query.blobs.len(), bytes, member.peer(voter).map_or(1, |peer| peer.groups.len()));
    member.call(voter, CONFIRM_COPIES, query, timeout).await
}

/// All `shards` of the voter may have such a query at the same time. If they timed out together, none would ever end.
fn query_timeout(blobs: usize, bytes: u64, shards: usize) -> Duration {
    let alone = OPEN_TIME * blobs as u32 + Duration::from_millis(bytes / (DISK_RATE / 1000));
    TIMEOUT + (alone * shards as u32).max(Duration::from_secs(bytes / READ_RATE_MIN))
}

/// Handles [`CONFIRM_COPIES`].
pub async fn respond(erasure: &Erasure, query: &CopyQuery) -> Result<CopyConfirmation, CallError> {
    let custody = &*erasure.custody;
    let (group, deadline) = (custody.member.group(query.group)?, Instant::now() + BUSY_TIMEOUT);
    if group.applied() < query.applied {
        group.catch_up(query.applied, deadline).await?;
    }
    while custody.unreduced.has_untried(group.id()) || custody.unreduced.is_full(group.id()) {
        if Instant::now() >= deadline {
            return Ok(CopyConfirmation::Busy);
        }
        sleep(POLL_INTERVAL).await;
    }
    custody.blobs.sync_earlier_names().await?;
    let asked = Instant::now();
    let mut intact = Vec::new();
    for &blob in &query.blobs {
        let check = erasure.coding_class().scope_until(asked + PACED_TIME, has_intact_copy(custody, &group, blob));
        if check.await.map_err(CallError::unavailable)? {
            intact.push(blob);
        }
    }
    erasure.confirmations.record(group.id(), &intact, asked);
    Ok(CopyConfirmation::Intact(intact))
}

async fn has_intact_copy(custody: &Custody, group: &RaftGroup, blob: BlobId) -> Result<bool, IndexError> {
    // For a blob that is not coded, only a copy is held.
    match share::look_up(custody, group, blob).await? {
        Some((row, ShareState::Held)) if !row.k.is_coded() => {}
        Some((_, ShareState::Absent)) => {
            spot_check::suspect(custody, group, blob)?;
            return Ok(false);
        }
        Some(_) | None => return Ok(false),
    }
    // The blob store reports a bad copy to repair.
    let intact = match custody.blobs.open_stored(group.id(), blob).await {
        Ok(Some(StoredBlob::Copy(copy))) => copy.verify_for_coding().await.is_ok(),
        Ok(Some(StoredBlob::Fragment(fragment))) => fragment.verify().await.is_ok(),
        Ok(None) | Err(_) => false,
    };
    Ok(intact && !custody.blobs.is_damaged(group.id(), blob))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hard_disk_answers_the_queries_of_all_its_shards_in_time() {
        // 100 MB/s, and two seeks of 10 ms for each blob.
        for (blobs, bytes, shards) in [(1, 5 << 30, 1), (32, 256 << 20, 160), (1000, 70 << 20, 160)] {
            let needed = (0.02 * blobs as f64 + bytes as f64 / 100e6) * shards as f64;
            assert!(query_timeout(blobs, bytes, shards).as_secs_f64() > needed, "{blobs} blobs in {shards} shards");
        }
        assert!(query_timeout(1, 1 << 20, 4) < TIMEOUT + Duration::from_secs(1));
    }
}
