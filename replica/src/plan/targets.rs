//! Chooses the new home of a copy. The bootstrap, joins, drains, removals, replacements, growth and the repair of
//! the spread all call [`CopyTargets::choose`]. A move for load has to pass the same test for room, and never concentrates a
//! group.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::balance::{FailureDomain, PlacementObstacle};
use holdfast_wire::heartbeat::Layout;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::placement::GroupPlacement;
use holdfast_wire::planted::PlantedBug;
use serde::{Deserialize, Serialize};

use super::domains::{Crowding, Locations, VoterCounts, may_fail};
use super::{GroupReport, NodeReport};

/// A node is avoided above this utilization of disk, memory or CPU. No new copy may fill a disk beyond it.
pub const FULL: f64 = 0.8;
/// A copy that is on its way is sent elsewhere if it would fill the disk beyond this. The gap to [`FULL`] lets a shard
/// grow while it moves.
const OVERFULL: f64 = 0.9;
/// Disks whose utilization lies within one such step count as equally full.
const DISK_STEP: f64 = 0.1;
/// A disk that other data fills beyond [`FULL`] still receives copies that take less than this share of its free space.
pub(super) const NEGLIGIBLE: f64 = 0.01;

/// The cluster in one round of planning.
#[derive(Clone, Copy)]
pub struct PlanInput<'a> {
    pub layout: &'a Layout,
    /// The live nodes.
    pub nodes: &'a [NodeReport],
    /// The groups that have a live leader, sorted by ID.
    pub groups: &'a [GroupReport],
    /// The last known failure domain of each node. Only those of the nodes that are down are used.
    pub domains: &'a BTreeMap<NodeId, FailureDomain>,
    /// The reason why the cluster orders no new copy by itself. It does not stop drains.
    pub hold: Option<PlacementObstacle>,
    /// The shards that are being split.
    pub splitting: &'a [GroupId],
}

impl<'a> PlanInput<'a> {
    /// A cluster in which nothing is on hold, and nothing is known about the nodes that are down.
    pub fn new(layout: &'a Layout, nodes: &'a [NodeReport], groups: &'a [GroupReport]) -> Self {
        static UNKNOWN: BTreeMap<NodeId, FailureDomain> = BTreeMap::new();
        Self { layout, nodes, groups, domains: &UNKNOWN, hold: None, splitting: &[] }
    }

    /// `None` while the group has no live leader.
    pub fn report(&self, group: GroupId) -> Option<&'a GroupReport> {
        self.groups.binary_search_by_key(&group, |report| report.group).ok().map(|at| &self.groups[at])
    }

    /// The bytes of one copy or set of fragments; 0 while the group has no live leader.
    pub fn size(&self, group: GroupId) -> f64 {
        self.report(group).map_or(0.0, |report| report.takes.disk)
    }

    pub fn live(&self) -> BTreeSet<NodeId> {
        self.nodes.iter().map(|report| report.node).collect()
    }

    /// The shard map's groups, largest first. Those have the fewest possible homes, so they choose first.
    pub fn largest_first(&self) -> Vec<&'a GroupPlacement> {
        let mut places: Vec<_> = self.layout.map.groups.iter().collect();
        places.sort_by_cached_key(|place| Reverse(self.size(place.group) as u64));
        places
    }

    fn locations(&self) -> Locations {
        // If all live nodes share a zone or a machine, a node whose own is unknown must not look like a second one.
        let common = |name: fn(&FailureDomain) -> &str| match self.nodes {
            [first, others @ ..] if others.iter().all(|it| name(&it.domain) == name(&first.domain)) => {
                name(&first.domain)
            }
            _ => "",
        };
        let (zone, machine) = (common(|domain| &domain.zone), common(|domain| &domain.machine));
        let assumed = self.layout.nodes.iter().map(|node| (node.id, zone, machine));
        let remembered = self.domains.iter().map(|(node, domain)| (*node, domain));
        let known = remembered.chain(self.nodes.iter().map(|report| (report.node, &report.domain)));
        let all = assumed.chain(known.map(|(node, domain)| (node, &domain.zone[..], &domain.machine[..])));
        let (no_zones, no_machines) = (PlantedBug::ZonesIgnored.is_planted(), PlantedBug::MachinesIgnored.is_planted());
        Locations::new(all.map(|(node, zone, machine)| {
            (node, if no_zones { "" } else { zone }, if no_machines { "" } else { machine })
        }))
    }
}

