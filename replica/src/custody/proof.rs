//! The proofs that a node needs to delete blob files.
#![expect(clippy::disallowed_methods, reason = "this module makes the proofs")]

use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::split::Split;

use super::descendants::{self, Descendants};
use super::{Custody, ProofError};
use crate::blob::DeletionProof;
use crate::group::RaftGroup;

/// *Unreferenced*: covers those of `candidates` that the shard's applied state does not reference and that no write
/// is about to reference. Younger shards that reference one have their own link on return.
///
/// The caller makes sure that the applied state is recent enough: it has the blobs in its trash, or is at a read
/// index.
pub async fn unreferenced(
    custody: &Custody,
    group: &RaftGroup,
    candidates: &[BlobId],
) -> Result<DeletionProof, ProofError> {
    let split = group.index().last_split();
    let heirs = match split.filter(|_| !PlantedBug::OrphanEarly.is_planted()) {
        Some(split) => Some(Descendants::after(custody, split).await?),
        None => None,
    };
    // Condemn before reading the index, because a pin ends when its entry is applied.
    let condemned = custody.blobs.condemn(group.id(), candidates);
    let careless = PlantedBug::CollectsUploads.is_planted();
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

/// *Never proposed*, for the links that were made for a split that did not happen: the parent still holds the point
/// at which it was to be cut, and so has its own name for every file.
pub fn split_abandoned(custody: &Custody, parent: &RaftGroup, split: Split) -> Option<DeletionProof> {
    let whole = parent.index().range().is_some_and(|range| range.contains(split.at));
    let abandoned = whole && parent.index().planned() != Some(split) && custody.member.group(split.child).is_err();
    // The range is read once more, because applying the split also ends the plan.
    (abandoned && parent.index().covers(&[split.at])).then(|| DeletionProof::directory(split.child))
}

/// *Handed over*: the group and every shard that was split off it have passed the handover test, except those that
/// run here, which have their own links on return. The caller makes sure that the node has not rejoined the group
/// since.
pub async fn handed_over(custody: &Custody, group: GroupId) -> Result<DeletionProof, ProofError> {
    let handover = descendants::handover(custody, group).await?;
    if handover.pending.is_some() {
        return Err(ProofError::Needed(group));
    }
    if let Some(split) = handover.last_split.filter(|_| !PlantedBug::ParentOnly.is_planted()) {
        Descendants::search(custody, split).await?.link_all(custody).await?;
    }
    Ok(DeletionProof::directory(group))
}

/// *Handed over* before a restart: the node's identity file records that it has left the group.
pub fn left_earlier(group: GroupId) -> DeletionProof {
    DeletionProof::directory(group)
}
