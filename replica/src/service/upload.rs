//! Receives large bodies, which must be on the disks of a majority before a log entry references them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use holdfast_fragments::direct::{CopyReason, Fallback, PlanRequest, is_codable};
use holdfast_fragments::progress::NO_LIMIT;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::request::Response;
use holdfast_wire::service::Body;
use holdfast_wire::transport::RemoteReplica;
use tokio::time::Instant;

use super::{Handler, admission, backstop};
use crate::blob::fanout::{self, Fanout, FanoutFollower, FanoutOutcome, FollowerRole, UploadForm};
use crate::custody::{holders, proof};
use crate::erasure::direct::{self, DirectPlan};
use crate::erasure::restore;
use crate::group::{Holders, RaftGroup, quorum};
use crate::protocol::{BlobQuery, RECLAIM};
use crate::task::members::keeps_up;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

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

    let start = group.begin_count();
    let sets = group.voter_sets();
    let followers = followers(handler, &group, &sets);
    let (form, plan) = match fragments(handler, &group, &followers, body.len) {
        Ok((form, plan)) => (form, Ok(plan)),
        Err(reason) => (UploadForm::Copies { len: body.len }, Err(reason)),
    };
    let own = handler.member.id();
    if !group.leads() {
        let leader = group.leader().filter(|leader| *leader != own);
        let is_slow = |node: NodeId| handler.member.view().is_slow_writer(node, Instant::now());
        let is_fit =
            leader.is_some_and(|leader| handler.member.peer(leader).is_some() && (!is_slow(own) || is_slow(leader)));
        if !(is_fit && sets.iter().any(|voters| voters.contains(&own.0)) && has_room(handler)) {
            return Err(CallError::NotLeader { leader });
        }
    }
    backstop::check_upload(handler, id, plan.is_ok())?;

    let voters: Vec<NodeId> = plan.as_ref().map(DirectPlan::voters).unwrap_or_default();
    let health = |node: NodeId| handler.member.view().follower_health(id, node, Instant::now());
    let fanout =
        Fanout { group: id, id: blob, form, followers: &followers, majority: quorum::enough(&sets), health: &health };
    let store = &handler.custody.blobs;
    let progress = store.track(blob);
    let FanoutOutcome { holders, len, left_out } =
        fanout::receive(store, &fanout, progress.counting(body.stream)).await?;
    let mut nodes: Vec<NodeId> = std::iter::once(own).chain(holders).collect();

    let left_out = left_out.filter(|_| !PlantedBug::PutOnMajority.is_planted());
    match (&plan, left_out) {
        (Ok(_), None) => handler.erasure.outcomes.completed(id),
        (Ok(_), Some(reason)) => {
            let fallback = Fallback { group: id, blob, len, voters, holders: nodes, reason };
            nodes = match fall_back(handler, fallback).await {
                Ok(restored) => restored,
                Err(error) => {
                    fanout::discard(store, &fanout).await;
                    return Err(error);
                }
            };
        }
        (Err(Some(reason)), _) if is_codable(len) => handler.erasure.outcomes.copied(*reason),
        (Err(_), _) => {}
    }

    if group.leads() && start.is_recent() {
        let query = BlobQuery { group: id, blob };
        let holders = Holders { nodes: nodes.clone(), start };
        let code = plan.ok().filter(|_| left_out.is_none());
        admission::uploaded(handler, query, holders, len, code);
    }
    Ok(Response::Uploaded { holders: nodes })
}

/// Handles `PLAN`. A gateway that gets no plan sends the whole body to [`upload`],
/// which counts the reason.
pub fn plan(handler: &Handler, request: PlanRequest) -> Result<Option<DirectPlan>, CallError> {
    let group = handler.member.group(request.group)?;
    backstop::check_upload(handler, request.group, true)?;
    Ok(direct::plan(&handler.erasure, &group, Some(request.len)).ok())
}

/// Handles `FALL_BACK`. The leader takes no gateway's word for the holders, so
/// they are not recorded.
pub async fn serve_fallback(handler: &Handler, fallback: Fallback) -> Result<Vec<NodeId>, CallError> {
    handler.custody.blobs.count_dropped_followers(fallback.voters.len().saturating_sub(fallback.holders.len()));
    if PlantedBug::PutOnMajority.is_planted() {
        return Ok(fallback.holders);
    }
    fall_back(handler, fallback).await
}

