//! Gets one blob from whichever node has it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use holdfast_wire::error::CallError;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::transport::PeerTarget;
use tokio::time::{Instant, sleep};

use super::wanted::{RepairItem, RepairOutcome};
use crate::blob::BlobError;
use crate::blob::peer::{self as blob_peer, FetchError};
use crate::custody::holders::BlobQuery;
use crate::node::Host;

/// The path of a [`BlobQuery`] whether a node has a sound copy; answered with `bool`.
pub const INTACT_PATH: &str = "/blob/sound";

/// The node may have to read the whole blob.
const INTACT_TIMEOUT: Duration = Duration::from_secs(30);

/// Makes one blob be here and sound, or finds that nothing names it any more. With `gently`, only one such blob is fetched at
/// a time, and half of the time none.
pub(super) async fn get(host: &Host, want: RepairItem, gently: bool) -> RepairOutcome {
    let RepairItem { group, blob, corrupt, until } = want;
    match host.group(group).map_or(Ok(0), |member| member.index().references(blob)) {
        // Deleting is left to the collector: a younger shard may own the file, and a read error may pass.
        Ok(0) => {
            host.blobs().acquit(group, blob);
            return RepairOutcome::Settled;
        }
        Ok(_) => {}
        Err(_) => return RepairOutcome::Failed,
    }
    if !corrupt && matches!(host.blobs().durable_len(group, blob).await, Ok(Some(_))) {
        return RepairOutcome::Settled;
    }
    if Instant::now() < until {
        return RepairOutcome::Expected;
    }
    if !gently {
        return transfer(host, BlobQuery { group, blob }, corrupt).await;
    }
    let _alone = host.repair().spare.lock().await;
    let began = Instant::now();
    let outcome = transfer(host, BlobQuery { group, blob }, corrupt).await;
    sleep(began.elapsed()).await;
    outcome
}

async fn transfer(host: &Host, ask: BlobQuery, corrupt: bool) -> RepairOutcome {
    let BlobQuery { group, blob } = ask;
    let sources = sources(host, group);
    if !corrupt {
        match fetch_from_any(host, ask, &sources).await {
            Ok(()) => return RepairOutcome::Settled,
            Err(FetchError::Store(_)) => return RepairOutcome::Failed,
            // Damaged copies may still add up to a sound one.
            Err(FetchError::Holder(_) | FetchError::NoGoodBlock(_)) => {}
        }
    }
    match blob_peer::repair(host.blobs(), host.client(), &sources, group, blob).await {
        Ok(replaced) => {
            tracing::info!(%group, %blob, replaced, "finished repairing a corrupt blob");
            RepairOutcome::Settled
        }
        Err(error) => {
            if corrupt {
                tracing::warn!(%group, %blob, %error, "a corrupt blob could not be replaced yet");
            }
            if is_lost(host, ask).await { RepairOutcome::Lost } else { RepairOutcome::Failed }
        }
    }
}

/// Fetches a blob that no entry names yet. Returns whether it is here now.
pub async fn pull(host: &Host, ask: BlobQuery) -> bool {
    fetch_from_any(host, ask, &sources(host, ask.group)).await.is_ok()
}

async fn fetch_from_any(
    host: &Host,
    BlobQuery { group, blob }: BlobQuery,
    sources: &[PeerTarget],
) -> Result<(), FetchError> {
    let mut last = FetchError::Holder(CallError::NotHeld);
    for source in sources {
        match blob_peer::fetch(host.blobs(), host.client(), source, group, blob).await {
            Ok(bytes) => {
                tracing::debug!(%group, %blob, from = source.address, bytes, "fetched a blob");
                host.repair().fetched.fetch_add(1, Ordering::Relaxed);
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

/// Where a blob may be, the likeliest first: the group's living members, all other living nodes (one may have only the
/// shard's parent), and nodes that were removed from the cluster and are therefore not heard any more.
/// A restart forgets the removed ones, so configured `peers` that are no members are asked too.
fn sources(host: &Host, group: GroupId) -> Vec<PeerTarget> {
    let (members, layout) = (host.peers_in(group), host.layout().borrow().clone());
    let removed = |node: NodeId| layout.nodes.iter().all(|listed| listed.id != node);
    let mut nodes = host.peers().known();
    nodes.retain(|node| *node != host.id() && (removed(*node) || host.peer(*node).is_some()));
    nodes.sort_by_key(|node| (!members.contains(node), removed(*node)));
    let mut sources: Vec<PeerTarget> = nodes.into_iter().filter_map(|node| host.peers().target(node)).collect();
    for (name, address) in &host.config().peers {
        let member = *name == host.config().name || layout.nodes.iter().any(|node| node.name == *name);
        if !member && sources.iter().all(|source| source.address != *address) {
            sources.push(PeerTarget { address: address.clone(), cluster: Some(host.identity().cluster), node: None });
        }
    }
    sources
}

/// Whether every node of the cluster answers that it has no sound copy, and no removed voter says that it has one.
async fn is_lost(host: &Host, ask: BlobQuery) -> bool {
    let listed: Vec<NodeId> = host.layout().borrow().nodes.iter().map(|node| node.id).collect();
    if listed.is_empty() || listed.iter().any(|node| *node != host.id() && host.peer(*node).is_none()) {
        return false;
    }
    let voters = host.group(ask.group).map(|group| group.status().voters).unwrap_or_default();
    let removed = voters.iter().filter(|voter| !listed.contains(voter));
    for node in listed.iter().chain(removed).filter(|node| **node != host.id()) {
        match host.ask_peer(*node, INTACT_PATH, &ask, INTACT_TIMEOUT).await {
            Ok(false) => {}
            Err(_) if !listed.contains(node) => {}
            Ok(true) | Err(_) => return false,
        }
    }
    true
}

/// Answers [`INTACT_PATH`].
pub async fn has_sound_copy(host: &Host, BlobQuery { group, blob }: BlobQuery) -> Result<bool, CallError> {
    if host.blobs().is_damaged(group, blob) {
        return Ok(false);
    }
    match host.blobs().verify(group, blob).await {
        Ok(len) => Ok(len.is_some()),
        Err(error) if error.is_bad_copy() => Ok(false),
        Err(error) => Err(error.into()),
    }
}
