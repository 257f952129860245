//! Makes the plan of a restore. It splits a shard only if that is more than a node's share or does not fit, and fills no
//! disk beyond the usual limit unless it has to: the hardware of a cluster that was full must be able to take its backup.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_wire::erasure::CodeWidth;
use holdfast_wire::heartbeat::{Layout, NodeInfo};
use holdfast_wire::id::{ClusterId, Epoch, GroupId, NodeId};
use holdfast_wire::placement::{GroupPlacement, ShardMap};
use holdfast_wire::trailing::TrailingField;

use super::fit::{Disks, Room, Shortage};
use super::plan::{PlannedGroup, RestorePlan};
use super::size::Size;
use super::source::{self, BackupGroup, BackupSummary};
use super::survey::Survey;
use super::target::Target;
use super::{RestoreConfig, RestoreError};
use crate::index::engine::MemoryEngine;
use crate::index::{Index, RootRecord};
use crate::node::log_start;
use crate::plan::targets::FULL;

/// Shards are split until this many fit on an average node, for each number in turn. With 0, only those that would
/// leave other nodes idle are split.
const PARTS_PER_NODE: [u64; 4] = [0, 4, 16, 64];
/// A shard up to this many bytes is not split only to keep nodes busy.
const SMALL_SHARD: u64 = if cfg!(test) { 8 << 20 } else { 1 << 30 };

/// Keeps what it has read of a backup, so that another attempt with other disks is cheap.
pub struct Planner<'a> {
    target: &'a Target<'a>,
    restore: &'a RestoreConfig,
    backup: BackupSummary,
    /// The backup's root group, in memory.
    root: Index,
    old: Arc<RootRecord>,
    /// The backup's groups, each with its entry in the old map.
    sources: Vec<(GroupPlacement, BackupGroup)>,
    nodes: Vec<NodeInfo>,
    erasure: bool,
    voters: usize,
    k: CodeWidth,
    surveys: BTreeMap<GroupId, Survey>,
}

/// A shard map and the content of its groups.
struct Division {
    layout: Layout,
    groups: BTreeMap<GroupId, PlannedGroup>,
}

impl Division {
    fn sizes(&self) -> BTreeMap<GroupId, Size> {
        self.groups.iter().map(|(id, group)| (*id, group.size)).collect()
    }
}

impl<'a> Planner<'a> {
    /// Reads the root group. `peers` has the name and address of every new node.
    pub async fn open(
        target: &'a Target<'a>,
        restore: &'a RestoreConfig,
        backup: BackupSummary,
        mut peers: Vec<(String, String)>,
    ) -> Result<Self, RestoreError> {
        let (config, failed) = (target.config, RestoreError::in_group(GroupId::ROOT));
        if restore.erasure == Some(true) && CodeWidth::for_voters(config.replicas.into()).is_none() {
            return Err(RestoreError::Uncodable(config.replicas));
        }
        let root = Index::open(Arc::new(MemoryEngine::new()), GroupId::ROOT).map_err(failed)?;
        let (mut installer, mut rows) = (root.install(), restore.source.rows(&backup.id.name, GroupId::ROOT));
        while let Some(chunk) = source::next(&mut rows).await? {
            installer.push(chunk).map_err(failed)?;
        }
        installer.finish().map_err(failed)?;
        let old = root.root().ok_or(RestoreError::NoGroup(GroupId::ROOT))?;
        let sources = backup.snapshots_of(&old.layout.map)?;
        peers.sort();
        let node = |(id, (name, address))| NodeInfo { id: NodeId(id), name, address, version: config.version.clone() };
        let nodes: Vec<NodeInfo> = (old.next_node.0..).zip(peers).map(node).collect();
        let erasure = restore.erasure.unwrap_or(root.erasure().enabled);
        let voters = nodes.len().min(config.replicas.into());
        let k = CodeWidth::for_voters(voters).filter(|_| erasure).unwrap_or_default();
        Ok(Self { target, restore, backup, root, old, sources, nodes, erasure, voters, k, surveys: BTreeMap::new() })
    }

    /// Plans the restore onto `disks`, with a new cluster ID and the current time. It lists no directories yet.
    pub async fn plan(&mut self, disks: &Disks) -> Result<RestorePlan, RestoreError> {
        let Division { layout, groups } = self.arrange(disks).await?;
        if self.k.is_coded()
            && !self.restore.allow_shared_zones
            && let Some(shard) = disks.exposed_shard(&layout)
        {
            return Err(RestoreError::Exposed(shard));
        }
        let seams = self.target.seams;
        let highest = self.backup.groups.iter().map(|group| group.index).max().unwrap_or(0);
        Ok(RestorePlan {
            cluster: ClusterId(seams.random.next_u128()),
            backup: self.backup.id.clone(),
            layout: Layout { version: log_start::after(highest, seams), ..layout },
            directories: BTreeMap::new(),
            groups,
            erasure: self.erasure,
            buckets: self.root.buckets().iter().map(|bucket| bucket.id).collect(),
            now_ms: seams.clock.unix_millis(),
            former_replicas: self.old.replicas,
            pauses_expiry: TrailingField(Some(true)),
        })
    }

