//! Gives groups their further voters after the replication factor was raised: the root group first, and then one shard
//! at a time, because a shard's blobs pass through whole copies on their way to the new code.

use std::collections::BTreeSet;

use holdfast_wire::balance::{Growth, GrowthStep, PlacementObstacle};
use holdfast_wire::erasure::{CodeWidth, CodingWait, ShardStorage, VOTERS_MIN};
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::placement::GroupPlacement;

use super::targets::{CopyTargets, PlanInput, SharedZones, VoterChanges};

/// Whether a shard with this many voters is working through blobs of another code, according to its leader's `storage`.
/// A shard that waits for an operator must not hold up the others, but a change of members ends by itself.
pub fn is_recoding(storage: &ShardStorage, voters: usize) -> bool {
    let goal = CodeWidth::for_voters(voters);
    storage.coding.coded.keys().any(|k| Some(*k) != goal)
        && matches!(storage.waiting, None | Some(CodingWait::Changing))
}

/// Plans the next step. `recoding` is empty while erasure coding is off. Returns no progress if no group waits.
pub fn grow(input: PlanInput<'_>, recoding: &BTreeSet<GroupId>) -> (VoterChanges, Option<Growth>) {
    let (layout, none) = (input.layout, VoterChanges::new());
    let staying = layout.nodes.iter().filter(|node| !layout.draining.contains(&node.id)).count();
    let wanted = usize::from(layout.copies).min(staying);
    let short: Vec<&GroupPlacement> = layout.map.groups.iter().filter(|place| place.voters.len() < wanted).collect();
    let waiting = short.len() as u32;
    let Some(first) = short.first() else { return (none, None) };
    for place in layout.map.groups.iter().filter(|place| place.voters.len() >= wanted) {
        let step = match input.report(place.group) {
            None => GrowthStep::Blocked(PlacementObstacle::NoQuorum),
            Some(report) if report.voters.len() < wanted => GrowthStep::Adding,
            Some(_) if recoding.contains(&place.group) => GrowthStep::Recoding,
            Some(_) => continue,
        };
        return (none, Some(Growth { waiting, group: place.group, step }));
    }
    let mut blocked = None;
    for place in if first.group == GroupId::ROOT { &short[..1] } else { &short[..] } {
        let group = place.group;
        match input.hold.map_or_else(|| further_voters(input, place, wanted), Err) {
            Ok(voters) => {
                let growth = Growth { waiting: waiting - 1, group, step: GrowthStep::Adding };
                return ([(group, voters)].into(), Some(growth));
            }
            Err(obstacle) => blocked = blocked.or(Some(Growth { waiting, group, step: GrowthStep::Blocked(obstacle) })),
        }
    }
    (none, blocked)
}

/// All `wanted` voters of a group. It gets them in one step or not at all, so that it is coded only once more. A group
/// that has too few voters to be coded takes as many as have room.
fn further_voters(
    input: PlanInput<'_>,
    place: &GroupPlacement,
    wanted: usize,
) -> Result<Vec<NodeId>, PlacementObstacle> {
    let report = input.report(place.group).ok_or(PlacementObstacle::NoQuorum)?;
    if input.splitting.contains(&place.group) || !place.voters.iter().all(|voter| report.whole.contains(voter)) {
        return Err(PlacementObstacle::Unsettled);
    }
    // The command has asked before zones are shared. But a node that is down may be the one that avoids it.
    let (layout, live) = (input.layout, input.live());
    let all_up = layout.nodes.iter().all(|node| live.contains(&node.id) || layout.draining.contains(&node.id));
    let shared = SharedZones::allowed_if(all_up);
    let reserve = |count| CopyTargets::new(input).reserve_further(&place.voters, count, report.takes.disk, shared);
    match reserve(wanted) {
        Err(obstacle @ PlacementObstacle::NoRoom) if place.voters.len() < VOTERS_MIN => {
            (place.voters.len() + 1..wanted).rev().find_map(|count| reserve(count).ok()).ok_or(obstacle)
        }
        all => all,
    }
}