/// Makes the holders of an incomplete upload replace their fragments by copies. Returns a majority that has done so.
async fn fall_back(handler: &Handler, fallback: Fallback) -> Result<Vec<NodeId>, CallError> {
    let Fallback { group, blob, len, voters, holders, reason } = fallback;
    if PlantedBug::FallbackSkipped.is_planted() {
        return Ok(holders);
    }
    handler.erasure.outcomes.fell_back(group, reason, Instant::now());

    let progress = handler.custody.blobs.track(blob);
    progress.advance();
    let deadline = Instant::now() + NO_LIMIT;
    let restored = restore::copies(&handler.erasure, BlobQuery { group, blob }, len, &holders, deadline).await?;
    if restored.len() > voters.len() / 2 {
        Ok(restored)
    } else {
        Err(CallError::unavailable("too few replicas restored a copy of the blob"))
    }
}

/// The form and plan of an upload of fragments, if the shard allows one and its seats are those of this node and
/// `followers`. The error is that of [`direct::plan`].
fn fragments(
    handler: &Handler,
    group: &RaftGroup,
    followers: &[FanoutFollower],
    len: Option<u64>,
) -> Result<(UploadForm, DirectPlan), Option<CopyReason>> {
    let plan = direct::plan(&handler.erasure, group, len)?;
    let len = len.ok_or(CopyReason::UnknownLength)?;

    let nodes = std::iter::once(handler.member.id()).chain(followers.iter().map(|follower| follower.node));
    let seats: Option<Vec<_>> = nodes.map(|node| plan.seats.get(&node).copied()).collect();
    let seats = seats.ok_or(CopyReason::Moving)?;
    if seats.len() < plan.seats.len() {
        return Err(Some(CopyReason::VoterDown));
    }
    Ok((UploadForm::Fragments { len, k: plan.k, seats }, plan))
}

/// The nodes that get a copy: the voters and, while the shard moves, its future voters. A node that is known to be down
/// is left out, because it would delay the upload. It fetches the blob when it is back.
fn followers(handler: &Handler, group: &RaftGroup, sets: &[BTreeSet<u64>]) -> Vec<FanoutFollower> {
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
    let part = |node: &NodeId| FollowerRole { votes: voters.contains(node), awaited: near && next.contains(node) };
    let living = voters.iter().chain(learners).filter(|node| handler.member.peer(**node).is_some());
    let follower = |node: &NodeId| {
        let replica = RemoteReplica::new(handler.member.client().clone(), handler.member.peers().target(*node)?);
        Some(FanoutFollower { node: *node, service: Arc::new(replica), role: part(node) })
    };
    living.filter_map(follower).collect()
}

/// Whether this node's disks have free space. Otherwise a follower redirects uploads to its leader.
fn has_room(handler: &Handler) -> bool {
    handler.log.has_room(0).unwrap_or(false) && handler.custody.blobs.check_space().is_ok()
}

/// Deletes a blob on this node and the other voters, unless an entry references it.
pub async fn drop_blob(handler: &Handler, id: GroupId, blob: BlobId) -> Result<(), CallError> {
    let group = handler.member.group(id)?;
    drop_here(handler, id, blob).await?;
    let within = handler.member.view().with_queue_time(id, REQUEST_TIMEOUT);
    let asks =
        group.status().voters.into_iter().filter(|voter| *voter != handler.member.id()).map(|voter| async move {
            // A copy that is not deleted now is later collected as an orphan.
            let _ = handler.member.call(voter, RECLAIM, &BlobQuery { group: id, blob }, within).await;
        });
    futures::future::join_all(asks).await;
    Ok(())
}

/// Deletes a blob on this node, unless an entry references it.
pub async fn drop_here(handler: &Handler, id: GroupId, blob: BlobId) -> Result<(), CallError> {
    let group = handler.member.group(id)?;
    // An entry that references it may be committed but not yet applied here.
    group.confirm(Instant::now() + handler.member.view().with_queue_time(id, REQUEST_TIMEOUT)).await?;
    if group.index().references(blob).map_err(CallError::unavailable)? > 0 {
        return Err(CallError::Malformed { reason: "an object references the blob".to_owned() });
    }
    handler.custody.blobs.unpin(id, blob);
    let proof = proof::unreferenced(&handler.custody, &group, &[blob]).await.map_err(CallError::unavailable)?;
    Ok(handler.custody.blobs.delete(proof).await?)
}
