//! Checks every change of the shard map against the true zones, machines and disks, with arithmetic of its own.
//!
//! *Zones spread*: no change makes the loss of one zone or machine worse for a group when a better node could have been
//! chosen.
//! *Homes fit*: no shard is sent to a disk that is too small for it.

use holdfast_wire::heartbeat::Layout;
use holdfast_wire::id::NodeId;
use holdfast_wire::placement::GroupPlacement;

use super::cluster::{Cluster, RunState, name};
use super::custody::Custody;

/// The root leader knows of a node that has run for this long.
pub const KNOWN_AFTER_MS: u64 = 3000;

/// The newest layout that has been checked. The check assumes that no node fails.
#[derive(Default)]
pub struct HomeChecker(Layout);

impl HomeChecker {
    pub fn check(&mut self, cluster: &Cluster, custody: &Custody) -> Result<(), String> {
        let views = cluster.machines.iter().filter_map(|it| Some(it.node.lock().as_ref()?.membership().view()));
        let Some(view) = views.max_by_key(|view| view.layout().version) else { return Ok(()) };
        let layout = view.layout();
        if layout.version <= self.0.version || layout.nodes.iter().any(|node| cluster.machine_of(node.id).is_none()) {
            return Ok(());
        }
        for place in &layout.map.groups {
            let before = self.0.map.group(place.group).map_or(&[][..], |place| &place.voters);
            for &newcomer in place.voters.iter().filter(|voter| !before.contains(voter)) {
                fits(cluster, custody, place, newcomer)?;
                spreads(cluster, layout, before, place, newcomer)?;
            }
        }
        self.0 = Layout::clone(layout);
        Ok(())
    }
}

/// The most voters of a group that the loss of one zone takes, and the most that the loss of one machine takes.
#[derive(Clone, Copy, Debug)]
pub struct WorstLoss {
    zone: usize,
    machine: usize,
}

impl WorstLoss {
    /// Whether it is worse in either respect.
    pub fn is_worse_than(self, other: Self) -> bool {
        self.zone > other.zone || self.machine > other.machine
    }
}

pub fn worst_loss(cluster: &Cluster, voters: &[NodeId]) -> WorstLoss {
    let [zone, machine] = [0, 1].map(|kind| {
        let domains: Vec<u8> =
            voters.iter().filter_map(|id| cluster.plan.domain(cluster.machine_of(*id)?)[kind]).collect();
        domains.iter().map(|one| domains.iter().filter(|other| *other == one).count()).max().unwrap_or(0)
    });
    WorstLoss { zone, machine }
}

fn fits(cluster: &Cluster, custody: &Custody, place: &GroupPlacement, newcomer: NodeId) -> Result<(), String> {
    let rows = custody.groups.get(&place.group).into_iter().flat_map(|shard| shard.blobs.values());
    let bytes: u64 = rows.map(|row| row.len / u64::from(row.k.0)).sum();
    match cluster.machine_of(newcomer).and_then(|at| Some((at, cluster.plan.disk_size(at)?))) {
        Some((at, size)) if bytes > size => {
            Err(format!("homes fit: {bytes} bytes of group {} go to {}, whose disk has {size}", place.group, name(at)))
        }
        _ => Ok(()),
    }
}

fn spreads(
    cluster: &Cluster,
    layout: &Layout,
    before: &[NodeId],
    place: &GroupPlacement,
    newcomer: NodeId,
) -> Result<(), String> {
    let loss = worst_loss(cluster, &place.voters);
    let is_spare = |node: &NodeId| {
        let is_usable = |at: usize| {
            let machine = &cluster.machines[at];
            let is_known = before.is_empty() || machine.started_ms + KNOWN_AFTER_MS <= cluster.now_ms();
            machine.run_state == RunState::Enabled && is_known && cluster.plan.disk_size(at).is_none()
        };
        let is_free = !place.voters.contains(node) && !before.contains(node) && !layout.draining.contains(node);
        is_free && cluster.machine_of(*node).is_some_and(is_usable)
    };
    let is_better = |spare: &NodeId| {
        let voters: Vec<_> =
            place.voters.iter().map(|voter| if *voter == newcomer { *spare } else { *voter }).collect();
        let [other, former] = [&voters[..], before].map(|voters| worst_loss(cluster, voters));
        let unavoidable = WorstLoss { zone: other.zone.max(former.zone), machine: other.machine.max(former.machine) };
        !other.is_worse_than(loss) && loss.is_worse_than(unavoidable)
    };
    match layout.nodes.iter().map(|node| node.id).filter(is_spare).find(is_better) {
        Some(better) => Err(format!(
            "zones spread: group {} goes from {before:?} to {:?}, with {loss:?}, although node {better} \
             would be better than node {newcomer}",
            place.group, place.voters
        )),
        None => Ok(()),
    }
}
