//! Fetches one blob from any node that has it.

use std::sync::atomic::Ordering;

use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use holdfast_wire::transport::PeerTarget;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::refill::{RefillError, refill};
use super::share::{self, ShareState};
use super::wanted::{RepairItem, RepairOutcome};
use super::{Custody, survey};
use crate::blob::peer::{self as blob_peer, FetchError};
use crate::blob::{BlobError, BlobForm, rebuild};
use crate::group::RaftGroup;
use crate::worker::Throttle;

/// The path on which older releases check for an intact copy. It takes a [`BlobQuery`] and returns a `bool`.
pub const INTACT_PATH: &str = "/blob/sound";
/// As [`INTACT_PATH`] for shards that use erasure coding. It returns the form of an intact file, as `Option<BlobForm>`.
pub const INTACT_FORM_PATH: &str = "/blob/intact-form";

/// Identifies a blob in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BlobQuery {
    pub group: GroupId,
    pub blob: BlobId,
}

/// Ensures that this node has its intact share of a blob, unless nothing references it any more. Only one fetch with a
/// `throttle` runs at a time.
pub async fn get(custody: &Custody, want: RepairItem, throttle: Option<Throttle>) -> RepairOutcome {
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
    let coded = row.k.is_coded() || state == ShareState::OtherFragment;
    let Some(throttle) = throttle else { return transfer(custody, &group, blob, corrupt, coded).await };
    let _alone = custody.repair.throttled.lock().await;
    let began = Instant::now();
    let outcome = transfer(custody, &group, blob, corrupt, coded).await;
    throttle.pause_after(began, 0).await;
    outcome
}

/// `coded` tells that a fragment is called for, or is in the way of a copy.
async fn transfer(custody: &Custody, group: &RaftGroup, blob: BlobId, corrupt: bool, coded: bool) -> RepairOutcome {
    let (ask, sources) = (BlobQuery { group: group.id(), blob }, sources(custody, group.id()));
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
                return Box::pin(survey::judge(custody, group, blob, false)).await;
            }
        }
    }
    let Err(error) = Box::pin(refill(custody, group, blob, &sources)).await else {
        return check(custody, group, blob).await;
    };
    tracing::debug!(group = %ask.group, %blob, %error, "failed to rebuild this node's share of a blob; will retry");
    match error {
        RefillError::Claimed | RefillError::NoSeat => RepairOutcome::Expected,
        RefillError::Unavailable(_) => Box::pin(survey::judge(custody, group, blob, true)).await,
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
    let replaced = repaired.map_err(RefillError::Unavailable)?;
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

/// Fetches a blob that no entry references yet. Returns whether this node has it now.
pub async fn pull(custody: &Custody, ask: BlobQuery) -> bool {
    fetch_from_any(custody, ask, &sources(custody, ask.group)).await.is_ok()
}

async fn fetch_from_any(
    custody: &Custody,
    BlobQuery { group, blob }: BlobQuery,
    sources: &[PeerTarget],
) -> Result<(), FetchError> {
    let mut last = FetchError::Holder(CallError::NotHeld);
    for source in sources {
        match blob_peer::fetch(&custody.blobs, custody.member.client(), source, group, blob).await {
            Ok(bytes) => {
                tracing::debug!(%group, %blob, from = source.address, bytes, "fetched a blob");
                custody.repair.fetched.fetch_add(1, Ordering::Relaxed);
                return Ok(());
            }
            Err(error) => {
                tracing::debug!(%group, %blob, from = source.address, %error, "failed to fetch a blob");
                if matches!(error, FetchError::Store(BlobError::NoSpace | BlobError::Exists { .. })) {
                    return Err(error);
                }
                last = error;
            }
        }
    }
    Err(last)
}

/// The nodes that may have a blob, the most likely first: the group's live members, all other live nodes (one may have
/// only the shard's parent), and nodes that were removed from the cluster and therefore send no heartbeats. A restart
/// forgets the removed nodes, so configured `peers` that are not members are included too.
pub(super) fn sources(custody: &Custody, group: GroupId) -> Vec<PeerTarget> {
    let (members, layout) = (custody.member.peers_in(group), custody.member.layout());
    let removed = |node: NodeId| layout.nodes.iter().all(|listed| listed.id != node);
    let mut nodes = custody.member.peers().known();
    nodes.retain(|node| *node != custody.member.id() && (removed(*node) || custody.member.peer(*node).is_some()));
    nodes.sort_by_key(|node| (!members.contains(node), removed(*node)));
    let mut sources: Vec<PeerTarget> =
        nodes.into_iter().filter_map(|node| custody.member.peers().target(node)).collect();
    for (name, address) in custody.member.configured_peers() {
        let member = *name == custody.member.info().name || layout.nodes.iter().any(|node| node.name == *name);
        if !member && sources.iter().all(|source| source.address != *address) {
            sources.push(PeerTarget { address: address.clone(), cluster: Some(custody.member.cluster()), node: None });
        }
    }
    sources
}

/// Handles [`INTACT_PATH`]. A fragment counts too: a node that asks this way lags, and must not take the blob for lost.
pub async fn has_intact_copy(custody: &Custody, ask: BlobQuery) -> Result<bool, CallError> {
    Ok(intact_form(custody, ask).await?.is_some())
}

/// Handles [`INTACT_FORM_PATH`].
pub async fn intact_form(
    custody: &Custody,
    BlobQuery { group, blob }: BlobQuery,
) -> Result<Option<BlobForm>, CallError> {
    if custody.blobs.is_damaged(group, blob) {
        return Ok(None);
    }
    match custody.blobs.verify_stored(group, blob).await {
        Ok(held) => Ok(held.map(|held| held.form)),
        Err(error) if error.is_bad_copy() => Ok(None),
        Err(error) => Err(error.into()),
    }
}
