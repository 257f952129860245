//! Tracks when problems began, which a single view of the cluster does not show.

use std::collections::BTreeMap;

use holdfast_wire::balance::{Balance, FailureDomain, Growth, RebuildProgress, Replacement};

use super::disks::MachineReport;
use super::lag::LagHistory;
use super::pressure::PressureHistory;
use super::{ClusterStatus, MemberView};

/// A blob that has been missing for this long is not merely in transit.
const OLD_BLOB_MS: u64 = 2000;

/// The start times of ongoing problems as this process has observed them, in Unix milliseconds.
#[derive(Clone, Debug, Default)]
pub struct StatusHistory {
    /// Under-replicated groups.
    short: BTreeMap<u32, u64>,
    /// For each group and node with missing blobs: its applied index when that was first seen, and the time.
    lacking: BTreeMap<(u32, u64), (u64, u64)>,
    lag: LagHistory,
    pub(super) pressure: PressureHistory,
    /// Nodes whose disks are full.
    full: BTreeMap<u64, u64>,
    /// The connection errors of nodes that are down.
    unreachable: BTreeMap<u64, String>,
    /// The last report of each machine with several disks.
    pub(super) machines: Vec<MachineReport>,
    /// The last known failure domain of each node. Heartbeats do not carry it.
    domains: BTreeMap<u64, FailureDomain>,
    /// The root leader's last plan for the nodes that are down.
    pub(super) replacements: Vec<Replacement>,
    /// Its last measurement of their rebuilds.
    pub(super) rebuilds: Vec<RebuildProgress>,
    /// Its last report on the groups that wait for further voters.
    pub(super) growth: Option<Growth>,
}

impl StatusHistory {
    /// Stores the connection errors of the nodes that are down.
    pub fn silent(&mut self, unreachable: BTreeMap<u64, String>) {
        self.unreachable = unreachable;
    }

    pub fn set_machines(&mut self, machines: Vec<MachineReport>) {
        self.machines = machines;
    }

    /// Stores the root leader's plan. Nodes that it omits keep their last known failure domains.
    pub fn adopt_plan(&mut self, balance: Balance) {
        self.domains.extend(balance.known_domains().into_iter().map(|(node, domain)| (node.0, domain)));
        self.rebuilds = balance.rebuilds.0.unwrap_or_default();
        self.replacements = balance.replacements.0.unwrap_or_default();
        self.growth = balance.growth.0;
    }

    /// Counts each group's copies: the voters that serve it, have its index and are missing only recent or lost blobs.
    fn count_copies(&mut self, status: &mut ClusterStatus, now_ms: u64) {
        let (mut lacking, mut counts) = (BTreeMap::new(), Vec::new());
        for group in &status.groups {
            let has_index = |member: &&MemberView| {
                member.applied > 0 && group.voters.contains(&member.node) && status.serves(group, member.node)
            };
            let mut copies = group.members.iter().filter(has_index).count();
            for member in group.members.iter().filter(|member| member.obtainable_blobs() > 0) {
                let key = (group.id, member.node);
                let earlier = self.lacking.get(&key).copied().filter(|(index, _)| member.obtainable_to < *index);
                let (index, since_ms) = earlier.unwrap_or((member.applied, now_ms));
                lacking.insert(key, (index, since_ms));
                let old = is_overdue(member, since_ms, now_ms);
                copies -= usize::from(old && has_index(&member));
            }
            counts.push(copies);
        }
        self.lacking = lacking;
        status.groups.iter_mut().zip(counts).for_each(|(group, copies)| group.copies = copies);
    }

    /// Whether the last update found that a member of `group` is missing blobs that are not merely in transit.
    pub(super) fn lacks_old_blobs(&self, group: u32, member: &MemberView, now_ms: u64) -> bool {
        self.lacking.get(&(group, member.node)).is_some_and(|(_, since_ms)| is_overdue(member, *since_ms, now_ms))
    }

    /// Records the problems at `now_ms`, and writes their start times into `status`.
    pub fn update(&mut self, status: &mut ClusterStatus, now_ms: u64) {
        self.count_copies(status, now_ms);
        self.lag.update(status, now_ms);
        let silent = |status: &ClusterStatus, id: u64| {
            let node = status.nodes.iter().find(|node| node.id == id && !node.alive);
            node.and_then(|node| node.heartbeat_age_ms)
        };
        let mut short = BTreeMap::new();
        for group in status.groups.iter().filter(|group| group.copies < group.copies_wanted) {
            // A node that is down counts as present until its last heartbeat.
            let longest = group.voters.iter().filter_map(|voter| silent(status, *voter)).max().unwrap_or(0);
            let since = self.short.get(&group.id).copied().unwrap_or(u64::MAX);
            short.insert(group.id, since.min(now_ms.saturating_sub(longest)));
        }
        self.short = short;
        let full = status.nodes.iter().filter(|node| node.alive && node.full).map(|node| node.id);
        self.full = full.map(|id| (id, self.full.get(&id).copied().unwrap_or(now_ms))).collect();
        for group in &mut status.groups {
            group.short_since_ms = self.short.get(&group.id).copied();
        }
        for node in &mut status.nodes {
            node.full_since_ms = self.full.get(&node.id).copied();
            (node.zone, node.machine) = self.domains.get(&node.id).cloned().map(|it| (it.zone, it.machine)).unzip();
            node.unreachable = self.unreachable.get(&node.id).filter(|_| !node.alive).cloned();
        }
    }
}

/// Whether the blobs that a member has been missing since `since_ms` should have arrived.
fn is_overdue(member: &MemberView, since_ms: u64, now_ms: u64) -> bool {
    member.obtainable_to == 0 || now_ms.saturating_sub(since_ms) >= OLD_BLOB_MS
}
