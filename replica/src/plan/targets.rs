//! Chooses the new home of a copy. The bootstrap, joins, drains, removals, replacements, growth and the repair of
//! zones all call [`CopyTargets::choose`]. A move for load has to pass the same test for room, and never concentrates a
//! group.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::balance::PlacementObstacle;
use holdfast_wire::heartbeat::Layout;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::planted::PlantedBug;
use serde::{Deserialize, Serialize};

use super::{GroupReport, NodeReport};

/// A node is avoided above this utilization of disk, memory or CPU. No new copy may fill a disk beyond it.
pub const FULL: f64 = 0.8;
/// A copy that is on its way is sent elsewhere if it would fill the disk beyond this. The gap to [`FULL`] lets a shard
/// grow while it moves.
const OVERFULL: f64 = 0.9;
/// Disks whose utilization lies within one such step count as equally full.
const DISK_STEP: f64 = 0.1;
/// A disk that other data fills beyond [`FULL`] still receives copies that take less than this share of its free space.
const NEGLIGIBLE: f64 = 0.01;

/// The cluster in one round of planning.
#[derive(Clone, Copy)]
pub struct PlanInput<'a> {
    pub layout: &'a Layout,
    /// The live nodes.
    pub nodes: &'a [NodeReport],
    /// The groups that have a live leader, sorted by ID.
    pub groups: &'a [GroupReport],
    /// The last known zone of each node. Only those of the nodes that are down are used.
    pub zones: &'a BTreeMap<NodeId, String>,
    /// The reason why no group may get a new copy.
    pub hold: Option<PlacementObstacle>,
    /// The shard that is being split.
    pub splitting: Option<GroupId>,
}

impl<'a> PlanInput<'a> {
    /// A cluster in which nothing is on hold, and nothing is known about the nodes that are down.
    pub fn new(layout: &'a Layout, nodes: &'a [NodeReport], groups: &'a [GroupReport]) -> Self {
        static NO_ZONES: BTreeMap<NodeId, String> = BTreeMap::new();
        Self { layout, nodes, groups, zones: &NO_ZONES, hold: None, splitting: None }
    }

    /// `None` while the group has no live leader.
    pub fn report(&self, group: GroupId) -> Option<&'a GroupReport> {
        self.groups.binary_search_by_key(&group, |report| report.group).ok().map(|at| &self.groups[at])
    }

    /// The bytes of one copy or set of fragments; 0 while the group has no live leader.
    pub fn size(&self, group: GroupId) -> f64 {
        self.report(group).map_or(0.0, |report| report.takes.disk)
    }

    /// The reason why no drain may order a new copy. A pause stops only what the cluster decides by itself.
    pub fn hold_on_drains(&self) -> Option<PlacementObstacle> {
        self.hold.filter(|hold| *hold != PlacementObstacle::Paused)
    }

    pub fn live(&self) -> BTreeSet<NodeId> {
        self.nodes.iter().map(|report| report.node).collect()
    }
}

/// New voters for the shard map, by group.
pub type VoterChanges = BTreeMap<GroupId, Vec<NodeId>>;

/// How many of a group's voters may fail without costing it its quorum or its coded objects.
pub fn may_fail(voters: usize) -> usize {
    voters.saturating_sub(1) / 2
}

/// Puts `to` in the place of `from`, and keeps the voters sorted.
pub(super) fn exchange(voters: &mut [NodeId], from: NodeId, to: NodeId) {
    voters.iter_mut().filter(|voter| **voter == from).for_each(|voter| *voter = to);
    voters.sort_unstable();
}

/// Whether a change may make the loss of one zone worse for a group, if no node avoids that.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SharedZones {
    #[default]
    Refused,
    Allowed,
}

impl SharedZones {
    pub fn allowed_if(allowed: bool) -> Self {
        if allowed { Self::Allowed } else { Self::Refused }
    }
}

#[derive(Clone)]
struct CopyTarget<'a> {
    report: &'a NodeReport,
    /// The size of the disk in bytes; 0 if it is unknown.
    disk: f64,
    /// The bytes that the map assigns to the node, and the part of them that has yet to arrive.
    assigned: f64,
    incoming: f64,
    copies: u64,
    /// The number of copies that have yet to arrive.
    entering: u32,
}

