//! Failure domains, and the order in which they make one place for a voter better than another.
//!
//! A zone contains machines, and a machine contains nodes. The planner and the cluster status both judge by this file.

use std::collections::BTreeMap;

use holdfast_wire::id::NodeId;

/// Marks the number of a zone or machine that consists of one node, whose ID is in the other bits.
const OWN: u64 = 1 << 63;

/// How many of a group's voters may fail without costing it its quorum or its coded objects.
pub fn may_fail(voters: usize) -> usize {
    voters.saturating_sub(1) / 2
}

/// A number of voters for each kind of failure domain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VoterCounts {
    pub zone: usize,
    pub machine: usize,
}

impl VoterCounts {
    pub const fn both(count: usize) -> Self {
        Self { zone: count, machine: count }
    }

    /// The greater count of each kind.
    pub fn at_least(self, other: Self) -> Self {
        Self { zone: self.zone.max(other.zone), machine: self.machine.max(other.machine) }
    }

    /// How bad a place with this many other voters is, in a group of `voters`.
    pub fn crowding(self, voters: usize) -> Crowding {
        let excess = |others: usize| (others + 1).saturating_sub(may_fail(voters));
        let risk = DomainRisk { machine: excess(self.machine), zone: excess(self.zone) };
        Crowding { risk, zone: self.zone, machine: self.machine }
    }
}

/// By how many voters a place exceeds those that may fail. Surviving the loss of a machine comes first: a zone that has
/// one of four machines gets two of six voters, and not three.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DomainRisk {
    machine: usize,
    zone: usize,
}

/// Lower is better. Among places of equal risk, even zones come before even machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Crowding {
    pub risk: DomainRisk,
    zone: usize,
    machine: usize,
}

/// A voter for which there is a better place.
#[derive(Clone, Copy, Debug)]
pub struct MisplacedVoter {
    pub node: NodeId,
    /// That of its present place.
    pub crowding: Crowding,
    /// The better place has a lower risk. Otherwise it only spreads the group more evenly.
    pub is_at_risk: bool,
}

/// The zone and the machine of a node, as numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Location {
    zone: u64,
    machine: u64,
}

impl Location {
    /// How many of `voters` are in this zone, and on this machine.
    pub fn shared_with(self, voters: impl IntoIterator<Item = Self>) -> VoterCounts {
        let mut counts = VoterCounts::default();
        for voter in voters {
            counts.zone += usize::from(voter.zone == self.zone);
            counts.machine += usize::from(voter.machine == self.machine);
        }
        counts
    }

    /// Whether a voter can move between the two places without any effect on its group's spread.
    pub fn is_like(self, other: Self) -> bool {
        self.zone == other.zone && self.kind() == other.kind()
    }

    /// The same for all nodes that are equally good places for a further voter.
    fn kind(self) -> (u64, u64) {
        (self.zone.min(OWN), self.machine.min(OWN))
    }
}

/// The location of each node. A node that is not listed shares nothing.
#[derive(Clone, Default)]
pub struct Locations(BTreeMap<NodeId, Location>);

impl Locations {
    /// Takes each node with the names of its zone and its machine. The last entry of a node counts.
    pub fn new<'a>(nodes: impl IntoIterator<Item = (NodeId, &'a str, &'a str)>) -> Self {
        let mut numbers = BTreeMap::new();
        let mut number = |name: (&'a str, &'a str)| {
            let next = numbers.len() as u64;
            *numbers.entry(name).or_insert(next)
        };
        let located = nodes.into_iter().map(|(node, zone, machine)| {
            let machine = if machine.is_empty() { OWN | node.0 } else { number((zone, machine)) };
            (node, Location { zone: if zone.is_empty() { machine } else { number((zone, "")) }, machine })
        });
        Self(located.collect())
    }

    pub fn of(&self, node: NodeId) -> Location {
        self.0.get(&node).copied().unwrap_or(Location { zone: OWN | node.0, machine: OWN | node.0 })
    }

    /// How many of `voters` are in the zone of `node`, and on its machine.
    pub fn shared_with(&self, voters: &[NodeId], node: NodeId) -> VoterCounts {
        self.of(node).shared_with(voters.iter().map(|voter| self.of(*voter)))
    }

    /// The most of `nodes` that one zone has, and the most that one machine has.
    pub fn fullest(&self, nodes: &[NodeId]) -> VoterCounts {
        let (mut zones, mut machines, mut most) = (BTreeMap::new(), BTreeMap::new(), VoterCounts::default());
        for location in nodes.iter().map(|node| self.of(*node)) {
            let zone = *zones.entry(location.zone).and_modify(|count| *count += 1).or_insert(1);
            let machine = *machines.entry(location.machine).and_modify(|count| *count += 1).or_insert(1);
            most = most.at_least(VoterCounts { zone, machine });
        }
        most
    }
}

/// The nodes that can receive voters. Those that are equally good are judged together.
pub struct OpenNodes(Vec<Vec<(NodeId, Location)>>);

impl OpenNodes {
    pub fn new(nodes: impl IntoIterator<Item = (NodeId, Location)>) -> Self {
        let mut kinds: BTreeMap<_, Vec<_>> = BTreeMap::new();
        nodes.into_iter().for_each(|(node, location)| kinds.entry(location.kind()).or_default().push((node, location)));
        Self(kinds.into_values().collect())
    }

    /// The voters for which one of these nodes is a better place.
    pub fn misplaced(&self, voters: &[(NodeId, Location)]) -> Vec<MisplacedVoter> {
        let is_spare = |(node, _): &&(NodeId, Location)| voters.iter().all(|(voter, _)| voter != node);
        let misplaced = voters.iter().filter_map(|&(voter, location)| {
            let others = || voters.iter().filter(|(other, _)| *other != voter).map(|(_, location)| *location);
            let shared = Some(location.shared_with(others())).filter(|shared| shared.zone > 0)?;
            let crowding = shared.crowding(voters.len());
            let spare = self.0.iter().filter_map(|kind| kind.iter().find(is_spare));
            let best = spare.map(|(_, place)| place.shared_with(others()).crowding(voters.len())).min()?;
            (best < crowding).then_some(MisplacedVoter { node: voter, crowding, is_at_risk: best.risk < crowding.risk })
        });
        misplaced.collect()
    }
}
