//! Fetches one blob from any node that has it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use holdfast_wire::transport::PeerTarget;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::Custody;
use super::wanted::{RepairItem, RepairOutcome};
use crate::blob::peer::{self as blob_peer, FetchError};
use crate::blob::{BlobError, rebuild};
use crate::worker::Throttle;

/// The path for checking whether a node has an intact copy. It takes a [`BlobQuery`] and returns a `bool`.
pub const INTACT_PATH: &str = "/blob/sound";

/// The node may have to read the whole blob.
const INTACT_TIMEOUT: Duration = Duration::from_secs(30);

/// Identifies a blob in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BlobQuery {
    pub group: GroupId,
    pub blob: BlobId,
}

/// Ensures that this node has an intact copy of a blob, unless nothing references it any more. Only one fetch with a
/// `throttle` runs at a time.
pub async fn get(custody: &Custody, want: RepairItem, throttle: Option<Throttle>) -> RepairOutcome {
    let RepairItem { group, blob, corrupt, until } = want;
    match custody.member.group(group).map_or(Ok(0), |member| member.index().references(blob)) {
        // Deleting is left to garbage collection: a younger shard may own the file, and a read error may be transient.
        Ok(0) => {
            custody.blobs.clear_damage_mark(group, blob);
            return RepairOutcome::Settled;
        }
        Ok(_) => {}
        Err(_) => return RepairOutcome::Failed,
    }
    if !corrupt && matches!(custody.blobs.durable_len(group, blob).await, Ok(Some(_))) {
        return RepairOutcome::Settled;
    }
    if Instant::now() < until {
        return RepairOutcome::Expected;
    }
    let Some(throttle) = throttle else { return transfer(custody, BlobQuery { group, blob }, corrupt).await };
    let _alone = custody.repair.throttled.lock().await;
    let began = Instant::now();
    let outcome = transfer(custody, BlobQuery { group, blob }, corrupt).await;
    throttle.pause_after(began, 0).await;
    outcome
}

async fn transfer(custody: &Custody, ask: BlobQuery, corrupt: bool) -> RepairOutcome {
    let BlobQuery { group, blob } = ask;
    let sources = sources(custody, group);
    if !corrupt {
        match fetch_from_any(custody, ask, &sources).await {
            Ok(()) => return RepairOutcome::Settled,
            Err(FetchError::Store(_)) => return RepairOutcome::Failed,
            // The intact blocks of damaged copies may still add up to the whole blob.
            Err(FetchError::Holder(_) | FetchError::NoGoodBlock(_)) => {}
        }
    }
    match rebuild::repair(&custody.blobs, custody.member.client(), &sources, group, blob).await {
        Ok(replaced) => {
            tracing::info!(%group, %blob, replaced, "finished repairing a corrupt blob");
            RepairOutcome::Settled
        }
        Err(error) => {
            if corrupt {
                tracing::warn!(%group, %blob, %error, "failed to replace a corrupt blob; will retry");
            }
            if is_lost(custody, ask).await { RepairOutcome::Lost } else { RepairOutcome::Failed }
        }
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
fn sources(custody: &Custody, group: GroupId) -> Vec<PeerTarget> {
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

/// Whether every node of the cluster reports that it has no intact copy, and no removed voter reports that it has one.
async fn is_lost(custody: &Custody, ask: BlobQuery) -> bool {
    let listed: Vec<NodeId> = custody.member.layout().nodes.iter().map(|node| node.id).collect();
    if listed.is_empty()
        || listed.iter().any(|node| *node != custody.member.id() && custody.member.peer(*node).is_none())
    {
        return false;
    }
    let voters = custody.member.group(ask.group).map(|group| group.status().voters).unwrap_or_default();
    let removed = voters.iter().filter(|voter| !listed.contains(voter));
    for node in listed.iter().chain(removed).filter(|node| **node != custody.member.id()) {
        match custody.member.ask_peer(*node, INTACT_PATH, &ask, INTACT_TIMEOUT).await {
            Ok(false) => {}
            Err(_) if !listed.contains(node) => {}
            Ok(true) | Err(_) => return false,
        }
    }
    true
}

/// Handles [`INTACT_PATH`].
pub async fn has_intact_copy(custody: &Custody, BlobQuery { group, blob }: BlobQuery) -> Result<bool, CallError> {
    if custody.blobs.is_damaged(group, blob) {
        return Ok(false);
    }
    match custody.blobs.verify(group, blob).await {
        Ok(len) => Ok(len.is_some()),
        Err(error) if error.is_bad_copy() => Ok(false),
        Err(error) => Err(error.into()),
    }
}
