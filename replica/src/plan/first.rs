//! Places the groups of a new cluster, which are empty unless a backup is being restored.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use holdfast_wire::heartbeat::Layout;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::request::JoinReport;

use super::NodeReport;
use super::change::{self, NoHome};
use super::pairs::SharedGroups;
use super::targets::{CopyTargets, PlanInput, SpreadLimit};

/// Gives each group of `layout`, which has no voters yet, as many as the replication factor and the nodes allow.
/// `nodes` has their reports by name, and `sizes` the bytes that a group takes on each of its voters.
///
/// # Errors
/// Fails if a group of `sizes` has no room, or only where it would share a failure domain unnecessarily.
pub fn place(
    layout: &mut Layout,
    nodes: &BTreeMap<String, JoinReport>,
    sizes: &BTreeMap<GroupId, u64>,
) -> Result<(), NoHome> {
    let (empty, mut nodes) = (layout.clone(), reports(layout, nodes));
    if sizes.is_empty() {
        // Even a full disk must not keep a cluster from starting.
        nodes.iter_mut().for_each(|node| node.has.disk = 0.0);
    }
    let ids = Vec::from_iter(nodes.iter().map(|report| report.node));
    let number = |node: NodeId| ids.partition_point(|id| *id < node);
    let mut targets = CopyTargets::new(PlanInput::new(&empty, &nodes, &[]));
    let (fullest, wanted) = (targets.locations.fullest(&ids), usize::from(layout.copies).min(ids.len()));
    // In a small cluster, groups take consecutive nodes, each beginning one further. Failure domains would make that
    // pick the same few nodes, and with many nodes or groups it would pair each node with its neighbours.
    let has_crowded_domains = [fullest.zone, fullest.machine].iter().any(|count| (2..ids.len()).contains(count));
    let is_small = ids.len() <= 2 * wanted && layout.map.groups.len() <= 3 * ids.len();
    let is_consecutive = is_small && sizes.is_empty() && !has_crowded_domains;
    let mut shared = SharedGroups::new(ids.len(), layout.map.groups.len());
    // For each node, the copies in its zone and on its machine.
    let mut around = vec![(0, 0); ids.len()];
    let size = |group: GroupId| sizes.get(&group).copied().unwrap_or(0);
    let mut places: Vec<_> = layout.map.groups.iter_mut().enumerate().collect();
    // Large shards have the fewest possible homes, so they choose first.
    places.sort_by_key(|(_, place)| Reverse(size(place.group)));
    for (position, place) in places {
        let (group, bytes, mut voters) = (place.group, size(place.group), Vec::new());
        while voters.len() < wanted {
            let rank = |node: NodeId| {
                let at = number(node);
                let turn = (at + ids.len() - position % ids.len()) % ids.len();
                let paired: u64 = voters.iter().map(|voter| shared.between(at, *voter).pow(2)).sum();
                let load = (targets.fill(node, bytes as f64), shared.between(at, at), paired, around[at]);
                ((!is_consecutive).then_some(load), turn)
            };
            let chosen = targets.choose_or_share(&place.voters, bytes as f64, SpreadLimit::safe(wanted), rank);
            let node = chosen.map_err(|obstacle| NoHome { group, obstacle, bytes, down: Vec::new() })?;
            targets.assign(node, bytes as f64);
            shared.join(&voters, number(node));
            for (other, (in_zone, on_machine)) in ids.iter().zip(&mut around) {
                let shared = targets.locations.shared_with(&[node], *other);
                (*in_zone, *on_machine) = (*in_zone + shared.zone, *on_machine + shared.machine);
            }
            voters.push(number(node));
            place.voters.push(node);
        }
        place.voters.sort_unstable();
    }
    Ok(())
}

/// [`change::check_coding`] for a cluster that does not run yet.
pub fn check_coding(layout: &Layout, nodes: &BTreeMap<String, JoinReport>) -> Result<(), NoHome> {
    change::check_coding(PlanInput::new(layout, &reports(layout, nodes), &[]))
}

fn reports(layout: &Layout, nodes: &BTreeMap<String, JoinReport>) -> Vec<NodeReport> {
    let unknown = JoinReport::default();
    layout.nodes.iter().map(|node| NodeReport::joining(node.id, nodes.get(&node.name).unwrap_or(&unknown))).collect()
}
