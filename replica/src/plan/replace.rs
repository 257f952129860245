//! Decides when the copies of a node that is down are rebuilt, and on which nodes.
//!
//! A replacement only exchanges one voter for another in the shard map. The group then changes its voters behind a
//! barrier, as for any move, so a wrong guess about a node costs a transfer and never data.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_wire::balance::{PlacementObstacle, Replacement};
use holdfast_wire::id::NodeId;
use holdfast_wire::placement::GroupPlacement;

use super::silence::{SilenceTimers, TARGET_TIMEOUT};
use super::targets::{CopyPurpose, CopyTargets, PlanInput, SharedZones, VoterChanges, exchange};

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

impl ReplacementPlan {
    /// Whether copies that are due wait only for other copies to arrive.
    pub fn has_queue(&self) -> bool {
        self.nodes.iter().any(|state| state.due_in_ms == 0 && state.copies > state.moving && !is_stuck(state))
    }
}

/// Whether some copies of a node wait for something that does not end by itself.
pub(super) fn is_stuck(state: &Replacement) -> bool {
    state.blocked.is_some_and(|(_, obstacle)| obstacle != PlacementObstacle::Unsettled)
}

/// How many of `nodes` may be down while they are still replaced. It is less than a third, so that the loss of one of
/// three zones or machines never qualifies, and it grows slowly, so that only a few machines' data is moved at once.
fn down_limit(nodes: usize) -> usize {
    (nodes.saturating_sub(1) / 3).clamp(1, 4).max(nodes / 10)
}

/// Tests whether too many nodes are down. Nodes that no longer vote do not count, or each replaced node would bring
/// the cluster closer to the limit until somebody removes it.
///
/// The nodes of one machine or zone count as one, as long as less than a third of all nodes are down.
pub fn too_many_down(input: PlanInput<'_>) -> Option<PlacementObstacle> {
    let live = input.live();
    let places = input.layout.map.groups.iter();
    let voters = places.flat_map(|place| input.report(place.group).map_or(&place.voters, |report| &report.voters));
    let silent: BTreeSet<NodeId> = voters.copied().filter(|voter| !live.contains(voter)).collect();
    let down: Vec<NodeId> = input.layout.nodes.iter().map(|node| node.id).filter(|id| silent.contains(id)).collect();
    let (count, nodes) = (down.len(), live.len() + down.len());
    let limit = down_limit(nodes);
    // A zone contains its machines.
    let is_one_domain = || 3 * count < nodes && count - CopyTargets::new(input).locations.fullest(&down).zone < limit;
    (count > limit && !is_one_domain())
        .then_some(PlacementObstacle::TooManyDown { down: count as u32, limit: limit as u32 })
}

/// The vote of a node that is down, in the shard map.
struct LostVote<'a> {
    node: NodeId,
    place: &'a GroupPlacement,
    due_in: Duration,
    hold: Option<PlacementObstacle>,
    /// The live voters that the group has when it is this vote's turn.
    live_voters: usize,
}