/// New voters for the shard map, by group.
pub type VoterChanges = BTreeMap<GroupId, Vec<NodeId>>;

/// Puts `to` in the place of `from`, and keeps the voters sorted.
pub fn exchange(voters: &mut [NodeId], from: NodeId, to: NodeId) {
    voters.iter_mut().filter(|voter| **voter == from).for_each(|voter| *voter = to);
    voters.sort_unstable();
}

/// Whether a change may make the loss of one zone or machine worse for a group, if no node avoids that.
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

/// How far a new copy may concentrate its group.
#[derive(Clone, Copy, Debug)]
pub(super) struct SpreadLimit {
    /// The number of voters that the group is to have.
    voters: usize,
    /// The most of them that the zone and the machine of a new voter may have.
    most: VoterCounts,
    purpose: CopyPurpose,
}

impl SpreadLimit {
    /// The group survives the loss of a new voter's zone.
    pub fn safe(voters: usize) -> Self {
        Self { voters, most: VoterCounts::both(may_fail(voters)), purpose: CopyPurpose::Move }
    }

    pub fn for_purpose(self, purpose: CopyPurpose) -> Self {
        Self { purpose, ..self }
    }
}

/// Why a node gets a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CopyPurpose {
    /// No copy is missing, so the emptiest disk takes it, where it can stay.
    Move,
    /// A copy is lost. Of the places that are equally safe, the disk with the least to receive takes it, so that all
    /// disks write at once. Rebalancing spreads the group evenly afterwards.
    Rebuild,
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
        self.disk == 0.0 || self.assigned + bytes <= limit && fits_disk && arriving <= self.report.index_room
    }

    /// How full the disk would be with `bytes` more, and then the number of copies for the node's weight.
    fn load(&self, bytes: f64) -> (u64, u64) {
        let step = if self.disk > 0.0 { (self.assigned + bytes) / self.disk / DISK_STEP } else { 0.0 };
        (step as u64, self.copies * 1000 / u64::from(self.report.weight.max(1)))
    }

    /// For a rebuild, the bytes and the copies that the node has yet to receive.
    fn backlog(&self, purpose: CopyPurpose) -> Option<(u64, u32)> {
        (purpose == CopyPurpose::Rebuild).then_some((self.incoming as u64, self.entering))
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
    pub locations: Locations,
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
        Self { nodes, locations: input.locations() }
    }

    /// How bad `node` is as a place beside `others`, which are all other voters of a group.
    pub fn crowding(&self, others: &[NodeId], node: NodeId) -> Crowding {
        self.locations.shared_with(others, node).crowding(others.len() + 1)
    }

    /// The number of copies that a node is receiving or has reserved.
    pub fn entering(&self, node: NodeId) -> u32 {
        self.nodes.get(&node).map_or(0, |target| target.entering)
    }

    /// How full a node's disk would be with `bytes` more, in steps of [`DISK_STEP`].
    pub fn fill(&self, node: NodeId, bytes: f64) -> u64 {
        self.nodes.get(&node).map_or(0, |target| target.load(bytes).0)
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

    /// The best node with room for `bytes` to join `voters` within `limit`. It is in the least [crowded](Crowding)
    /// place, unless it is for a [rebuild](CopyPurpose::Rebuild). Among such nodes the lowest `rank` wins, and
    /// then the lowest load.
    pub fn choose<R: Ord>(
        &self,
        voters: &[NodeId],
        bytes: f64,
        limit: SpreadLimit,
        rank: impl Fn(NodeId) -> R,
    ) -> Result<NodeId, PlacementObstacle> {
        let taken: Vec<_> = voters.iter().map(|voter| self.locations.of(*voter)).collect();
        let shared = |node: NodeId| self.locations.of(node).shared_with(taken.iter().copied());
        let spare = self.nodes.iter().filter(|(node, _)| !voters.contains(node));
        let mut spare: Vec<_> = spare.map(|(node, target)| (shared(*node), *node, target)).collect();
        if spare.is_empty() {
            return Err(PlacementObstacle::NoSpareNode);
        }
        spare.retain(|(shared, ..)| shared.zone < limit.most.zone && shared.machine < limit.most.machine);
        if spare.is_empty() {
            return Err(PlacementObstacle::Zones);
        }
        let roomy = spare.into_iter().filter(|(.., target)| target.has_room(bytes));
        let ranked = roomy.map(|(shared, node, target)| {
            let crowding = shared.crowding(limit.voters);
            (crowding.risk, target.backlog(limit.purpose), crowding, rank(node), target.load(bytes), node)
        });
        ranked.min().map(|(.., node)| node).ok_or(PlacementObstacle::NoRoom)
    }

    /// Like [`choose`](Self::choose), but gives up the limit for zones, and then that for machines, if there is no node
    /// within them. It never does for lack of room.
    pub fn choose_or_share<R: Ord>(
        &self,
        voters: &[NodeId],
        bytes: f64,
        limit: SpreadLimit,
        rank: impl Fn(NodeId) -> R,
    ) -> Result<NodeId, PlacementObstacle> {
        let limits = [limit.most, VoterCounts { zone: usize::MAX, ..limit.most }, VoterCounts::both(usize::MAX)];
        let mut attempts =
            limits.into_iter().map(|most| self.choose(voters, bytes, SpreadLimit { most, ..limit }, &rank));
        attempts.find(|chosen| *chosen != Err(PlacementObstacle::Zones)).unwrap_or(Err(PlacementObstacle::Zones))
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
    pub fn reserve(
        &mut self,
        voters: &[NodeId],
        bytes: f64,
        limit: SpreadLimit,
        purpose: CopyPurpose,
    ) -> Result<NodeId, PlacementObstacle> {
        let node = self.choose(voters, bytes, limit.for_purpose(purpose), |_| ())?;
        self.assign(node, bytes);
        Ok(node)
    }

    /// How many of `voters` a zone or a machine may have once `leaving` have successors: as many as one of theirs had,
    /// or as many as may fail.
    pub fn spread_limit(&self, voters: &[NodeId], leaving: &[NodeId], shared: SharedZones) -> SpreadLimit {
        let had = voters.iter().filter(|it| leaving.contains(it)).map(|node| self.locations.shared_with(voters, *node));
        let safe = SpreadLimit::safe(voters.len());
        let most = match shared {
            SharedZones::Refused => had.fold(safe.most, VoterCounts::at_least),
            SharedZones::Allowed => VoterCounts::both(usize::MAX),
        };
        SpreadLimit { most, ..safe }
    }

    /// Reserves the successor of the voter `leaving`, without sharing a failure domain further.
    pub fn reserve_successor(
        &mut self,
        voters: &[NodeId],
        leaving: NodeId,
        bytes: f64,
        purpose: CopyPurpose,
    ) -> Result<NodeId, PlacementObstacle> {
        let limit = self.spread_limit(voters, &[leaving], SharedZones::Refused);
        let staying: Vec<NodeId> = voters.iter().copied().filter(|voter| *voter != leaving).collect();
        let own = self.nodes.remove(&leaving);
        let successor = self.reserve(&staying, bytes, limit, purpose);
        self.nodes.extend(own.map(|target| (leaving, target)));
        successor
    }

    /// Reserves further voters, and returns all `wanted` ones. A group that survives the loss of any zone, or of any
    /// machine, still does.
    ///
    /// Failure domains are shared only for lack of nodes, never for lack of room. A shard may grow days after the
    /// command, when the disks are fuller than the operator has seen them.
    pub fn reserve_further(
        &mut self,
        voters: &[NodeId],
        wanted: usize,
        bytes: f64,
        shared: SharedZones,
    ) -> Result<Vec<NodeId>, PlacementObstacle> {
        let fullest = self.locations.fullest(voters);
        let most = |has: usize| if has <= may_fail(voters.len()) { may_fail(wanted) } else { usize::MAX };
        let most = VoterCounts { zone: most(fullest.zone), machine: most(fullest.machine) };
        let (limit, mut voters) = (SpreadLimit { most, ..SpreadLimit::safe(wanted) }, voters.to_vec());
        while voters.len() < wanted {
            let node = match shared {
                SharedZones::Refused => self.choose(&voters, bytes, limit, |_| ())?,
                SharedZones::Allowed => self.choose_or_share(&voters, bytes, limit, |_| ())?,
            };
            self.assign(node, bytes);
            voters.push(node);
        }
        voters.sort_unstable();
        Ok(voters)
    }
}
