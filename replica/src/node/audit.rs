//! Introspection of a running node, for tests, simulations and audits.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use holdfast_wire::erasure::ShardCoding;
use holdfast_wire::id::{BlobId, ClusterId, GroupId, NodeId};
use holdfast_wire::placement::HashRange;
use openraft::raft::AppendEntriesRequest;

use super::Node;
use crate::custody::pending;
use crate::index::{ActiveSplit, BlobRow, IndexError};
use crate::position::{Ballot, Position};
use crate::protocol::Appended;
use crate::raft::types::{MemberSets, log_id, vote};

/// The number of rows read per batch.
const PAGE: usize = 1000;

/// The progress of a split.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SplitStep {
    /// The split is recorded in the root group's log.
    Ordered,
    /// The shard's members copy its rows.
    Preparing,
    /// The split can no longer be cancelled.
    Decided,
    /// Both halves are active.
    Applied,
    /// The new shard is running, but is not in the shard map yet.
    Started,
}

impl Node {
    /// The progress of the most advanced split on this node, if the node is a member of the root group.
    pub fn split_step(&self) -> Option<SplitStep> {
        self.split_steps().into_iter().max()
    }

    /// The progress of each split that is under way.
    pub fn split_steps(&self) -> Vec<SplitStep> {
        let Ok(host) = self.inner.host() else { return Vec::new() };
        let Ok(root) = host.group(GroupId::ROOT) else { return Vec::new() };
        let step = |ActiveSplit { split, round }| match host.group(split.parent) {
            _ if host.group(split.child).is_ok() => SplitStep::Started,
            Ok(parent) if parent.index().last_split() == Some(split) => SplitStep::Applied,
            _ if round > 0 => SplitStep::Decided,
            Ok(parent) if parent.index().planned() == Some(split) => SplitStep::Preparing,
            _ => SplitStep::Ordered,
        };
        root.index().splits_under_way().into_iter().map(step).collect()
    }

    /// The hash range of this node's copy of a shard.
    pub fn range_of(&self, shard: GroupId) -> Option<HashRange> {
        self.inner.host().ok()?.group(shard).ok()?.index().range()
    }

    /// The number of objects in this node's copy of a shard.
    pub fn objects_of(&self, shard: GroupId) -> u64 {
        let usages = self.inner.host().and_then(|host| host.group(shard)).map(|shard| shard.index().usages());
        usages.iter().flatten().map(|one| one.usage.weight().objects).sum()
    }

    /// This node's id, once its groups are running.
    pub fn id(&self) -> Option<NodeId> {
        self.inner.host().ok().map(|host| host.id())
    }

    /// The id of its cluster, once its groups run.
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.inner.host().ok().map(|host| host.identity.cluster)
    }

    /// A group's voters as of its last applied entry: one set, or two during a joint change.
    pub fn applied_voters(&self, group: GroupId) -> Option<Vec<BTreeSet<NodeId>>> {
        let applied = self.inner.host().ok()?.group(group).ok()?.index().applied();
        MemberSets::decode(&applied.membership).ok().map(|members| members.voters)
    }

    /// Whether this node finds a blob of `shard` that is stored in the directory of `under`. `None` if it does not run
    /// the shard.
    pub fn finds_under(&self, shard: GroupId, under: GroupId) -> Option<bool> {
        let host = self.inner.host().ok()?;
        host.group(shard).ok()?;
        Some(host.blobs().searches(shard, under))
    }

    /// The index of a group's last applied entry, and the rolling hash of all changes up to it. `None` before the first
    /// entry.
    pub fn applied_hash(&self, group: GroupId) -> Option<(u64, u64)> {
        self.inner.host().ok()?.group(group).ok()?.applied_hash()
    }

    /// Handles an empty append that `leader` could have sent: it follows this member's last entry if that is the
    /// leader's, and otherwise the last applied one. Returns that position if the member has confirmed it.
    pub fn confirm_log_to(&self, group: GroupId, leader: Ballot) -> BoxFuture<'static, Option<Position>> {
        let group = self.inner.host().and_then(|host| host.group(group));
        Box::pin(async move {
            let group = group.ok()?;
            let last = group.log().state().last.filter(|last| (last.term, last.node) == leader.rank());
            let applied = group.index().applied().position;
            let previous = last.or(applied).filter(|previous| (previous.term, previous.node) <= leader.rank())?;

            let request = AppendEntriesRequest {
                vote: vote(leader),
                prev_log_id: Some(log_id(previous)),
                entries: Vec::new(),
                leader_commit: None,
            };
            matches!(group.append(request).await, Ok(Appended::Success)).then_some(previous)
        })
    }

    /// The parent of a shard, and the index of the parent's entry that split it off.
    pub fn born_of(&self, group: GroupId) -> Option<(GroupId, u64)> {
        let (parent, at) = self.inner.host().ok()?.group(group).ok()?.index().lineage().parent?;
        Some((parent, at.index))
    }

    /// For each group, its applied index and a digest of its whole state. Replicas at the same index have equal
    /// digests. This reads every row, so it is only for tests and audits.
    pub fn digests(&self) -> Vec<(GroupId, u64, u64)> {
        let groups = self.inner.host().map(|host| host.groups()).unwrap_or_default();
        groups.iter().filter_map(|group| group.digest().map(|(place, digest)| (group.id(), place, digest))).collect()
    }

    /// The seats and codes in this node's copy of a group.
    pub fn coding_of(&self, group: GroupId) -> Option<Arc<ShardCoding>> {
        Some(self.inner.host().ok()?.group(group).ok()?.index().coding())
    }

    /// Those of [`named_blobs`](Self::named_blobs) that are not pending in the index, so that a start would not check
    /// their files.
    ///
    /// # Errors
    /// Fails if the index cannot be read.
    pub fn settled_blobs(&self, group: GroupId) -> Result<Vec<(BlobId, BlobRow)>, IndexError> {
        let Ok(host) = self.inner.host() else { return Ok(Vec::new()) };
        host.group(group).map_or(Ok(Vec::new()), |group| pending::settled(&host.handler.custody, &group))
    }

    /// The blobs that a group's index references, and their rows. Empty if this node does not host the group.
    ///
    /// # Errors
    /// Fails if the index cannot be read.
    pub fn named_blobs(&self, group: GroupId) -> Result<Vec<(BlobId, BlobRow)>, IndexError> {
        let Some(group) = self.inner.host().ok().and_then(|host| host.group(group).ok()) else { return Ok(Vec::new()) };
        let mut named: Vec<(BlobId, BlobRow)> = Vec::new();
        loop {
            let page = group.index().reader().blob_rows(named.last().map(|(blob, _)| *blob), PAGE)?;
            if page.is_empty() {
                return Ok(named);
            }
            named.extend(page);
        }
    }
}
