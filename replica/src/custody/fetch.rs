//! Fetches one blob from any node that has it.

use std::sync::atomic::Ordering;

use holdfast_wire::error::CallError;
use holdfast_wire::id::NodeId;
use holdfast_wire::transport::PeerTarget;

use super::Custody;
use crate::blob::peer::{self as blob_peer, FetchError};
use crate::blob::{BlobError, BlobForm};
use crate::protocol::BlobQuery;

/// Fetches a blob that no entry references yet. Returns whether this node has it now.
pub async fn pull(custody: &Custody, ask: BlobQuery) -> bool {
    fetch_from_any(custody, ask, &sources(custody, ask)).await.is_ok()
}

/// Copies a blob from the first of `sources` that supplies it.
pub async fn fetch_from_any(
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
                if let Ok(member) = custody.member.group(group) {
                    member.count_fetched(bytes);
                }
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
///
/// The blob's ID selects the first member, so that all of them share the reads of a rebuild. A slow one is the last.
pub fn sources(custody: &Custody, BlobQuery { group, blob }: BlobQuery) -> Vec<PeerTarget> {
    let (members, layout) = (custody.member.peers_in(group), custody.member.layout());
    let removed = |node: NodeId| layout.nodes.iter().all(|listed| listed.id != node);
    let mut nodes = custody.member.peers().known();
    nodes.retain(|node| *node != custody.member.id() && (removed(*node) || custody.member.peer(*node).is_some()));
    nodes.sort_by_cached_key(|node| (!members.contains(node), removed(*node)));
    let live_members = nodes.partition_point(|node| members.contains(node));
    nodes[..live_members].rotate_left(blob.0.checked_rem(live_members as u128).unwrap_or(0) as usize);
    let view = custody.member.view();
    nodes[..live_members].sort_by_key(|node| view.node(*node).is_some_and(|node| node.is_slow_source()));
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

/// Handles `INTACT`. A fragment counts too: a node that asks this way lags, and must not take the blob for lost.
pub async fn has_intact_copy(custody: &Custody, ask: BlobQuery) -> Result<bool, CallError> {
    holdfast_wire::needed_for_protocol!(5);
    Ok(intact_form(custody, ask).await?.is_some())
}

/// Handles [`INTACT_FORM`](crate::protocol::INTACT_FORM).
pub async fn intact_form(
    custody: &Custody,
    BlobQuery { group, blob }: BlobQuery,
) -> Result<Option<BlobForm>, CallError> {
    holdfast_wire::needed_for_protocol!(5);
    if custody.blobs.is_damaged(group, blob) {
        return Ok(None);
    }
    match custody.blobs.verify_stored(group, blob).await {
        Ok(held) => Ok(held.map(|held| held.form)),
        Err(error) if error.is_bad_copy() => Ok(None),
        Err(error) => Err(error.into()),
    }
}
