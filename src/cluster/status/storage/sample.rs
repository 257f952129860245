//! What the root group and the nodes have reported about storage, arranged by shard.

use std::collections::BTreeMap;

use holdfast_wire::balance::{NodeFigures, SharedBytes};
use holdfast_wire::erasure::{CodeWidth, ErasureSetting, ShardStorage};
use holdfast_wire::id::GroupId;

use crate::cluster::status::RaftGroupView;

/// The switch of erasure coding and the figures of the nodes, at about one moment.
#[derive(Clone, Debug, Default)]
pub struct StorageSample {
    /// `None` if the root group has not reported it yet.
    pub setting: Option<ErasureSetting>,
    /// By node id, of the nodes that have responded.
    pub nodes: BTreeMap<u64, NodeFigures>,
}

/// The reports of one shard's members.
pub(super) struct ShardReport<'a> {
    /// By node id: the size of the shard's data in bytes, without `shared`, and how the member stores it if it uses
    /// erasure coding.
    pub members: BTreeMap<u64, (u64, Option<&'a ShardStorage>)>,
    /// What the objects add to that size by sharing data. It is zero if no member has counted it.
    pub shared: SharedBytes,
    /// Whether no member has counted the shared data, and one is doing so.
    pub is_counting: bool,
    /// The padding of one parity seat's fragments in bytes. It is zero if no member has counted it.
    pub padding: u64,
}

impl StorageSample {
    /// Whether anything shows that erasure coding is or has been on.
    pub fn was_ever_on(&self) -> bool {
        self.setting.is_some_and(|setting| setting.enabled || setting.since_ms > 0)
            || self.nodes.values().any(|figures| figures.storage.0.as_ref().is_some_and(|shards| !shards.is_empty()))
    }

    /// Former members are left out, because their state no longer follows the shard's.
    pub(super) fn shard(&self, group: &RaftGroupView) -> ShardReport<'_> {
        let reports = group.voters.iter().chain(&group.arriving).filter_map(|id| {
            let figures = self.nodes.get(id)?;
            Some((*id, entry_of(group, Some(&figures.groups), |size| size.group)?.bytes, figures))
        });
        let own_shared = |figures: &NodeFigures| {
            entry_of(group, figures.shared.0.as_ref(), |(shard, _)| *shard).map(|(_, shared)| *shared)
        };
        let counted = reports.clone().filter_map(|(_, bytes, figures)| Some((bytes, own_shared(figures)?)));
        let shared = counted.max_by_key(|(bytes, _)| *bytes).map(|(_, shared)| shared);
        let is_counting = shared.is_none() && reports.clone().any(|(_, _, figures)| figures.shared.0.is_some());
        let shared = shared.unwrap_or_default();
        let own_padding = |figures: &NodeFigures| {
            entry_of(group, figures.padding.0.as_ref(), |(shard, _)| *shard).map(|(_, bytes)| *bytes)
        };
        let padding = reports.clone().filter_map(|(_, _, figures)| own_padding(figures)).max().unwrap_or(0);
        let members = reports.map(|(id, bytes, figures)| {
            let storage = entry_of(group, figures.storage.0.as_ref(), |storage| storage.group);
            let SharedBytes { coded, copied } = own_shared(figures).unwrap_or(shared);
            (id, (bytes.saturating_sub(coded + copied), storage))
        });
        ShardReport { members: members.collect(), shared, is_counting, padding }
    }
}

/// Finds a group in one of a node's lists, which are in ascending order.
fn entry_of<'a, T>(group: &RaftGroupView, list: Option<&'a Vec<T>>, id: fn(&T) -> GroupId) -> Option<&'a T> {
    list?.get(list?.binary_search_by_key(&GroupId(group.id), id).ok()?)
}

impl<'a> ShardReport<'a> {
    pub fn storage_of(&self, node: u64) -> Option<&'a ShardStorage> {
        self.members.get(&node)?.1
    }

    pub fn has_seats(&self) -> bool {
        self.storages().any(|storage| !storage.coding.seats.is_empty())
    }

    /// The log index of the last change of seats or codes, if the shard has seats but no blob is coded.
    pub fn decoded_at(&self) -> Option<u64> {
        let coding = &self.newest()?.coding;
        (!coding.seats.is_empty() && coding.coded.is_empty()).then_some(coding.changed)
    }

    /// The size of the shard's data in bytes, with shared data counted once. A member that is catching up reports less than the others.
    pub fn bytes(&self) -> u64 {
        self.members.values().map(|(bytes, _)| *bytes).max().unwrap_or(0)
    }

    /// The part of [`bytes`](Self::bytes) that is coded.
    pub fn coded_bytes(&self) -> u64 {
        let coded = self.newest().into_iter().flat_map(|storage| storage.coding.coded.values());
        coded.map(|usage| usage.bytes).sum::<u64>().min(self.bytes())
    }

    /// The largest number of fragments that any blob needs.
    pub fn widest_code(&self) -> CodeWidth {
        self.newest().and_then(|storage| storage.coding.coded.keys().max().copied()).unwrap_or_default()
    }

    /// The bytes that a member has on its disk, or should have if it does not report.
    pub fn stored_by(&self, node: u64) -> u64 {
        match self.members.get(&node) {
            Some((bytes, storage)) => storage.map_or(*bytes, |storage| storage.stored_bytes(*bytes)),
            None => self.share(),
        }
    }

    /// The bytes that a member has on its disk once it has reduced all its copies of coded blobs.
    pub fn share(&self) -> u64 {
        let reduced = self.newest().map(|storage| ShardStorage { unreduced_bytes: 0, ..storage.clone() });
        reduced.map_or(self.bytes(), |storage| storage.stored_bytes(self.bytes()))
    }

    fn newest(&self) -> Option<&'a ShardStorage> {
        self.storages().max_by_key(|storage| storage.coding.changed)
    }

    fn storages(&self) -> impl Iterator<Item = &'a ShardStorage> {
        self.members.values().filter_map(|(_, storage)| *storage)
    }
}