impl CopyTarget<'_> {
    fn has_room(&self, bytes: f64) -> bool {
        let (free, limit, arriving) = (self.report.free, FULL * self.disk, self.incoming + bytes);
        let fits_disk = self.disk - free + arriving <= limit || arriving < NEGLIGIBLE * free;
        self.disk == 0.0 || self.assigned + bytes <= limit && fits_disk
    }

    /// How full the disk would be with `bytes` more, and then the number of copies for the node's weight.
    fn load(&self, bytes: f64) -> (u64, u64) {
        let step = if self.disk > 0.0 { (self.assigned + bytes) / self.disk / DISK_STEP } else { 0.0 };
        (step as u64, self.copies * 1000 / u64::from(self.report.weight.max(1)))
    }

    fn add(&mut self, bytes: f64, arrived: bool) {
        self.assigned += bytes;
        self.copies += 1;
        if !arrived {
            self.incoming += bytes;
            self.entering += 1;
        }
    }
}

/// The live nodes that are not draining, with the copies that they have and that are reserved on them.
#[derive(Clone)]
pub(super) struct CopyTargets<'a> {
    nodes: BTreeMap<NodeId, CopyTarget<'a>>,
    /// A node without an entry, or with an empty one, is a zone of its own.
    zones: BTreeMap<NodeId, &'a str>,
}

