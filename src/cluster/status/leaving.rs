//! The running nodes that a removal has taken out of the layout, and that vote until their groups have changed voters.

use holdfast_wire::heartbeat::{ClusterView, Heartbeat};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{ClusterStatus, RaftGroupView, is_alive};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LeavingNodeView {
    pub id: u64,
    pub name: String,
    /// The groups in which it still votes, in ascending order.
    pub groups: Vec<u32>,
}

pub(super) fn nodes(view: &ClusterView) -> Vec<LeavingNodeView> {
    let live = || view.heartbeats.iter().filter(|(_, age_ms)| is_alive(*age_ms)).map(|(heartbeat, _)| heartbeat);
    let removed = view.layout.removed_voters(live());
    let leaving = |Heartbeat { node, .. }: &Heartbeat| {
        let groups = removed.get(&node.id)?.iter().map(|group| group.0).collect();
        Some(LeavingNodeView { id: node.id.0, name: node.name.clone(), groups })
    };
    live().filter_map(leaving).collect()
}

impl ClusterStatus {
    pub fn leaving_node(&self, id: u64) -> Option<&LeavingNodeView> {
        self.leaving.iter().find(|node| node.id == id)
    }

    /// Whether a node serves a group and is not leaving, so that the removal of another node can rely on it.
    pub fn keeps_serving(&self, group: &RaftGroupView, id: u64) -> bool {
        self.serves(group, id) && self.leaving_node(id).is_none()
    }

    pub(super) fn diagnose_leaving(&mut self) {
        for LeavingNodeView { name, groups, .. } in self.leaving.clone() {
            let count = groups.len();
            self.doing(format!("{name} is being removed, and still votes in {count} groups: keep it running"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::status::Health;
    use crate::cluster::status::tests::healthy;

    /// The second of two nodes is being removed. It leads the shard.
    fn shrinking() -> ClusterView {
        let mut view = healthy();
        view.layout.nodes.truncate(1);
        view.layout.map.groups.iter_mut().for_each(|place| place.voters.truncate(1));
        view.heartbeats.truncate(2);
        for (heartbeat, _) in &mut view.heartbeats {
            heartbeat.groups.iter_mut().for_each(|group| group.voters.truncate(2));
        }
        view
    }

    #[test]
    fn a_removed_voter_counts_for_the_quorum_while_it_runs() {
        let mut view = shrinking();
        let status = ClusterStatus::of(&view);
        assert_eq!(status.health, Health::Ok, "{:?}", status.problems);
        assert_eq!(status.groups[1].leader, Some(2));
        assert_eq!(status.doing, ["n2 is being removed, and still votes in 2 groups: keep it running"]);
        assert!(!status.keeps_serving(&status.groups[1], 2));

        view.heartbeats[1].1 = 9000;
        assert!(ClusterStatus::of(&view).problems.iter().any(|problem| problem.contains("lost quorum")));
    }

    #[test]
    fn a_node_that_returns_after_its_removal_is_ignored() {
        let mut view = shrinking();
        view.heartbeats[0].0.groups.iter_mut().for_each(|group| group.voters.truncate(1));
        let status = ClusterStatus::of(&view);
        assert!(status.leaving.is_empty() && status.groups[1].leader.is_none() && status.groups[1].voters == [1]);
    }
}
