//! The younger shards that may own files in a shard's directory, because they were split off it.
//!
//! A shard keeps the lower half of its range, so its descendants follow it contiguously. Each of them either runs on
//! this node and gets its own links, or has to pass the handover test. Even then it gets a link to each file that it
//! references and whose blob its voters do not verify. Those links go like any directory of a shard on other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use holdfast_wire::error::CallError;
use holdfast_wire::handover::{Evidence, Handover, HandoverRequest};
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::placement::HashRange;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::split::Split;
use parking_lot::Mutex;

use super::intact;
use super::{Custody, ProofError, share};
use crate::blob::BlobForm;
use crate::group::RaftGroup;
use crate::protocol::FileQuery;

/// Blobs that are linked in one step.
const PAGE: usize = 1000;
/// How long one voter of a descendant may read the files that are about to go here.
const READ_TIME: Duration = Duration::from_secs(10);

/// The heirs of this node's shards, each as of the shard's last split.
#[derive(Default)]
pub(super) struct DescendantCache(Mutex<BTreeMap<GroupId, (Split, Descendants)>>);

/// The descendants of a shard, each with the range that it had. If one splits again, the search has to be repeated.
#[derive(Clone)]
pub struct Descendants {
    ancestor: GroupId,
    /// Those that run on this node.
    local: Vec<(GroupId, HashRange)>,
    /// The others, whose voters have reported that they lack nothing.
    remote: Vec<(GroupId, HashRange)>,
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
        let mut heirs = Self { ancestor: split.parent, local: Vec::new(), remote: Vec::new() };
        let mut family = BTreeSet::from([split.parent]);
        let (mut shard, mut point) = (split.child, split.at);
        // An older shard is not a descendant, and neither is any shard after it.
        while shard > split.parent {
            let (found, local) =
                match custody.member.group(shard).ok().as_deref().map(local_state).transpose()?.flatten() {
                    Some(found) => (found, true),
                    None => (handover(custody, shard, Evidence::Queues).await?, false),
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
            let list = if local { &mut heirs.local } else { &mut heirs.remote };
            list.push((shard, range));
            let Some(next) = range.last.checked_add(1) else { break };
            let by_map = || custody.member.view().shard_of(next);
            let successor = found.last_split.map(|split| split.child).or_else(by_map);
            (shard, point) = (successor.filter(|shard| !family.contains(shard)).ok_or(ProofError::Changed)?, next);
        }
        Ok(heirs)
    }

    /// Links those of `blobs` that a younger shard may need into that shard's directory.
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
        self.link_for_remote(custody, blobs, READ_TIME).await?;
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

        let mut names = Vec::new();
        for prefix in (0..=u8::MAX).filter(|_| !self.remote.is_empty()) {
            names.extend(custody.blobs.names(self.ancestor, prefix).await?);
            if names.len() >= PAGE || prefix == u8::MAX {
                // They may be half of the shard, so they are left to the verification of their own handover.
                self.link_for_remote(custody, &std::mem::take(&mut names), Duration::ZERO).await?;
            }
        }
        self.check(custody)
    }

    /// Links those of `blobs` that a shard on other nodes references, and that its voters do not verify in `read_time`.
    async fn link_for_remote(
        &self,
        custody: &Custody,
        blobs: &[BlobId],
        read_time: Duration,
    ) -> Result<(), ProofError> {
        for page in blobs.chunks(PAGE) {
            let links = self.remote.iter().map(|&(group, range)| async move {
                let needed = unverified(custody, FileQuery { group, blobs: page.to_vec(), read_time }, range).await?;
                if !needed.is_empty() {
                    custody.blobs.share(group, needed).await?;
                }
                Ok::<(), ProofError>(())
            });
            let linked = try_join_all(links).await;
            let has_arrived = || self.remote.iter().any(|(group, _)| custody.member.group(*group).is_ok());
            if linked.as_ref().is_err_and(|error| matches!(error, ProofError::Changed) || has_arrived()) {
                custody.heirs.0.lock().remove(&self.ancestor);
            }
            linked?;
        }
        Ok(())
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

/// The queried blobs that a shard with this `range` references, and that the verified files of its voters do not rebuild.
/// Usually it references none, which the first response shows.
async fn unverified(custody: &Custody, mut query: FileQuery, range: HashRange) -> Result<Vec<BlobId>, ProofError> {
    let mut verified: BTreeMap<BlobId, Vec<BlobForm>> = BTreeMap::new();
    let mut outcome = Err(CallError::Unavailable { reason: "none of its members is alive".to_owned() });

    for member in custody.member.peers_in(query.group) {
        let files = match intact::ask(custody, member, &query).await {
            Ok(files) if files.range != Some(range) => return Err(ProofError::Changed),
            Ok(files) => files,
            Err(error) => {
                outcome = outcome.or(Err(error));
                continue;
            }
        };
        outcome = Ok(());
        query.blobs.clear();
        for (blob, form) in files.referenced {
            let forms = verified.entry(blob).or_default();
            forms.extend(form);
            query.blobs.extend((!share::rebuilds(forms)).then_some(blob));
        }
        if query.blobs.is_empty() || query.read_time.is_zero() {
            break;
        }
    }

    outcome.map_err(|error| ProofError::Unconfirmed(query.group, error))?;
    Ok(query.blobs)
}

/// The range and lineage of a shard that runs here; `None` while it is still waiting for its first snapshot.
fn local_state(group: &RaftGroup) -> Result<Option<Handover>, ProofError> {
    let found = super::handover::describe(group)?;
    Ok(found.range.is_some().then_some(found))
}

/// Asks a group's leader to run the handover test for this node.
pub(super) async fn handover(custody: &Custody, group: GroupId, evidence: Evidence) -> Result<Handover, ProofError> {
    let request = HandoverRequest::new(group, custody.member.id(), false, evidence);
    let mut found =
        custody.member.router().handover(request).await.map_err(|error| ProofError::Unconfirmed(group, error))?;
    if PlantedBug::MapTrusted.is_planted() {
        let layout = custody.member.layout();
        found.range = layout.map.group(group).and_then(|place| place.range);
        found.last_split.take_if(|split| layout.map.group(split.child).is_none());
    }
    Ok(found)
}
