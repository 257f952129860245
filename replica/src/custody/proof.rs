//! The proofs that a node needs to delete blob files.

use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::split::Split;

use super::descendants::{self, Descendants};
use super::{Custody, ProofError};
use crate::blob::DeletionGuard;
use crate::group::RaftGroup;

/// Evidence that no shard relies on some files of this node. Only [`BlobStore::delete`](crate::blob::BlobStore::delete)
/// takes one, and only this module makes one.
#[must_use = "nothing is deleted until the proof is passed to the blob store"]
pub struct DeletionProof {
    group: GroupId,
    /// `None`: the group's whole directory.
    blobs: Option<Vec<BlobId>>,
    /// Keeps the blobs from being counted as copies until they are gone.
    _condemned: Option<DeletionGuard>,
}

impl DeletionProof {
    /// The group whose directory has the files.
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// The blobs that may be deleted; `None` for the whole directory.
    pub fn blobs(&self) -> Option<&[BlobId]> {
        self.blobs.as_deref()
    }

    fn directory(group: GroupId) -> Self {
        Self { group, blobs: None, _condemned: None }
    }

    /// *Unreferenced*: covers those of `candidates` that the shard's applied state does not reference and that no write
    /// is about to reference. Younger shards that reference one have their own link on return.
    ///
    /// The caller makes sure that the applied state is recent enough: it has the blobs in its trash, or is at a read
    /// index.
    pub(crate) async fn unreferenced(
        custody: &Custody,
        group: &RaftGroup,
        candidates: &[BlobId],
    ) -> Result<Self, ProofError> {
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
        Ok(Self { group: group.id(), blobs: Some(blobs), _condemned: Some(condemned) })
    }

    /// *Never proposed*: the upload has failed. Every attempt has a new blob id, so no entry will reference this one.
    pub(crate) fn never_proposed(group: GroupId, blob: BlobId) -> Self {
        Self { group, blobs: Some(vec![blob]), _condemned: None }
    }

    /// *Never proposed*, for the links that were made for a split that did not happen: the parent still holds the point
    /// at which it was to be cut, and so has its own name for every file.
    pub(crate) fn split_abandoned(custody: &Custody, parent: &RaftGroup, split: Split) -> Option<Self> {
        let whole = parent.index().range().is_some_and(|range| range.contains(split.at));
        let abandoned = whole && parent.index().planned() != Some(split) && custody.member.group(split.child).is_err();
        // The range is read once more, because applying the split also ends the plan.
        (abandoned && parent.index().covers(&[split.at])).then(|| Self::directory(split.child))
    }

    /// *Handed over*: the group and every shard that was split off it have passed the handover test, except those that
    /// run here, which have their own links on return. The caller makes sure that the node has not rejoined the group
    /// since.
    pub(crate) async fn handed_over(custody: &Custody, group: GroupId) -> Result<Self, ProofError> {
        let handover = descendants::handover(custody, group).await?;
        if handover.pending.is_some() {
            return Err(ProofError::Needed(group));
        }
        if let Some(split) = handover.last_split.filter(|_| !PlantedBug::ParentOnly.is_planted()) {
            Descendants::search(custody, split).await?.link_all(custody).await?;
        }
        Ok(Self::directory(group))
    }

    /// *Handed over* before a restart: the node's identity file records that it has left the group.
    pub(crate) fn left_earlier(group: GroupId) -> Self {
        Self::directory(group)
    }
}
