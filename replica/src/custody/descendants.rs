//! The younger shards that may own files in a shard's directory, because they were split off it.
//!
//! A shard keeps the lower half of its range, so its descendants follow it contiguously. Each of them either runs on
//! this node and gets its own links, or has to pass the handover test.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_wire::handover::{Handover, HandoverRequest};
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::placement::HashRange;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::split::Split;
use parking_lot::Mutex;

use super::{Custody, ProofError};
use crate::group::RaftGroup;

/// Blobs that are linked in one step.
const PAGE: usize = 1000;

/// The heirs of this node's shards, each as of the shard's last split.
#[derive(Default)]
pub(super) struct DescendantCache(Mutex<BTreeMap<GroupId, (Split, Descendants)>>);

/// The descendants of a shard that run on this node. All others have passed the handover test.
#[derive(Clone)]
pub struct Descendants {
    ancestor: GroupId,
    /// Each with the range that it had. If one splits again, the search has to be repeated.
    local: Vec<(GroupId, HashRange)>,
}

impl Descendants {
    /// The heirs of the shard whose last split is `split`.
    pub async fn after(custody: &Custody, split: Split) -> Result<Self, ProofError> {
        let cache = &custody.heirs.0;
        let cached = cache.lock().get(&split.parent).cloned();
        if let Some((_, heirs)) = cached.filter(|(of, heirs)| *of == split && heirs.check(custody).is_ok()) {
            return Ok(heirs);
        }
        let heirs = Self::search(custody, split).await?;
        cache.lock().insert(split.parent, (split, heirs.clone()));
        Ok(heirs)
    }

    /// As [`after`](Self::after), without the cache.
    pub async fn search(custody: &Custody, split: Split) -> Result<Self, ProofError> {
        let mut heirs = Self { ancestor: split.parent, local: Vec::new() };
        let mut family = BTreeSet::from([split.parent]);
        let (mut shard, mut point) = (split.child, split.at);
        // An older shard is not a descendant, and neither is any shard after it.
        while shard > split.parent {
            let (found, local) =
                match custody.member.group(shard).ok().as_deref().map(local_state).transpose()?.flatten() {
                    Some(found) => (found, true),
                    None => (handover(custody, shard).await?, false),
                };
            // The map lags: it may show an ancestor of the shard that begins here.
            let range = found.range.filter(|range| range.first == point).ok_or(ProofError::Changed)?;
            if shard != split.child && !found.parent.is_some_and(|parent| family.contains(&parent)) {
                break;
            }
            if found.pending.is_some() {
                return Err(ProofError::Needed(shard));
            }
            family.insert(shard);
            heirs.local.extend(local.then_some((shard, range)));
            let Some(next) = range.last.checked_add(1) else { break };
            let by_map = || custody.member.view().shard_of(next);
            let successor = found.last_split.map(|split| split.child).or_else(by_map);
            (shard, point) = (successor.filter(|shard| !family.contains(shard)).ok_or(ProofError::Changed)?, next);
        }
        Ok(heirs)
    }

    /// Links those of `blobs` that a younger shard references into that shard's directory.
    pub async fn link(&self, custody: &Custody, blobs: &[BlobId]) -> Result<(), ProofError> {
        for heir in self.younger(custody) {
            let (reader, mut named) = (heir.index().reader(), Vec::new());
            for blob in blobs {
                named.extend((reader.references(*blob)? > 0).then_some(*blob));
            }
            drop(reader);
            if !named.is_empty() {
                custody.blobs.share(heir.id(), named).await?;
            }
        }
        self.check(custody)
    }

    /// Links every blob that a younger shard references into that shard's directory.
    pub async fn link_all(&self, custody: &Custody) -> Result<(), ProofError> {
        for heir in self.younger(custody) {
            let mut after = None;
            loop {
                let page: Vec<BlobId> = heir.index().blobs(after, PAGE)?.into_iter().map(|(blob, _)| blob).collect();
                let Some(last) = page.last() else { break };
                after = Some(*last);
                custody.blobs.share(heir.id(), page).await?;
            }
        }
        self.check(custody)
    }

    /// The younger shards here that came from any split. A salvage can leave gaps in the lineage, and a link does no
    /// harm.
    fn younger(&self, custody: &Custody) -> Vec<Arc<RaftGroup>> {
        let mut groups = custody.member.groups();
        groups.retain(|group| group.id() > self.ancestor && group.index().lineage().parent.is_some());
        groups
    }

    fn check(&self, custody: &Custody) -> Result<(), ProofError> {
        let same = |(shard, range): &(GroupId, HashRange)| {
            custody.member.group(*shard).is_ok_and(|group| group.index().range() == Some(*range))
        };
        self.local.iter().all(same).then_some(()).ok_or(ProofError::Changed)
    }
}

/// The range and lineage of a shard that runs here; `None` while it is still waiting for its first snapshot.
fn local_state(group: &RaftGroup) -> Result<Option<Handover>, ProofError> {
    let found = super::handover::describe(group)?;
    Ok(found.range.is_some().then_some(found))
}

/// Asks a group's leader to run the handover test for this node.
pub(super) async fn handover(custody: &Custody, group: GroupId) -> Result<Handover, ProofError> {
    let request = HandoverRequest { group, node: custody.member.id(), while_member: false };
    let mut found =
        custody.member.router().handover(request).await.map_err(|error| ProofError::Unconfirmed(group, error))?;
    if PlantedBug::MapTrusted.is_planted() {
        let layout = custody.member.layout();
        found.range = layout.map.group(group).and_then(|place| place.range);
        found.last_split.take_if(|split| layout.map.group(split.child).is_none());
    }
    Ok(found)
}
