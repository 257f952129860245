//! What a running node tells those who audit it: tests, simulations, operators with doubts.

use std::collections::BTreeSet;

use holdfast_wire::id::{BlobId, ClusterId, GroupId, NodeId};
use holdfast_wire::placement::HashRange;

use super::Node;
use crate::index::{IndexError, SplitUnderWay};
use crate::raft::types::Members;

/// Rows read in one go.
const PAGE: usize = 1000;

/// How far a split has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SplitStep {
    /// It stands in root's log.
    Ordered,
    /// The shard's members copy its rows.
    Preparing,
    /// There is no way back.
    Decided,
    /// Both halves are in force.
    Applied,
    /// The new shard runs, and the map has yet to show it.
    Started,
}

impl Node {
    /// How far the split that is under way has come on this node, if it is in root.
    pub fn split_step(&self) -> Option<SplitStep> {
        let host = self.inner.host().ok()?;
        let SplitUnderWay { split, round } = host.group(GroupId::ROOT).ok()?.index().split_under_way()?;
        Some(match host.group(split.parent) {
            _ if host.group(split.child).is_ok() => SplitStep::Started,
            Ok(parent) if parent.index().last_split() == Some(split) => SplitStep::Applied,
            _ if round > 0 => SplitStep::Decided,
            Ok(parent) if parent.index().planned() == Some(split) => SplitStep::Preparing,
            _ => SplitStep::Ordered,
        })
    }

    /// The points that a shard holds here.
    pub fn range_of(&self, shard: GroupId) -> Option<HashRange> {
        self.inner.host().ok()?.group(shard).ok()?.index().range()
    }

    /// The objects of a shard here.
    pub fn objects_of(&self, shard: GroupId) -> u64 {
        let usages = self.inner.host().and_then(|host| host.group(shard)).map(|shard| shard.index().usages());
        usages.iter().flatten().map(|one| one.usage.weight().objects).sum()
    }

    /// Its id, once it has one and its groups run.
    pub fn id(&self) -> Option<NodeId> {
        self.inner.host().ok().map(|host| host.id())
    }

    /// The id of its cluster, once its groups run.
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.inner.host().ok().map(|host| host.identity().cluster)
    }

    /// A group's voters as of its last applied entry: one set, or two during a joint change.
    pub fn applied_voters(&self, group: GroupId) -> Option<Vec<BTreeSet<NodeId>>> {
        let applied = self.inner.host().ok()?.group(group).ok()?.index().applied();
        Members::decode(&applied.membership).ok().map(|members| members.voters)
    }

    /// Whether this node finds a blob of `shard` that is stored in the directory of `under`. `None` if it does not run the shard.
    pub fn finds_under(&self, shard: GroupId, under: GroupId) -> Option<bool> {
        let host = self.inner.host().ok()?;
        host.group(shard).ok()?;
        Some(host.blobs().searches(shard, under))
    }

    /// The last entry that a group has applied: its place, and a hash over all changes up to there. `None` before the
    /// first.
    pub fn applied_hash(&self, group: GroupId) -> Option<(u64, u64)> {
        self.inner.host().ok()?.group(group).ok()?.applied_hash()
    }

    /// The shard that a shard was split off, and by which entry there.
    pub fn born_of(&self, group: GroupId) -> Option<(GroupId, u64)> {
        let (parent, at) = self.inner.host().ok()?.group(group).ok()?.index().lineage().parent?;
        Some((parent, at.index))
    }

    /// A digest of each group's whole state, and the place up to which it is applied there: equal for replicas at the
    /// same place. Reads everything: for tests and audits.
    pub fn digests(&self) -> Vec<(GroupId, u64, u64)> {
        let groups = self.inner.host().map(|host| host.groups()).unwrap_or_default();
        groups.iter().filter_map(|group| group.digest().map(|(place, digest)| (group.id(), place, digest))).collect()
    }

    /// The blobs that a group's entries name here, and their lengths. Empty for a group that is not here.
    ///
    /// # Errors
    /// When the index cannot be read.
    pub fn named_blobs(&self, group: GroupId) -> Result<Vec<(BlobId, u64)>, IndexError> {
        let Some(group) = self.inner.host().ok().and_then(|host| host.group(group).ok()) else { return Ok(Vec::new()) };
        let mut named: Vec<(BlobId, u64)> = Vec::new();
        loop {
            let page = group.index().blobs(named.last().map(|(blob, _)| *blob), PAGE)?;
            if page.is_empty() {
                return Ok(named);
            }
            named.extend(page);
        }
    }
}
