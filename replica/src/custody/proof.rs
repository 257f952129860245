//! The proofs that a node needs to delete blob files.
#![expect(clippy::disallowed_methods, reason = "this module makes the proofs")]

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::membership::NodeLink;
use holdfast_wire::error::CallError;
use holdfast_wire::handover::{Evidence, Handover, Unverified};
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::planted::PlantedBug;
use tokio::time::Instant;

use super::descendants::{self, Descendants};
use super::{Custody, ProofError};
use crate::blob::DeletionProof;
use crate::group::RaftGroup;
use crate::protocol::{FENCE, SPLIT_CANCELLED};

const ROOT_TIMEOUT: Duration = Duration::from_secs(2);
const FENCE_TIMEOUT: Duration = Duration::from_secs(10);

/// *Unreferenced*: covers those of `candidates` that the shard's applied state does not reference and that no write
/// is about to reference. Younger shards that reference one have their own link on return, or have verified it.
///
/// The caller makes sure that the applied state is recent enough: it has the blobs in its trash, or is at a read
/// index.
pub async fn unreferenced(
    custody: &Custody,
    group: &RaftGroup,
    candidates: &[BlobId],
) -> Result<DeletionProof, ProofError> {
    unreferenced_after(custody, group, candidates, ready(Ok(()))).await
}

/// *Unreferenced*, for files that no entry has referenced so far. A write that has counted one of them may be delayed for
/// longer than the pin lasts. If it was admitted, it precedes the fence. Otherwise its count has expired with the pin, and
/// the next count finds the file condemned.
pub async fn orphaned(
    custody: &Custody,
    group: &RaftGroup,
    candidates: &[BlobId],
) -> Result<DeletionProof, ProofError> {
    let fence = async { pass_fence(custody, group).await.map_err(|error| ProofError::Unfenced(group.id(), error)) };
    unreferenced_after(custody, group, candidates, fence).await
}

async fn pass_fence(custody: &Custody, group: &RaftGroup) -> Result<(), CallError> {
    let member = &*custody.member;
    let id = group.id();
    let deadline = Instant::now() + FENCE_TIMEOUT;

    let ask = |leader: Arc<NodeLink>, within| member.call(leader.node, FENCE, &id, within);
    let index = member.router().at_leader(id, FENCE_TIMEOUT, deadline, ask).await?;
    group.catch_up(index, deadline).await
}

/// Awaits `caught_up` between condemning the candidates and reading the index.
async fn unreferenced_after(
    custody: &Custody,
    group: &RaftGroup,
    candidates: &[BlobId],
    caught_up: impl Future<Output = Result<(), ProofError>>,
) -> Result<DeletionProof, ProofError> {
    let split = group.index().last_split();
    let heirs = match split.filter(|_| !PlantedBug::OrphanEarly.is_planted()) {
        Some(split) => Some(Descendants::after(custody, split).await?),
        None => None,
    };
    // Condemn before reading the index, because a pin ends when its entry is applied.
    let condemned = custody.blobs.condemn(group.id(), candidates);
    let careless = PlantedBug::CollectsUploads.is_planted();
    if !condemned.blobs().is_empty() && !careless && !PlantedBug::OrphanEarly.is_planted() {
        caught_up.await?;
    }

    let mut blobs = Vec::new();
    for blob in if careless { candidates } else { condemned.blobs() } {
        blobs.extend((group.index().references(*blob)? == 0).then_some(*blob));
    }
    if group.index().last_split() != split {
        return Err(ProofError::Changed);
    }
    if let Some(heirs) = heirs {
        heirs.link(custody, &blobs).await?;
    }
    Ok(DeletionProof::of_condemned(group.id(), blobs, condemned))
}

/// *Never proposed*, for the links that were made for a shard that will never exist. Only the root group knows that: a
/// parent that has dropped the plan may get it again, and this node may be behind a parent that has split.
pub async fn split_cancelled(custody: &Custody, child: GroupId) -> Option<DeletionProof> {
    let member = &*custody.member;
    let ask = |leader: Arc<NodeLink>, within| member.call(leader.node, SPLIT_CANCELLED, &child, within);
    let is_cancelled = member.router().at_leader(GroupId::ROOT, ROOT_TIMEOUT, Instant::now() + ROOT_TIMEOUT, ask).await;
    is_cancelled.ok()?.then(|| DeletionProof::directory(child))
}

/// *Handed over*: the group's voters have verified their data in the handover test. The shards that were split off it
/// have their own links on return. The caller makes sure that the node has not rejoined the group since.
pub async fn handed_over(custody: &Custody, group: GroupId) -> Result<DeletionProof, ProofError> {
    let split = pass_handover(custody, group, Evidence::Queues).await?.last_split;
    let heirs = match split.filter(|_| !PlantedBug::ParentOnly.is_planted()) {
        Some(split) => Some(Descendants::search(custody, split).await?),
        None => None,
    };

    // The verification comes after all other waits, during which its result would age.
    if pass_handover(custody, group, Evidence::Verified(custody.requester)).await?.last_split != split {
        return Err(ProofError::Changed);
    }
    if let Some(heirs) = heirs {
        heirs.link_all(custody).await?;
    }
    Ok(DeletionProof::directory(group))
}

async fn pass_handover(custody: &Custody, group: GroupId, evidence: Evidence) -> Result<Handover, ProofError> {
    let handover = descendants::handover(custody, group, evidence).await?;
    if handover.pending.is_none() {
        return Ok(handover);
    }

    let is_reading = handover.unverified.0.iter().flatten().any(|(_, reason)| matches!(reason, Unverified::Reading(_)));
    Err(if is_reading { ProofError::Verifying(group) } else { ProofError::Needed(group) })
}

/// A proof without evidence, for tests of the deletion itself.
#[cfg(test)]
pub fn assumed(group: GroupId) -> DeletionProof {
    DeletionProof::directory(group)
}
