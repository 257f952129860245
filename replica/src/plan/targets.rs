//! Chooses the nodes for copies that a group needs regardless of load.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::balance::PlacementObstacle;
use holdfast_wire::heartbeat::Layout;
use holdfast_wire::id::{GroupId, NodeId};

use super::board::FULL;
use super::{GroupReport, NodeReport};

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
    /// `None` while the group has no live leader.
    pub fn report(&self, group: GroupId) -> Option<&'a GroupReport> {
        self.groups.binary_search_by_key(&group, |report| report.group).ok().map(|at| &self.groups[at])
    }

    pub fn live(&self) -> BTreeSet<NodeId> {
        self.nodes.iter().map(|report| report.node).collect()
    }
}

/// New voters for the shard map, by group.
pub type VoterChanges = BTreeMap<GroupId, Vec<NodeId>>;

struct CopyTarget<'a> {
    report: &'a NodeReport,
    /// The bytes that the map assigns to the node, and the part of them that has yet to arrive.
    assigned: f64,
    incoming: f64,
    copies: u64,
    /// The number of copies that have yet to arrive.
    entering: u32,
}

impl CopyTarget<'_> {
    fn has_room(&self, bytes: f64) -> bool {
        let NodeReport { has, free, .. } = self.report;
        let (limit, arriving) = (FULL * has.disk, self.incoming + bytes);
        let fits_disk = has.disk - free + arriving <= limit || arriving < NEGLIGIBLE * free;
        has.disk == 0.0 || self.assigned + bytes <= limit && fits_disk
    }

    fn load(&self) -> (u64, u64) {
        let disk = self.report.has.disk;
        let step = if disk > 0.0 { self.assigned / disk / DISK_STEP } else { 0.0 };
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
pub(super) struct CopyTargets<'a> {
    nodes: BTreeMap<NodeId, CopyTarget<'a>>,
    /// A node without an entry, or with an empty one, is a zone of its own.
    zones: BTreeMap<NodeId, &'a str>,
}

impl<'a> CopyTargets<'a> {
    pub fn new(input: PlanInput<'a>) -> Self {
        let open = input.nodes.iter().filter(|report| !input.layout.draining.contains(&report.node));
        let empty = |report: &'a NodeReport| {
            (report.node, CopyTarget { report, assigned: 0.0, incoming: 0.0, copies: 0, entering: 0 })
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

    /// Reserves `bytes` on the best node to join `voters`: the least loaded one in the zone that has the fewest of
    /// them. That zone may have at most `zone_limit` voters afterwards.
    pub fn reserve(&mut self, voters: &[NodeId], bytes: f64, zone_limit: usize) -> Result<NodeId, PlacementObstacle> {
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
        let best = roomy.map(|(neighbours, node, target)| (neighbours, target.load(), node)).min();
        let (.., node) = best.ok_or(PlacementObstacle::NoRoom)?;
        self.nodes.entry(node).and_modify(|target| target.add(bytes, false));
        Ok(node)
    }
}
