//! Reports replicas that have diverged, and nodes that could bootstrap a second cluster.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::heartbeat::{ClusterView, DIVERGED, Heartbeat};
use holdfast_wire::id::GroupId;
use holdfast_wire::planted::PlantedBug;

use super::{ClusterStatus, ProblemKind, RaftGroupView};

impl ClusterStatus {
    pub fn diagnose_identities(&mut self, view: &ClusterView) {
        let is_member = |heartbeat: &&Heartbeat| view.layout.nodes.iter().any(|node| node.id == heartbeat.node.id);
        let heartbeats: Vec<&Heartbeat> = view.heartbeats.iter().map(|(it, _)| it).filter(is_member).collect();
        self.diagnose_divergence(&heartbeats);
        let names: Vec<&str> = heartbeats.iter().filter(|it| it.may_bootstrap).map(|it| &it.node.name[..]).collect();
        if !names.is_empty() {
            self.todo(format!(
                "set `bootstrap = never` on {}: the cluster has nodes outside `peers`, and if the peers \
                 lose their disks while those nodes are down, they bootstrap a second, empty cluster. \
                 The Helm chart sets it for the next start of each pod",
                names.join(", ")
            ));
        }
    }

    fn diagnose_divergence(&mut self, heartbeats: &[&Heartbeat]) {
        // Names are collected only where hashes differ, because a large cluster reports tens of thousands.
        let mut hashes: Vec<(u32, u64, u64)> =
            heartbeats.iter().flat_map(|it| &it.hashes).map(|at| (at.group.0, at.index, at.hash)).collect();
        hashes.sort_unstable();
        let differ = |pair: &&[(u32, u64, u64)]| (pair[0].0, pair[0].1) == (pair[1].0, pair[1].1) && pair[0] != pair[1];
        let disputed: BTreeSet<u32> = hashes.windows(2).filter(differ).map(|pair| pair[0].0).collect();
        let mut reported: BTreeMap<(GroupId, u64), BTreeMap<u64, BTreeSet<&str>>> = BTreeMap::new();
        for heartbeat in heartbeats {
            for at in heartbeat.hashes.iter().filter(|at| disputed.contains(&at.group.0)) {
                reported
                    .entry((at.group, at.index))
                    .or_default()
                    .entry(at.hash)
                    .or_default()
                    .insert(&heartbeat.node.name);
            }
        }
        let mut diverged = BTreeSet::new();
        for ((group, index), sides) in reported {
            if sides.len() > 1 && !PlantedBug::RollbackUnnoticed.is_planted() && diverged.insert(group) {
                let title = self
                    .groups
                    .iter()
                    .find(|it| it.id == group.0)
                    .map_or(format!("shard {group}"), RaftGroupView::title);
                let mut sides: Vec<String> =
                    sides.into_values().map(|names| Vec::from_iter(names).join(", ")).collect();
                sides.sort();
                let sides = sides.join(" versus ");
                self.problem(
                    ProblemKind::Diverged,
                    format!("the replicas of {title} have diverged by log index {index}: {sides}"),
                );
            }
        }
        let reports_it =
            |heartbeat: &&Heartbeat| heartbeat.not_ready.as_ref().is_some_and(|why| why.starts_with(DIVERGED));
        if !diverged.is_empty() || heartbeats.iter().any(reports_it) {
            self.todo(
                "stop writes and keep every data directory: diverged replicas hold different acknowledged \
                 objects. Was a volume restored from a snapshot? See docs/runbooks.md, \"Replicas have \
                 diverged\"",
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::heartbeat::AppliedHash;

    use super::*;
    use crate::cluster::status::Health;
    use crate::cluster::status::tests::healthy;

    fn with_hashes(of_nodes: [&[(u64, u64)]; 3]) -> ClusterStatus {
        let mut view = healthy();
        for ((heartbeat, _), hashes) in view.heartbeats.iter_mut().zip(of_nodes) {
            heartbeat.hashes =
                hashes.iter().map(|&(index, hash)| AppliedHash { group: GroupId(1), index, hash }).collect();
        }
        ClusterStatus::of(&view)
    }

    #[test]
    fn different_hashes_at_one_index_are_never_ok() {
        assert_eq!(with_hashes([&[(32, 1), (40, 2)], &[(32, 1), (41, 3)], &[]]).health, Health::Ok);
        let status = with_hashes([&[(32, 9), (40, 8)], &[(32, 1), (40, 2)], &[(32, 1), (41, 3)]]);
        assert_eq!(status.health, Health::Degraded);
        assert_eq!(status.problems, ["the replicas of shard 1 have diverged by log index 32: n1 versus n2, n3"]);
        assert!(status.todo[0].contains("keep every data directory"), "{:?}", status.todo);
    }

    #[test]
    fn a_node_that_reports_divergence_is_not_described_as_starting() {
        let mut view = healthy();
        view.heartbeats[0].0.not_ready = Some(format!("{DIVERGED} of group 1"));
        let status = ClusterStatus::of(&view);
        assert_eq!((status.health, status.doing.len()), (Health::Degraded, 0));
        assert!(status.todo[0].contains("keep every data directory"), "{:?}", status.todo);
    }

    #[test]
    fn a_grown_cluster_should_disable_bootstrap() {
        let mut view = healthy();
        view.heartbeats[0].0.may_bootstrap = true;
        let status = ClusterStatus::of(&view);
        assert_eq!(status.health, Health::Ok);
        assert!(status.todo[0].starts_with("set `bootstrap = never` on n1:"), "{:?}", status.todo);
    }
}