/// Plans the replacement of the nodes that have been down for `after`, and predicts it for the others that are down.
pub fn replace(input: PlanInput<'_>, timers: &SilenceTimers, after: Duration) -> ReplacementPlan {
    let (live, mut plan) = (input.live(), ReplacementPlan::default());
    // A drain is the operator's own decision to move the copies. It gets here when its first target was down too.
    let drained = |node: NodeId| input.layout.draining.contains(&node);
    let due_in = |node| if drained(node) { Duration::ZERO } else { after.saturating_sub(timers.of(node).counted) };
    let state =
        |node| Replacement { node, copies: 0, moving: 0, blocked: None, due_in_ms: due_in(node).as_millis() as u64 };
    let down = input.layout.nodes.iter().map(|node| node.id).filter(|node| !live.contains(node));
    let mut down: BTreeMap<NodeId, Replacement> = down.map(|node| (node, state(node))).collect();
    if down.is_empty() {
        return plan;
    }
    let automatic = after.is_zero().then_some(PlacementObstacle::TurnedOff).or_else(|| too_many_down(input));
    let mut votes = Vec::new();
    for place in input.largest_first() {
        let voters = input.report(place.group).map_or(&place.voters, |report| &report.voters);
        for leaving in voters.iter().filter(|voter| !place.voters.contains(voter)) {
            down.entry(*leaving)
                .and_modify(|state| (state.copies, state.moving) = (state.copies + 1, state.moving + 1));
        }
        let has_removed_voter = voters.iter().any(|voter| !live.contains(voter) && !down.contains_key(voter));
        let lost = || place.voters.iter().copied().filter(|voter| down.contains_key(voter));
        for (live_voters, node) in (place.voters.len() - lost().count()..).zip(lost()) {
            let (due_in, hold) = match drained(node) {
                true => (Duration::ZERO, None),
                // It was to succeed a node that cannot return, so the move cannot be cancelled and must not wait.
                false if has_removed_voter && !voters.contains(&node) => {
                    (TARGET_TIMEOUT.saturating_sub(timers.of(node).total), None)
                }
                false => (due_in(node), automatic.or(input.hold)),
            };
            votes.push(LostVote { node, place, due_in, hold, live_voters });
        }
    }
    // Predictions come last, so that they take no room from a vote that is due. Otherwise the groups come first that are
    // closest to losing data.
    votes.sort_by_key(|vote| (vote.due_in, vote.live_voters));
    let (mut targets, mut predicted) = (CopyTargets::new(input), BTreeMap::new());
    for LostVote { node, place, due_in, hold, .. } in votes {
        let Some(state) = down.get_mut(&node) else { continue };
        state.copies += 1;
        let voters = predicted.entry(place.group).or_insert_with(|| place.voters.clone());
        // A drain is no consent to shared zones. Its node and its target may be disks of a machine that restarts.
        let bytes = hold.map_or_else(|| size_if_ready(input, &live, place, node), Err);
        match bytes.and_then(|bytes| targets.reserve_successor(voters, node, bytes, CopyPurpose::Rebuild)) {
            Ok(to) => {
                exchange(voters, node, to);
                if due_in.is_zero() && targets.entering(to) <= ENTERING_MAX {
                    exchange(plan.changes.entry(place.group).or_insert_with(|| place.voters.clone()), node, to);
                    state.moving += 1;
                }
            }
            Err(obstacle) => {
                let (count, first) = state.blocked.unwrap_or((0, obstacle));
                state.blocked = Some((count + 1, if first == PlacementObstacle::Unsettled { obstacle } else { first }));
            }
        }
    }
    let all_report = input.layout.map.groups.iter().all(|place| input.report(place.group).is_some());
    plan.nodes = down.into_values().filter(|state| state.copies > 0 || all_report).collect();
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
    if changing || input.splitting.contains(&place.group) {
        return Err(PlacementObstacle::Unsettled);
    }
    Ok(report.takes.disk)
}

/// Sends copies elsewhere that are on their way to a disk that cannot hold them, for example because a shard has grown
/// or a node was replaced by one with a smaller disk. A copy for which there is no other place keeps its target.
///
/// A group with too few voters takes the first nodes that join, as after a restore. Its further copies are also sent
/// elsewhere as soon as a node in a less crowded place has joined.
pub fn redirect(input: PlanInput<'_>) -> VoterChanges {
    let (mut targets, mut changes) = (CopyTargets::new(input), VoterChanges::new());
    for place in input.layout.map.groups.iter().filter(|place| !input.splitting.contains(&place.group)) {
        let Some(report) = input.report(place.group).filter(|report| report.takes.disk > 0.0) else { continue };
        let is_drained = |voter: &NodeId| input.layout.draining.contains(voter) && !place.voters.contains(voter);
        if input.hold.is_some() && !report.voters.iter().any(is_drained) {
            continue;
        }
        let mut arriving = place.voters.iter().copied().filter(|voter| !report.voters.contains(voter));
        let is_growing = place.voters.len() > report.voters.len();
        let has_better_place = |voter: NodeId| {
            let others: Vec<NodeId> = place.voters.iter().copied().filter(|other| *other != voter).collect();
            let limit = targets.spread_limit(&place.voters, &[voter], SharedZones::Refused);
            let best = targets.choose(&others, report.takes.disk, limit, |_| ());
            best.is_ok_and(|best| targets.crowding(&others, best) < targets.crowding(&others, voter))
        };
        let misplaced = arriving.find(|voter| targets.is_overfull(*voter) || is_growing && has_better_place(*voter));
        let Some(from) = misplaced else { continue };
        if let Ok(to) = targets.reserve_successor(&place.voters, from, report.takes.disk, CopyPurpose::Move) {
            targets.release(from, report.takes.disk);
            exchange(changes.entry(place.group).or_insert_with(|| place.voters.clone()), from, to);
        }
    }
    changes
}
