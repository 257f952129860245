//! Receives large bodies, which must be on the disks of a majority before a log entry references them.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use holdfast_wire::erasure::restore_allowance;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::request::Response;
use holdfast_wire::service::Body;
use holdfast_wire::transport::{PeerTarget, encode};
use tokio::time::Instant;

use super::{Handler, admission};
use crate::blob::fanout::{self, FollowerRole, UploadForm};
use crate::custody::fetch::BlobQuery;
use crate::custody::{holders, proof};
use crate::erasure::direct::{self, DirectPlan};
use crate::erasure::restore;
use crate::group::{Holders, RaftGroup, quorum};
use crate::task::members::keeps_up;
use crate::task::slow_disk::STALLED_US;

/// The path that takes a [`BlobQuery`] and deletes that blob unless an entry references it.
pub const RECLAIM: &str = "/blob/reclaim";

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the voters may take to replace their fragments by copies, besides the allowance for the blob's length.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(10);

/// Receives a body and replicates it. Responds once every voter has its fragment on disk, or a majority has copies.
/// `body.len` is the length that the gateway announced.
pub async fn upload(handler: &Handler, id: GroupId, blob: BlobId, body: Body) -> Result<Response, CallError> {
    let group = handler.member.group(id)?;
    // A stalled disk cannot store the vote for a successor, so only heartbeats show that this node no longer leads.
    if handler.reporter.watchdog.stall().is_some()
        && let Some(leader) = handler.member.leading_peer(id)
    {
        return Err(CallError::NotLeader { leader: Some(leader.node.id) });
    }

    let (membership, sets) = (group.membership().id, group.voter_sets());
    if !group.leads() {
        let leader = group.leader().filter(|leader| *leader != handler.member.id());
        let heard = leader.is_some_and(|leader| handler.member.peer(leader).is_some());
        if !(heard && sets.iter().any(|voters| voters.contains(&handler.member.id().0)) && has_healthy_disk(handler)) {
            return Err(CallError::NotLeader { leader });
        }
    }
    let (followers, majority) = (followers(handler, &group, &sets), quorum::enough(&sets));
    let (form, plan) = match fragments(handler, &group, &followers, body.len) {
        Some((form, plan)) => (form, Some(plan)),
        None => (UploadForm::Copies { len: body.len }, None),
    };
    let (store, client, own) = (&handler.custody.blobs, handler.member.client(), handler.member.id());
    let (mut nodes, len) =
        fanout::receive(store, client, followers.clone(), own, id, blob, form, body.stream, majority).await?;
    let query = BlobQuery { group: id, blob };
    let is_complete = nodes.len() > followers.len() || PlantedBug::PutOnMajority.is_planted();
    if plan.is_some() && !is_complete && !PlantedBug::FallbackSkipped.is_planted() {
        direct::fell_back(&handler.erasure, id);
        let deadline = Instant::now() + RESTORE_TIMEOUT + restore_allowance(len);
        nodes = match restore::copies(&handler.erasure, query, len, &nodes, deadline).await {
            Ok(restored) if quorum::is_quorum(&sets, &restored) => restored,
            failed => {
                fanout::discard(store, client, &followers, id, blob).await;
                let reason = "too few replicas restored a copy of the blob".to_owned();
                return Err(failed.err().unwrap_or(CallError::Unavailable { reason }));
            }
        };
    }
    if group.leads() {
        let holders = Holders { nodes: nodes.clone(), membership, counted: Instant::now() };
        match plan.filter(|_| is_complete) {
            Some(plan) => admission::uploaded_fragments(handler, query, holders, len, plan.k, plan.seats),
            None => admission::uploaded(handler, query, holders, len),
        }
    }
    Ok(Response::Uploaded { holders: nodes })
}