impl<'a> CopyTargets<'a> {
    pub fn new(input: PlanInput<'a>) -> Self {
        let open = input.nodes.iter().filter(|report| !input.layout.draining.contains(&report.node));
        let ignores_space = PlantedBug::SpaceIgnored.is_planted();
        let empty = |report: &'a NodeReport| {
            let disk = if ignores_space { 0.0 } else { report.has.disk };
            (report.node, CopyTarget { report, disk, assigned: 0.0, incoming: 0.0, copies: 0, entering: 0 })
        };
        let mut nodes: BTreeMap<_, _> = open.map(empty).collect();
        for place in &input.layout.map.groups {
            let report = input.report(place.group);
            for voter in &place.voters {
                if let Some(target) = nodes.get_mut(voter) {
                    let bytes = report.map_or(0.0, |report| report.takes.disk);
                    target.add(bytes, report.is_none_or(|report| report.voters.contains(voter)));
                }
            }
        }
        let mut zones = BTreeMap::new();
        // In a cluster that has only one zone, a node whose zone is unknown must not look like a second one.
        if let [first, others @ ..] = input.nodes
            && others.iter().all(|other| other.zone == first.zone)
        {
            zones.extend(input.layout.nodes.iter().map(|node| (node.id, &first.zone[..])));
        }
        zones.extend(input.zones.iter().map(|(node, zone)| (*node, &zone[..])));
        zones.extend(input.nodes.iter().map(|report| (report.node, &report.zone[..])));
        if PlantedBug::ZonesIgnored.is_planted() {
            zones.clear();
        }
        Self { nodes, zones }
    }

    /// How many of `voters` are in the zone of `node`.
    pub fn in_zone_of(&self, voters: &[NodeId], node: NodeId) -> usize {
        let zone = self.zones.get(&node).filter(|zone| !zone.is_empty());
        voters.iter().filter(|voter| **voter == node || zone.is_some() && self.zones.get(*voter) == zone).count()
    }

    /// The number of copies that a node is receiving or has reserved.
    pub fn entering(&self, node: NodeId) -> u32 {
        self.nodes.get(&node).map_or(0, |target| target.entering)
    }

    /// The most of `voters` that one zone has.
    pub fn in_fullest_zone(&self, voters: &[NodeId]) -> usize {
        voters.iter().map(|voter| self.in_zone_of(voters, *voter)).max().unwrap_or(0)
    }

    /// Whether a node can take another copy of `bytes`.
    pub fn has_room(&self, node: NodeId, bytes: f64) -> bool {
        self.nodes.get(&node).is_some_and(|target| target.has_room(bytes))
    }

    /// Whether a node cannot be expected to store the copies that it is receiving.
    pub fn is_overfull(&self, node: NodeId) -> bool {
        let is_overfull =
            |target: &CopyTarget<'_>| target.report.free == 0.0 || target.assigned > OVERFULL * target.disk;
        self.nodes.get(&node).is_some_and(|target| target.disk > 0.0 && is_overfull(target))
    }

    /// The best node with room for `bytes` to join `voters`. It is in the zone that has the fewest of them, which may
    /// have at most `zone_limit` afterwards. Among such nodes the lowest `rank` wins, and then the lowest load.
    pub fn choose<R: Ord>(
        &self,
        voters: &[NodeId],
        bytes: f64,
        zone_limit: usize,
        rank: impl Fn(NodeId) -> R,
    ) -> Result<NodeId, PlacementObstacle> {
        let spare = self.nodes.iter().filter(|(node, _)| !voters.contains(node));
        let mut spare: Vec<_> = spare.map(|(node, target)| (self.in_zone_of(voters, *node), *node, target)).collect();
        if spare.is_empty() {
            return Err(PlacementObstacle::NoSpareNode);
        }
        spare.retain(|(neighbours, ..)| *neighbours < zone_limit);
        if spare.is_empty() {
            return Err(PlacementObstacle::Zones);
        }
        let roomy = spare.into_iter().filter(|(.., target)| target.has_room(bytes));
        let best = roomy.map(|(neighbours, node, target)| (neighbours, rank(node), target.load(bytes), node)).min();
        best.map(|(.., node)| node).ok_or(PlacementObstacle::NoRoom)
    }

    /// Counts a copy of `bytes` that is to arrive on a node.
    pub fn assign(&mut self, node: NodeId, bytes: f64) {
        self.nodes.entry(node).and_modify(|target| target.add(bytes, false));
    }

    /// Counts `bytes` that will be freed on a node before any later copy arrives.
    pub fn release(&mut self, node: NodeId, bytes: f64) {
        self.nodes.entry(node).and_modify(|target| {
            target.assigned -= bytes;
            target.incoming -= bytes;
        });
    }

    /// Chooses the node that joins `voters`, and assigns the copy to it.
    pub fn reserve(&mut self, voters: &[NodeId], bytes: f64, zone_limit: usize) -> Result<NodeId, PlacementObstacle> {
        let node = self.choose(voters, bytes, zone_limit, |_| ())?;
        self.assign(node, bytes);
        Ok(node)
    }

    /// How many of `voters` a zone may have once `leaving` have successors: as many as a zone of those had, or as many
    /// as may fail.
    pub fn zone_limit(&self, voters: &[NodeId], leaving: &[NodeId], shared: SharedZones) -> usize {
        let had = leaving.iter().filter(|node| voters.contains(node)).map(|node| self.in_zone_of(voters, *node));
        match shared {
            SharedZones::Refused => had.fold(may_fail(voters.len()), usize::max),
            SharedZones::Allowed => usize::MAX,
        }
    }

    /// Reserves the successor of the voter `leaving`.
    pub fn reserve_successor(
        &mut self,
        voters: &[NodeId],
        leaving: NodeId,
        bytes: f64,
        shared: SharedZones,
    ) -> Result<NodeId, PlacementObstacle> {
        let zone_limit = self.zone_limit(voters, &[leaving], shared);
        let staying: Vec<NodeId> = voters.iter().copied().filter(|voter| *voter != leaving).collect();
        let own = self.nodes.remove(&leaving);
        let successor = self.reserve(&staying, bytes, zone_limit);
        self.nodes.extend(own.map(|target| (leaving, target)));
        successor
    }

    /// Reserves further voters, and returns all `wanted` ones. A group that survives the loss of any zone still does.
    ///
    /// Zones are shared only for lack of nodes, never for lack of room. A shard may grow days after the command, when
    /// the disks are fuller than the operator has seen them.
    pub fn reserve_further(
        &mut self,
        voters: &[NodeId],
        wanted: usize,
        bytes: f64,
        shared: SharedZones,
    ) -> Result<Vec<NodeId>, PlacementObstacle> {
        let survives = self.in_fullest_zone(voters) <= may_fail(voters.len());
        let zone_limit = if survives { may_fail(wanted) } else { usize::MAX };
        let mut voters = voters.to_vec();
        while voters.len() < wanted {
            let node = match self.reserve(&voters, bytes, zone_limit) {
                Err(PlacementObstacle::Zones) if shared == SharedZones::Allowed => {
                    self.reserve(&voters, bytes, usize::MAX)
                }
                within_limit => within_limit,
            };
            voters.push(node?);
        }
        voters.sort_unstable();
        Ok(voters)
    }
}
