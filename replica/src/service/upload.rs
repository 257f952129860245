//! Large bodies: onto the disks of a majority before an entry names them.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use holdfast_wire::request::Response;
use holdfast_wire::service::Body;
use holdfast_wire::transport::{PeerTarget, encode};
use tokio::time::Instant;

use crate::blob::fanout::{self, FollowerRole};
use crate::custody::DeletionProof;
use crate::custody::holders::{self, BlobQuery};
use crate::group::{Holders, RaftGroup, quorum};
use crate::node::Host;
use crate::task::members::keeps_up;

/// The path of a [`BlobQuery`] to reclaim a blob that no entry names.
pub const RECLAIM: &str = "/blob/reclaim";

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Receives a body, fans it out, and answers once a majority of voters, this one included, has it on disk.
pub async fn upload(host: &Host, id: GroupId, blob: BlobId, body: Body) -> Result<Response, CallError> {
    let group = host.group(id)?;
    let (membership, sets) = (group.membership().id, group.voter_sets());
    if !group.leads() {
        let leader = group.leader().filter(|leader| *leader != host.id());
        let heard = leader.is_some_and(|leader| host.peer(leader).is_some());
        if !(heard && sets.iter().any(|voters| voters.contains(&host.id().0)) && has_sound_disk(host)) {
            return Err(CallError::NotLeader { leader });
        }
    }
    let (followers, majority) = (followers(host, &group, &sets), quorum::enough(&sets));
    let (nodes, len) =
        fanout::receive(host.blobs(), host.client(), followers, host.id(), id, blob, body.stream, majority).await?;
    if group.leads() {
        let holders = Holders { nodes: nodes.clone(), membership, counted: Instant::now() };
        holders::uploaded(host, BlobQuery { group: id, blob }, holders, len);
    }
    Ok(Response::Uploaded { holders: nodes })
}

/// The nodes that get a copy: the voters and, while the shard moves, its future voters. One that is known to be dead would
/// hold the upload up; it fetches the blob when it is back.
fn followers(host: &Host, group: &RaftGroup, sets: &[BTreeSet<u64>]) -> Vec<(NodeId, PeerTarget, FollowerRole)> {
    let voters: BTreeSet<NodeId> = sets.iter().flatten().copied().map(NodeId).collect();
    let next = holders::next_voters(host, group.id(), sets).unwrap_or_default();
    let view = host.heard();
    let status = |node: &NodeId| view.alive(*node, Instant::now()).and(view.node(*node)?.status(group.id()));
    // Waiting is pointless while a newcomer is still copying old data: the voters cannot change yet.
    let mut newcomers = next.iter().filter(|node| !voters.contains(node));
    let near = newcomers.all(|node| status(node).is_some_and(|status| keeps_up(status, group.applied())));
    let learners = next.iter().filter(|node| !voters.contains(node) && status(node).is_some());
    let part = |node: &NodeId| FollowerRole { votes: voters.contains(node), awaited: near && next.contains(node) };
    let living = voters.iter().chain(learners).filter(|node| host.peer(**node).is_some());
    living.filter_map(|node| Some((*node, host.peers().target(*node)?, part(node)))).collect()
}

/// Whether this node's disk has room and keeps up: a leader whose has not gives its leaderships away, and a follower
/// whose has not leaves uploads to its leader.
fn has_sound_disk(host: &Host) -> bool {
    host.log().has_room(0) && host.blobs().check_space().is_ok() && host.tasks().slow_disk.p99_us() == 0
}

/// Reclaims a blob here and at the other voters, unless an entry names it.
pub async fn drop_blob(host: &Host, id: GroupId, blob: BlobId) -> Result<(), CallError> {
    let group = host.group(id)?;
    drop_here(host, id, blob).await?;
    let asks = group.status().voters.into_iter().filter(|voter| *voter != host.id()).map(|voter| async move {
        let Some(target) = host.peers().target(voter) else { return };
        let head = encode(&BlobQuery { group: id, blob });
        // What is not reclaimed now is found as an orphan later.
        let _ = host.client().ask(&target, RECLAIM, head, Bytes::new(), REQUEST_TIMEOUT).await;
    });
    futures::future::join_all(asks).await;
    Ok(())
}

/// Reclaims a blob of this node, unless an entry names it.
pub async fn drop_here(host: &Host, id: GroupId, blob: BlobId) -> Result<(), CallError> {
    let group = host.group(id)?;
    // An entry that names it may be committed and not yet applied here.
    group.confirm(Instant::now() + REQUEST_TIMEOUT).await?;
    if group.index().references(blob).map_err(super::unavailable)? > 0 {
        return Err(CallError::Malformed { reason: "an object names the blob".to_owned() });
    }
    host.blobs().unpin(id, blob);
    let proof = DeletionProof::unreferenced(host, &group, &[blob]).await.map_err(super::unavailable)?;
    Ok(host.blobs().delete(proof).await?)
}
