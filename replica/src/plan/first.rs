//! Places the groups of a new cluster. They are empty, so only the zones matter.

use std::collections::BTreeMap;

use holdfast_wire::heartbeat::Layout;
use holdfast_wire::id::NodeId;

use super::targets::{CopyTargets, PlanInput};
use super::{Amounts, NodeReport};

/// Gives each group of `layout`, which has no voters yet, as many as the replication factor and the nodes allow.
/// `zones` has the zones by node name.
pub fn place(layout: &mut Layout, zones: &BTreeMap<String, String>) {
    let report = |node: NodeId, zone: Option<&String>| NodeReport {
        node,
        zone: zone.cloned().unwrap_or_default(),
        weight: 1,
        has: Amounts::default(),
        other: Amounts::default(),
        free: 0.0,
        may_lead: true,
    };
    let nodes: Vec<NodeReport> = layout.nodes.iter().map(|node| report(node.id, zones.get(&node.name))).collect();
    let (empty, ids) = (layout.clone(), Vec::from_iter(nodes.iter().map(|report| report.node)));
    let targets = CopyTargets::new(PlanInput::new(&empty, &nodes, &[]));
    let has_crowded_zones = (2..ids.len()).contains(&targets.in_fullest_zone(&ids));
    let number = |node: NodeId| ids.partition_point(|id| *id < node);
    let (mut copies, mut zone_copies) = (vec![0_usize; ids.len()], BTreeMap::<&String, usize>::new());
    for (group, place) in layout.map.groups.iter_mut().enumerate() {
        for _ in 0..layout.copies {
            // Groups take consecutive nodes, each beginning one further. Zones would make that pick the same few nodes,
            // so the emptiest nodes of the emptiest zones come first then.
            let rank = |node: NodeId| {
                let turn = (number(node) + ids.len() - group % ids.len()) % ids.len();
                let in_zone = zone_copies.get(&nodes[number(node)].zone).copied().unwrap_or(0);
                (has_crowded_zones.then(|| (copies[number(node)], in_zone)), turn)
            };
            let Ok(node) = targets.choose(&place.voters, 0.0, usize::MAX, rank) else { break };
            place.voters.push(node);
            copies[number(node)] += 1;
            *zone_copies.entry(&nodes[number(node)].zone).or_default() += 1;
        }
        place.voters.sort_unstable();
    }
}
