//! Finds the homes that an operator's command needs, for all groups or for none, before anything is changed.

use std::collections::BTreeMap;

use holdfast_wire::balance::PlacementObstacle;
use holdfast_wire::heartbeat::Layout;
use holdfast_wire::id::{GroupId, NodeId, RequestId};
use holdfast_wire::request::RootRefusal;
use serde::{Deserialize, Serialize};

use super::domains::{Locations, may_fail};
use super::targets::{CopyPurpose, CopyTargets, PlanInput, SharedZones, VoterChanges, exchange};

/// A command that decides where data lies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlacementChange {
    /// Drains all of these nodes, or none.
    Drain(Vec<NodeId>),
    Remove(NodeId),
    /// Raises the replication factor.
    Replicas(u8),
    ErasureOn,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementRequest {
    /// The idempotency key, which retries reuse.
    pub request: RequestId,
    pub change: PlacementChange,
    pub shared_zones: SharedZones,
}

/// The reason why a [`PlacementChange`] was not made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlacementRefusal {
    Root(RootRefusal),
    NoHome(NoHome),
}

/// A group for which there is no safe place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{}. Nothing was changed", self.explanation())]
pub struct NoHome {
    pub group: GroupId,
    pub obstacle: PlacementObstacle,
    /// The size of one copy or set of fragments.
    pub bytes: u64,
    /// The names of the nodes that are down and not draining.
    pub down: Vec<String>,
}

impl NoHome {
    fn new(input: PlanInput<'_>, group: GroupId, obstacle: PlacementObstacle) -> Self {
        let live = input.live();
        let staying = input.layout.nodes.iter().filter(|node| !input.layout.draining.contains(&node.id));
        let down = staying.filter(|node| !live.contains(&node.id)).map(|node| node.name.clone()).collect();
        Self { group, obstacle, bytes: input.size(group) as u64, down }
    }

    fn explanation(&self) -> String {
        let group =
            if self.group == GroupId::ROOT { "the root group".to_owned() } else { format!("shard {}", self.group) };
        let reason = match self.obstacle {
            PlacementObstacle::Zones => {
                "one zone or machine would hold more of its voters than may fail, so losing that would stop it, and \
                 lose its objects if they are erasure coded. Add a node with enough space in another zone or on \
                 another machine, let rebalancing finish, or accept the risk with --allow-shared-zones"
            }
            PlacementObstacle::NoRoom => &format!(
                "no eligible node has room for {} MiB without filling its disk beyond 80 %. Expand the disks, add a \
                 node, or delete objects",
                self.bytes.div_ceil(1 << 20)
            ),
            PlacementObstacle::NoQuorum => "it has no leader, so its size is unknown",
            _ => "every live node has a copy already. Add a node",
        };
        let down = match &self.down[..] {
            [] => String::new(),
            down => format!(". Nodes that are down were not considered: {}", down.join(", ")),
        };
        format!("there is no safe place for {group}: {reason}{down}")
    }
}

/// Runs `attempt`. If it finds no room, but would with shared zones, the zones are the obstacle to report.
fn name_obstacle<T>(shared: SharedZones, attempt: impl Fn(SharedZones) -> Result<T, NoHome>) -> Result<T, NoHome> {
    attempt(shared).map_err(|refusal| match attempt(SharedZones::Allowed) {
        Ok(_) => NoHome { obstacle: PlacementObstacle::Zones, ..refusal },
        Err(in_any_case) => in_any_case,
    })
}

/// The voters of every group in which one of `leaving` votes, with a successor for each of them.
///
/// If all other live nodes vote in a group already, there is nothing to choose. That is an error for a live node,
/// unless it `may_wait`. Otherwise the voter stays in the result, and the root group drops it or puts a node that is
/// down in its place.
pub fn vacate(
    input: PlanInput<'_>,
    leaving: &[NodeId],
    may_wait: bool,
    shared: SharedZones,
) -> Result<VoterChanges, NoHome> {
    let layout = Layout { draining: [&input.layout.draining[..], leaving].concat(), ..input.layout.clone() };
    let (input, live) = (PlanInput { layout: &layout, ..input }, input.live());
    let places = input.largest_first();
    name_obstacle(shared, |shared| {
        let (mut targets, mut changes) = (CopyTargets::new(input), VoterChanges::new());
        for place in &places {
            let refuse = |obstacle| NoHome::new(input, place.group, obstacle);
            let limit = targets.spread_limit(&place.voters, leaving, shared);
            for &node in leaving.iter().filter(|node| place.voters.contains(node)) {
                let voters = changes.entry(place.group).or_insert_with(|| place.voters.clone());
                let staying: Vec<NodeId> = voters.iter().copied().filter(|voter| !leaving.contains(voter)).collect();
                let purpose = if live.contains(&node) { CopyPurpose::Move } else { CopyPurpose::Rebuild };
                match targets.reserve(&staying, input.size(place.group), limit, purpose) {
                    Ok(_) if input.report(place.group).is_none() => return Err(refuse(PlacementObstacle::NoQuorum)),
                    Ok(successor) => exchange(voters, node, successor),
                    Err(PlacementObstacle::NoSpareNode) if may_wait || !live.contains(&node) => {}
                    Err(obstacle) => return Err(refuse(obstacle)),
                }
            }
        }
        Ok(changes)
    })
}

/// Checks that every group can get `wanted` voters, in the order in which the planner adds them. A new voter first gets
/// the share of the present code. `recoded` has the bytes that each voter keeps once a shard is coded anew.
pub fn check_growth(
    input: PlanInput<'_>,
    wanted: usize,
    recoded: &BTreeMap<GroupId, f64>,
    shared: SharedZones,
) -> Result<(), NoHome> {
    name_obstacle(shared, |shared| {
        let mut targets = CopyTargets::new(input);
        for place in &input.layout.map.groups {
            let refuse = |obstacle| NoHome::new(input, place.group, obstacle);
            let bytes = input.report(place.group).ok_or_else(|| refuse(PlacementObstacle::NoQuorum))?.takes.disk;
            let voters = targets.reserve_further(&place.voters, wanted, bytes, shared).map_err(refuse)?;
            let freed = recoded.get(&place.group).map_or(0.0, |after| (bytes - after).max(0.0));
            voters.into_iter().for_each(|voter| targets.release(voter, freed));
        }
        Ok(())
    })
}

/// Checks that coded objects would survive the loss of any zone or machine, as copies in two of them do. A cluster that
/// has only one does not survive that in any case.
pub fn check_coding(input: PlanInput<'_>) -> Result<(), NoHome> {
    let crowded = crowded_shard(input.layout, &CopyTargets::new(input).locations);
    crowded.map_or(Ok(()), |group| Err(NoHome::new(input, group, PlacementObstacle::Zones)))
}

/// A shard for which [`check_coding`] fails.
pub fn crowded_shard(layout: &Layout, locations: &Locations) -> Option<GroupId> {
    let nodes: Vec<NodeId> = layout.nodes.iter().map(|node| node.id).collect();
    let all = locations.fullest(&nodes);
    let crowded = layout.map.shards().find(|place| {
        let (fullest, most) = (locations.fullest(&place.voters), may_fail(place.voters.len()));
        all.zone < nodes.len() && fullest.zone > most || all.machine < nodes.len() && fullest.machine > most
    });
    crowded.map(|place| place.group)
}
