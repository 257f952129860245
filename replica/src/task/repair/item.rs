//! Repairs one blob of the queue: fetches or rebuilds a copy, or refills a fragment.

use holdfast_wire::id::BlobId;
use holdfast_wire::transport::PeerTarget;
use tokio::time::Instant;

use super::rebuild;
use crate::blob::peer::FetchError;
use crate::blob::{BlobError, WorkClass};
use crate::custody::fetch::{fetch_from_any, sources};
use crate::custody::share::{self, ShareState};
use crate::custody::wanted::{RepairItem, RepairOutcome};
use crate::custody::{Custody, survey};
use crate::erasure::refill::{RefillError, refill};
use crate::group::RaftGroup;
use crate::protocol::BlobQuery;

/// Ensures that this node has its intact share of a blob, unless nothing references it any more. The `class`
/// applies only if something is fetched.
pub async fn get(custody: &Custody, want: RepairItem, class: WorkClass) -> RepairOutcome {
    let RepairItem { group, blob, corrupt, until, .. } = want;
    let found = match custody.member.group(group) {
        Ok(member) => share::look_up(custody, &member, blob).await.map(|found| found.map(|found| (member, found))),
        Err(_) => Ok(None),
    };
    let (group, (row, state)) = match found {
        // Deleting is left to garbage collection: a younger shard may own the file, and a read error may be transient.
        Ok(None) => {
            custody.blobs.clear_damage_mark(group, blob);
            return RepairOutcome::Settled;
        }
        Ok(Some(found)) => found,
        Err(_) => return RepairOutcome::Failed,
    };
    if !corrupt && state == ShareState::Held {
        return RepairOutcome::Settled;
    }
    if Instant::now() < until || share::called_for(row.k, custody.seat_in(&group)).is_none() {
        return RepairOutcome::Expected;
    }
    // A deletion that is under way would take the file that a transfer finds or writes.
    if custody.blobs.is_condemned(group.id(), blob) {
        return RepairOutcome::Expected;
    }
    let corrupt = corrupt || state == ShareState::Damaged;
    let coded = row.k.is_coded() || state == ShareState::OtherFragment;
    class.scope(transfer(custody, &group, blob, corrupt, coded)).await
}

/// `coded` tells that a fragment is called for, or is in the way of a copy.
async fn transfer(custody: &Custody, group: &RaftGroup, blob: BlobId, corrupt: bool, coded: bool) -> RepairOutcome {
    let ask = BlobQuery { group: group.id(), blob };
    let sources = sources(custody, ask);
    let has_seats = || !group.index().coding().seats.is_empty();
    if !coded {
        match fetch_copy(custody, ask, corrupt, &sources).await {
            Ok(true) if !has_seats() => return RepairOutcome::Settled,
            Ok(_) => return check(custody, group, blob).await,
            Err(RefillError::Store(_)) => return RepairOutcome::Failed,
            // The other members may still have fragments, or have them already.
            Err(_) if has_seats() => {}
            Err(error) => {
                if corrupt {
                    tracing::warn!(group = %ask.group, %blob, %error, "failed to replace a corrupt blob; will retry");
                }
                return Box::pin(survey::judge(custody, group, blob)).await;
            }
        }
    }
    let Err(error) = Box::pin(refill(custody, group, blob, &sources)).await else {
        return check(custody, group, blob).await;
    };
    tracing::debug!(group = %ask.group, %blob, %error, "failed to rebuild this node's share of a blob; will retry");
    match error {
        RefillError::Claimed | RefillError::NoSeat => RepairOutcome::Expected,
        RefillError::Unavailable(_) => Box::pin(survey::judge(custody, group, blob)).await,
        _ => RepairOutcome::Failed,
    }
}

/// Copies a blob from nodes that have copies. That needs no read index, because a copy always serves. Returns `false`
/// if the file that was there has turned out to be intact.
async fn fetch_copy(
    custody: &Custody,
    ask: BlobQuery,
    corrupt: bool,
    sources: &[PeerTarget],
) -> Result<bool, RefillError> {
    let BlobQuery { group, blob } = ask;
    if !corrupt {
        match fetch_from_any(custody, ask, sources).await {
            Ok(()) => return Ok(true),
            Err(FetchError::Store(error)) => return Err(RefillError::Store(error)),
            // The intact blocks of damaged copies may still add up to the whole blob.
            Err(_) => {}
        }
    }
    let repaired = rebuild::repair(&custody.blobs, custody.member.client(), sources, group, blob).await;
    let replaced = repaired.map_err(|error| match error {
        FetchError::Store(error @ BlobError::Io { .. }) => RefillError::Store(error),
        error => RefillError::Unavailable(error),
    })?;
    tracing::info!(%group, %blob, replaced, "finished repairing a corrupt blob");
    Ok(replaced)
}

/// Looks at a file again after a repair, since the blob's code may have changed meanwhile.
async fn check(custody: &Custody, group: &RaftGroup, blob: BlobId) -> RepairOutcome {
    match share::look_up(custody, group, blob).await {
        Ok(None | Some((_, ShareState::Held))) => RepairOutcome::Settled,
        Ok(Some(_)) | Err(_) => RepairOutcome::Failed,
    }
}