    async fn arrange(&mut self, disks: &Disks) -> Result<Division, RestoreError> {
        let least = self.on_all_voters(self.sources.iter().map(|(_, group)| Size::at_least(group, self.k)).sum());
        let usual = disks.map(|room| (room as f64 * FULL) as u64);
        // Splitting gains nothing if every node holds every group.
        let divisions = if self.voters < self.nodes.len() { &PARTS_PER_NODE[..] } else { &PARTS_PER_NODE[..1] };
        // The last attempt measures every coded shard, because the summary gives only a loose bound for fragments.
        for (disks, measures_all) in [(&usual, false), (disks, false), (disks, self.k.is_coded())] {
            if disks.total().lacks(least) > 0 {
                continue;
            }
            for &parts in divisions {
                let limit = self.limit(disks, parts);
                self.survey(limit, measures_all).await?;
                let (division, disks) = (self.divide(limit), disks.clone());
                let place = move || {
                    let layout = disks.place(division.layout.clone(), &division.sizes())?;
                    Some(Division { layout, ..division })
                };
                if let Some(placed) = self.target.lane.run(place).await {
                    return Ok(placed);
                }
            }
        }
        Err(self.shortage(disks, divisions).await.into())
    }

    async fn shortage(&self, disks: &Disks, divisions: &[u64]) -> Shortage {
        let all = self.on_all_voters(self.divide(None).groups.values().map(|group| group.size).sum());
        let (needed, lacking) = (all.files.saturating_add(all.index), disks.total().lacks(all));
        if lacking > 0 {
            return Shortage::Total { needed, lacking, nodes: self.nodes.len(), voters: self.voters, k: self.k };
        }
        let tried: Vec<Division> = divisions.iter().map(|parts| self.divide(self.limit(disks, *parts))).collect();
        let disks = disks.clone();
        let measure = move || {
            let lacks = tried.iter().map(|division| (disks.lack_each(&division.layout, &division.sizes()), division));
            let (each, best) = lacks.min_by_key(|(each, _)| *each).expect("there is always the undivided map");
            let sizes = best.groups.values().map(|group| (group.size.files + group.size.index, group.source));
            let (bytes, largest) = sizes.max().unwrap_or_default();
            Shortage::Uneven { each, largest, bytes }
        };
        self.target.lane.run(measure).await
    }

    fn on_all_voters(&self, size: Size) -> Size {
        std::iter::repeat_n(size, self.voters).sum()
    }

    /// The room for one shard if an average node is to hold `parts` of them.
    fn limit(&self, disks: &Disks, parts: u64) -> Option<Room> {
        let nodes = self.nodes.len() as u64;
        if parts > 0 {
            return Some(disks.total().map(|room| room / (parts * nodes)));
        }
        let all = self.on_all_voters(self.sources.iter().map(|(_, group)| Size::at_most(group, self.k)).sum());
        let share = all.files.saturating_add(all.index) / nodes;
        (self.voters < self.nodes.len()).then_some(Room { blobs: share.max(SMALL_SHARD), index: None })
    }

    /// Surveys the shards that exceed `limit`, or all that have blobs.
    async fn survey(&mut self, limit: Option<Room>, all: bool) -> Result<(), RestoreError> {
        for (place, group) in &self.sources {
            let bound = Size::at_most(group, self.k);
            let is_needed = all && group.blobs > 0 || limit.is_some_and(|limit| limit.lacks(bound) > 0);
            if let Some(range) = place.range.filter(|_| is_needed && !self.surveys.contains_key(&group.id)) {
                let (source, name, id) = (&self.restore.source, &self.backup.id.name, group.id);
                self.target.progress.begin(
                    format!("planning the restore of backup {name}: measuring shard {id}"),
                    0,
                    0,
                );
                let survey = Survey::take(|| source.rows(name, id), (id, range), bound, self.k, &self.target.lane);
                self.surveys.insert(id, survey.await?);
            }
        }
        Ok(())
    }

    /// A map without voters, in which the surveyed shards are split to `limit`. A shard's first part keeps its ID.
    fn divide(&self, limit: Option<Room>) -> Division {
        let (mut places, mut groups, mut new_ids) = (Vec::new(), BTreeMap::new(), self.root.next_shard().0..);
        for (place, source) in &self.sources {
            let bound = Size::at_most(source, self.k);
            let parts: Vec<_> = match self.surveys.get(&source.id) {
                None => vec![(place.range, bound)],
                Some(survey) => {
                    let parts = survey.divide(|size| limit.is_none_or(|limit| limit.lacks(size.capped(bound)) == 0));
                    parts.into_iter().map(|(range, size)| (Some(range), size.capped(bound))).collect()
                }
            };
            let (is_part, ids) = (parts.len() > 1, std::iter::once(source.id.0).chain(&mut new_ids));
            for ((range, size), id) in parts.into_iter().zip(ids) {
                let (group, size) = (GroupId(id), size.with_directories());
                places.push(GroupPlacement { group, range, epoch: Epoch(place.epoch.0 + 1), voters: Vec::new() });
                groups
                    .insert(group, PlannedGroup { source: source.id, source_bytes: source.rows_bytes, is_part, size });
            }
        }
        places.sort_by_key(|place| place.group);
        let map = ShardMap { epoch: Epoch(self.old.layout.map.epoch.0 + 1), groups: places };
        let (nodes, copies) = (self.nodes.clone(), self.target.config.replicas);
        Division { layout: Layout { version: 0, nodes, draining: Vec::new(), map, copies }, groups }
    }
}