/// The form and plan of an upload of fragments, if the shard allows one and its seats are those of this node and
/// `followers`.
fn fragments(
    handler: &Handler,
    group: &RaftGroup,
    followers: &[(NodeId, PeerTarget, FollowerRole)],
    len: Option<u64>,
) -> Option<(UploadForm, DirectPlan)> {
    let len = len?;
    let plan = direct::plan(&handler.erasure, group, len)?;
    let nodes = std::iter::once(handler.member.id()).chain(followers.iter().map(|(node, ..)| *node));
    let seats: Vec<_> = nodes.map(|node| plan.seats.get(&node).copied()).collect::<Option<_>>()?;
    (seats.len() == plan.seats.len()).then_some((UploadForm::Fragments { len, k: plan.k, seats }, plan))
}

/// The nodes that get a copy: the voters and, while the shard moves, its future voters. A node that is known to be down
/// is left out, because it would delay the upload. It fetches the blob when it is back.
fn followers(handler: &Handler, group: &RaftGroup, sets: &[BTreeSet<u64>]) -> Vec<(NodeId, PeerTarget, FollowerRole)> {
    let voters: BTreeSet<NodeId> = sets.iter().flatten().copied().map(NodeId).collect();
    let next = holders::next_voters(&handler.custody, group.id(), sets).unwrap_or_default();
    let view = handler.member.view();
    let status = |node: &NodeId| {
        Some(view.alive(*node, Instant::now())?.without_unreadable(view.node(*node)?.status(group.id())?))
    };
    // Waiting is pointless while a newcomer is still copying old data: the voters cannot change yet.
    let mut newcomers = next.iter().filter(|node| !voters.contains(node));
    let near = newcomers.all(|node| status(node).is_some_and(|status| keeps_up(&status, group.applied())));
    let learners = next.iter().filter(|node| !voters.contains(node) && status(node).is_some());
    let part = |node: &NodeId| FollowerRole {
        votes: voters.contains(node),
        awaited: near && next.contains(node),
        needs_hash: !handler.member.peer(*node).is_some_and(|peer| peer.takes_unhashed),
        stalls: handler.member.peer(*node).is_some_and(|peer| u64::from(peer.load.sync_us) >= STALLED_US),
    };
    let living = voters.iter().chain(learners).filter(|node| handler.member.peer(**node).is_some());
    living.filter_map(|node| Some((*node, handler.member.peers().target(*node)?, part(node)))).collect()
}

/// Whether this node's disk has free space and is not slow. Otherwise a leader transfers its leaderships, and a
/// follower redirects uploads to its leader.
fn has_healthy_disk(handler: &Handler) -> bool {
    handler.log.has_room(0).unwrap_or(false)
        && handler.custody.blobs.check_space().is_ok()
        && handler.health.slow_sync_us() == 0
}

/// Deletes a blob on this node and the other voters, unless an entry references it.
pub async fn drop_blob(handler: &Handler, id: GroupId, blob: BlobId) -> Result<(), CallError> {
    let group = handler.member.group(id)?;
    drop_here(handler, id, blob).await?;
    let asks =
        group.status().voters.into_iter().filter(|voter| *voter != handler.member.id()).map(|voter| async move {
            let Some(target) = handler.member.peers().target(voter) else { return };
            let head = encode(&BlobQuery { group: id, blob });
            // A copy that is not deleted now is later collected as an orphan.
            let _ = handler.member.client().ask(&target, RECLAIM, head, Bytes::new(), REQUEST_TIMEOUT).await;
        });
    futures::future::join_all(asks).await;
    Ok(())
}

/// Deletes a blob on this node, unless an entry references it.
pub async fn drop_here(handler: &Handler, id: GroupId, blob: BlobId) -> Result<(), CallError> {
    let group = handler.member.group(id)?;
    // An entry that references it may be committed but not yet applied here.
    group.confirm(Instant::now() + REQUEST_TIMEOUT).await?;
    if group.index().references(blob).map_err(CallError::unavailable)? > 0 {
        return Err(CallError::Malformed { reason: "an object references the blob".to_owned() });
    }
    handler.custody.blobs.unpin(id, blob);
    let proof = proof::unreferenced(&handler.custody, &group, &[blob]).await.map_err(CallError::unavailable)?;
    Ok(handler.custody.blobs.delete(proof).await?)
}
