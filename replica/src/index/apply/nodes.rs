//! Root group: the nodes, and their votes in the shard map.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::format::ERASURE_FORMAT;
use holdfast_wire::heartbeat::{Layout, NodeInfo};
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::request::RootRefusal;

use super::draft::Draft;
use super::layout::{change_layout, moved};
use crate::index::command::CommandOutcome;
use crate::index::record::RootRecord;

pub fn join(draft: &mut Draft<'_>, node: NodeInfo) -> CommandOutcome {
    let mut root = draft.root();
    let nodes = &mut root.layout.nodes;
    if let Some(known) = nodes.iter_mut().find(|known| known.id == node.id && known.name == node.name) {
        // The node has already joined and is repeating its request.
        let id = known.id;
        if *known != node {
            *known = node;
            change_layout(draft, root, |_| false);
        }
        return CommandOutcome::Joined { node: id };
    }
    // The replication factor can be raised from this format on. Earlier entries must give what older releases computed.
    let id = add_node(&mut root, node, draft.format() >= ERASURE_FORMAT);
    change_layout(draft, root, |_| false);
    CommandOutcome::Joined { node: id }
}

/// Gives a new node its ID, the votes of the node that had its name, and a vote in groups that have too few voters.
/// If the `planner_grows` groups, those are only the groups that were short of nodes.
///
/// The votes are provisional: the root leader reviews them before the node learns its ID (`service/join.rs`).
pub fn add_node(root: &mut RootRecord, mut node: NodeInfo, planner_grows: bool) -> NodeId {
    let id = root.next_node;
    root.next_node = NodeId(id.0 + 1);
    node.id = id;
    let Layout { nodes, draining, map, .. } = &mut root.layout;
    let replaced = nodes.iter().find(|known| known.name == node.name).map(|known| known.id);
    nodes.retain(|known| Some(known.id) != replaced);
    draining.retain(|draining| Some(*draining) != replaced);
    let others = nodes.iter().filter(|known| !draining.contains(&known.id)).count();
    nodes.push(node);
    for group in &mut map.groups {
        let before = group.voters.len();
        group.voters.retain(|voter| Some(*voter) != replaced);
        let fills = before < usize::from(root.replicas) && (!planner_grows || replaced.is_none() && before >= others);
        if fills || group.voters.len() < before {
            group.voters.push(id);
            moved(group);
        }
    }
    id
}

pub fn remove_node(draft: &mut Draft<'_>, node: NodeId) -> Result<CommandOutcome, RootRefusal> {
    let mut root = draft.root();
    if !root.layout.nodes.iter().any(|known| known.id == node) {
        return Err(RootRefusal::NoSuchNode);
    }
    root.layout.nodes.retain(|known| known.id != node);
    root.layout.draining.retain(|draining| *draining != node);
    unseat(&mut root.layout, node)?;
    change_layout(draft, root, |_| false);
    Ok(CommandOutcome::Done)
}

/// Starts or cancels a drain. A drain is rejected if too few nodes would remain for the replication factor.
pub fn drain_node(draft: &mut Draft<'_>, node: NodeId, drain: bool) -> Result<CommandOutcome, RootRefusal> {
    let mut root = draft.root();
    let Layout { nodes, draining, .. } = &mut root.layout;
    if !nodes.iter().any(|known| known.id == node) {
        return Err(RootRefusal::NoSuchNode);
    }
    if draining.contains(&node) == drain {
        return Ok(CommandOutcome::Done);
    }
    if drain {
        draining.push(node);
        draining.sort_unstable();
        let staying = nodes.iter().filter(|known| !draining.contains(&known.id)).count();
        if staying < usize::from(root.replicas) {
            return Err(RootRefusal::TooFewNodes);
        }
        unseat(&mut root.layout, node)?;
    } else {
        draining.retain(|draining| *draining != node);
    }
    change_layout(draft, root, |_| false);
    Ok(CommandOutcome::Done)
}

/// Replaces a node as a voter in each of its groups with the node that votes in the fewest groups.
///
/// The root leader moves the votes beforehand (`service/place.rs`), so this only finds groups that no live node can join,
/// and those in entries of older releases. It must compute what those releases compute.
fn unseat(layout: &mut Layout, node: NodeId) -> Result<(), RootRefusal> {
    let open = layout.nodes.iter().filter(|known| known.id != node && !layout.draining.contains(&known.id));
    let mut seats: BTreeMap<NodeId, usize> = open.map(|known| (known.id, 0)).collect();
    for voter in layout.map.groups.iter().flat_map(|group| &group.voters) {
        if let Some(count) = seats.get_mut(voter) {
            *count += 1;
        }
    }
    for group in layout.map.groups.iter_mut().filter(|group| group.voters.contains(&node)) {
        group.voters.retain(|voter| *voter != node);
        let free = seats.iter().filter(|(id, _)| !group.voters.contains(id));
        if let Some((&id, _)) = free.min_by_key(|&(&id, &count)| (count, id)) {
            group.voters.push(id);
            *seats.entry(id).or_default() += 1;
        }
        if group.voters.is_empty() {
            return Err(RootRefusal::TooFewNodes);
        }
        moved(group);
    }
    Ok(())
}

pub fn set_voters(draft: &mut Draft<'_>, wanted: Vec<(GroupId, Vec<NodeId>)>) -> Result<CommandOutcome, RootRefusal> {
    let root = draft.root();
    let nodes: BTreeSet<NodeId> = root.layout.nodes.iter().map(|known| known.id).collect();
    let mut changes = BTreeMap::new();
    for (group, mut voters) in wanted {
        let Some(place) = root.layout.map.group(group) else { return Ok(CommandOutcome::None) };
        if voters.is_empty() {
            return Err(RootRefusal::TooFewNodes);
        }
        if !voters.iter().all(|voter| nodes.contains(voter)) {
            return Err(RootRefusal::NoSuchNode);
        }
        voters.sort_unstable();
        voters.dedup();
        if place.voters != voters {
            changes.insert(group, voters);
        }
    }
    if !changes.is_empty() {
        change_layout(draft, root, |place| changes.remove(&place.group).map(|voters| place.voters = voters).is_some());
    }
    Ok(CommandOutcome::Done)
}

pub fn update_node(draft: &mut Draft<'_>, node: NodeInfo) -> Result<CommandOutcome, RootRefusal> {
    let mut root = draft.root();
    let known = root.layout.nodes.iter_mut().find(|known| known.id == node.id).ok_or(RootRefusal::NoSuchNode)?;
    let updated = NodeInfo { name: known.name.clone(), ..node };
    if *known != updated {
        *known = updated;
        change_layout(draft, root, |_| false);
    }
    Ok(CommandOutcome::Done)
}
