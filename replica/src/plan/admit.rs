//! Reviews the votes that a join gives to a new node, by the rule for every other new copy.

use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::placement::GroupPlacement;

use super::targets::{CopyPurpose, CopyTargets, PlanInput, SharedZones, VoterChanges, exchange};

/// A node that is joining. The [`PlanInput`] has its report, and a layout in which it has its provisional votes.
#[derive(Clone, Copy, Debug)]
pub struct JoiningNode {
    pub id: NodeId,
    /// The bytes that its disk can store before it is full; infinite if that is unknown.
    pub usable: f64,
}

/// A joining node cannot hold the copies that it has to take, and no other node can take them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the disk of the joining node is too small: its shards need {} MiB, it can store {} MiB, and no other node is a \
     safe place for them. Give it a larger disk, or delete objects. Nothing was changed",
    needed.div_ceil(1 << 20),
    usable >> 20
)]
pub struct DiskTooSmall {
    /// In bytes.
    pub needed: u64,
    /// In bytes.
    pub usable: u64,
}

/// The voters of the groups in which `node` is not to keep its vote. It loses the vote if it lacks room, or another
/// node is in a less crowded place. The data that its predecessor has lost is rebuilt by all nodes that can take it,
/// because one disk would take far longer. Rebalancing fills `node` afterwards.
///
/// If no node has room for some copies, redundancy comes first: `node` takes them all if its disk can hold them at all.
/// Otherwise a group that was to gain a voter stays as it is, except for a shard while the cluster `is_coding`, because
/// the shard map then never takes a voter back.
pub fn admit(input: PlanInput<'_>, node: JoiningNode, is_coding: bool) -> Result<VoterChanges, DiskTooSmall> {
    let staying = |place: &GroupPlacement| Vec::from_iter(place.voters.iter().copied().filter(|it| *it != node.id));
    let mut unplaced = input.layout.clone();
    unplaced.map.groups.iter_mut().for_each(|place| place.voters = staying(place));
    let mut targets = CopyTargets::new(PlanInput { layout: &unplaced, ..input });
    let gains =
        |place: &GroupPlacement| input.report(place.group).is_some_and(|it| it.voters.len() < place.voters.len());
    let (mut changes, mut homeless, mut needed) = (VoterChanges::new(), Vec::new(), 0.0);
    for place in input.largest_first().into_iter().filter(|place| place.voters.contains(&node.id)) {
        let bytes = input.size(place.group);
        let limit = targets.spread_limit(&place.voters, &[node.id], SharedZones::Refused);
        let purpose = if bytes == 0.0 || gains(place) { CopyPurpose::Move } else { CopyPurpose::Rebuild };
        let home = targets.choose(&staying(place), bytes, limit.for_purpose(purpose), |other| other != node.id).ok();
        home.inspect(|home| targets.assign(*home, bytes));
        match home {
            Some(home) if home != node.id => {
                exchange(changes.entry(place.group).or_insert_with(|| place.voters.clone()), node.id, home);
                continue;
            }
            Some(_) => {}
            None => homeless.push(place),
        }
        needed += bytes;
    }
    if needed <= node.usable {
        return Ok(changes);
    }
    let mut must_keep = false;
    for place in homeless {
        if gains(place) && (!is_coding || place.group == GroupId::ROOT) {
            changes.insert(place.group, staying(place));
            needed -= input.size(place.group);
        } else {
            must_keep = true;
        }
    }
    match must_keep && needed > node.usable {
        true => Err(DiskTooSmall { needed: needed as u64, usable: node.usable as u64 }),
        false => Ok(changes),
    }
}
