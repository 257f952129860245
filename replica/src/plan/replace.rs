//! Decides when the copies of a node that is down are rebuilt, and on which nodes.
//!
//! A replacement only exchanges one voter for another in the shard map. The group then changes its voters behind a
//! barrier, as for any move, so a wrong guess about a node costs a transfer and never data.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_wire::balance::{PlacementObstacle, Replacement};
use holdfast_wire::id::NodeId;
use holdfast_wire::placement::GroupPlacement;

use super::silence::SilenceTimers;
use super::targets::{CopyTargets, PlanInput, VoterChanges};

/// The number of copies that a node receives at once. The others stay in place, in case the node that is down returns.
const ENTERING_MAX: u32 = 4;

/// The outcome of [`replace`].
#[derive(Debug, Default)]
pub struct ReplacementPlan {
    pub changes: VoterChanges,
    /// One entry for each node that is down, sorted by ID. A node without known copies has none while a group has no
    /// report, because it may still vote there.
    pub nodes: Vec<Replacement>,
}

/// How many of `nodes` may be down while they are still replaced. It is less than a third, so that the loss of one of
/// three zones or machines never qualifies, and it grows slowly, so that only a few machines' data is moved at once.
fn down_limit(nodes: usize) -> usize {
    (nodes.saturating_sub(1) / 3).clamp(1, 4).max(nodes / 10)
}

/// Tests whether too many nodes are down. Nodes that no longer vote do not count, or each replaced node would bring
/// the cluster closer to the limit until somebody removes it.
pub fn too_many_down(input: PlanInput<'_>) -> Option<PlacementObstacle> {
    let live = input.live();
    let places = input.layout.map.groups.iter();
    let voters = places.flat_map(|place| input.report(place.group).map_or(&place.voters, |report| &report.voters));
    let silent: BTreeSet<NodeId> = voters.copied().filter(|voter| !live.contains(voter)).collect();
    let down = input.layout.nodes.iter().filter(|node| silent.contains(&node.id)).count();
    let limit = down_limit(live.len() + down);
    (down > limit).then_some(PlacementObstacle::TooManyDown { down: down as u32, limit: limit as u32 })
}

/// Plans the replacement of the nodes that have been down for `after`, and predicts it for the others that are down.
pub fn replace(input: PlanInput<'_>, timers: &SilenceTimers, after: Duration) -> ReplacementPlan {
    let live = input.live();
    let down = input.layout.nodes.iter().map(|node| node.id).filter(|node| !live.contains(node));
    // A drain is the operator's own decision to move the copies. It gets here when its first target was down too.
    let drained = |node: NodeId| input.layout.draining.contains(&node);
    let due_in = |node| if drained(node) { Duration::ZERO } else { after.saturating_sub(timers.of(node).counted) };
    let mut down: Vec<(Duration, NodeId)> = down.map(|node| (due_in(node), node)).collect();
    let mut plan = ReplacementPlan::default();
    if down.is_empty() {
        return plan;
    }
    // Predictions come last, so that they take no room from a node that is due.
    down.sort_unstable();
    let automatic = after.is_zero().then_some(PlacementObstacle::TurnedOff).or_else(|| too_many_down(input));
    let (mut targets, mut predicted) = (CopyTargets::new(input), BTreeMap::new());
    let all_report = input.layout.map.groups.iter().all(|place| input.report(place.group).is_some());
    for (due_in, node) in down {
        let hold = automatic.filter(|_| !drained(node)).or(input.hold);
        let due_in_ms = due_in.as_millis() as u64;
        let mut state = Replacement { node, copies: 0, moving: 0, blocked: None, due_in_ms };
        for place in &input.layout.map.groups {
            if !place.voters.contains(&node) {
                let leaving = input.report(place.group).is_some_and(|report| report.voters.contains(&node));
                state.copies += u32::from(leaving);
                state.moving += u32::from(leaving);
                continue;
            }
            state.copies += 1;
            let voters = predicted.entry(place.group).or_insert_with(|| place.voters.clone());
            let successor = match hold.map_or_else(|| size_if_ready(input, &live, place, node), Err) {
                Ok(bytes) => reserve_successor(&mut targets, voters, node, bytes, drained(node)),
                Err(obstacle) => Err(obstacle),
            };
            match successor {
                Ok(to) => {
                    exchange(voters, node, to);
                    if due_in.is_zero() && targets.entering(to) <= ENTERING_MAX {
                        exchange(plan.changes.entry(place.group).or_insert_with(|| place.voters.clone()), node, to);
                        state.moving += 1;
                    }
                }
                Err(obstacle) => state.blocked.get_or_insert((0, obstacle)).0 += 1,
            }
        }
        if state.copies > 0 || all_report {
            plan.nodes.push(state);
        }
    }
    plan.nodes.sort_by_key(|state| state.node);
    plan
}

/// The size of one copy of a group, if the group can replace `node` now.
fn size_if_ready(
    input: PlanInput<'_>,
    live: &BTreeSet<NodeId>,
    place: &GroupPlacement,
    node: NodeId,
) -> Result<f64, PlacementObstacle> {
    let report = input.report(place.group).ok_or(PlacementObstacle::NoQuorum)?;
    if 2 * report.voters.iter().filter(|voter| live.contains(voter)).count() <= report.voters.len() {
        return Err(PlacementObstacle::NoQuorum);
    }
    // A change that is under way finishes first, unless it waits for this very node.
    let changing = report.voters != place.voters && report.voters.contains(&node);
    if changing || input.splitting == Some(place.group) {
        return Err(PlacementObstacle::Unsettled);
    }
    Ok(report.takes.disk)
}

/// The successor's zone may end up with as many voters as that of `node` had, or as many as may fail. A drained node
/// leaves in any case.
fn reserve_successor(
    targets: &mut CopyTargets<'_>,
    voters: &[NodeId],
    node: NodeId,
    bytes: f64,
    drained: bool,
) -> Result<NodeId, PlacementObstacle> {
    let may_fail = (voters.len() - 1) / 2;
    let zone_limit = if drained { usize::MAX } else { targets.in_zone_of(voters, node).max(may_fail) };
    let staying: Vec<NodeId> = voters.iter().copied().filter(|voter| *voter != node).collect();
    targets.reserve(&staying, bytes, zone_limit)
}

fn exchange(voters: &mut [NodeId], from: NodeId, to: NodeId) {
    voters.iter_mut().filter(|voter| **voter == from).for_each(|voter| *voter = to);
    voters.sort_unstable();
}
