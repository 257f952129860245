//! Decides whether a node can be removed now without losing quorum or fault tolerance.

use holdfast_replica::custody::UpgradePending;

use crate::cluster::RemovalRisk;
use crate::cluster::status::{ClusterStatus, NodeView};

/// Checks that no node is known to run a release that is unsafe while `leaving` is drained or removed. Dead nodes
/// cannot be upgraded, so they do not block the removal of a dead node.
pub fn upgraded(status: &ClusterStatus, leaving: &NodeView) -> Result<(), UpgradePending> {
    let older = |node: &&NodeView| !node.custody && node.heartbeat_age_ms.is_some() && (node.alive || leaving.alive);
    status.nodes.iter().find(older).map_or(Ok(()), |node| Err(UpgradePending::Older(node.name.clone())))
}

/// Whether a drain of `node` can finish without reducing the number of copies of any group.
pub fn has_successors(status: &ClusterStatus, node: &NodeView) -> bool {
    let others = status.nodes.iter().filter(|other| other.id != node.id && other.alive && !other.draining);
    let mut groups = status.groups.iter().filter(|group| group.voters.contains(&node.id));
    others.count() >= usize::from(status.copies) && groups.all(|group| status.has_majority(group))
}

/// Checks that `node` can be removed. That is always safe if it is drained, or if it is down and the others have a
/// quorum.
pub fn check(status: &ClusterStatus, node: &NodeView) -> Result<(), RemovalRisk> {
    let mut last_spare = Ok(());
    for group in status.groups.iter().filter(|group| group.voters.contains(&node.id)) {
        let staying = group.voters.iter().filter(|voter| **voter != node.id).count();
        let living = group.voters.iter().filter(|voter| **voter != node.id && status.serves(group, **voter)).count();
        // A dead node cannot vote for its own removal, which needs a quorum of the old membership.
        let (serves, needed) = match status.serves(group, node.id) {
            true => (true, staying / 2 + 1),
            false => (false, group.voters.len() / 2 + 1),
        };
        if living < needed {
            let others = group.voters.iter().filter(|voter| **voter != node.id && !status.serves(group, **voter));
            let dead: Vec<String> = others.map(|voter| status.short(*voter)).collect();
            let home =
                status.nodes.iter().any(|other| other.alive && !other.draining && !group.voters.contains(&other.id));
            let instead = match &dead[..] {
                _ if !serves => "Restart the down nodes with their disks. If the disks are permanently lost, use \
                     `holdfast salvage`"
                    .into(),
                [] => format!("Run `holdfast cluster drain {}` first to move its replicas to other nodes", node.name),
                dead if home => format!(
                    "Restart {}, or run `holdfast cluster drain {}` first to move its replicas to other nodes",
                    dead.join(", "),
                    node.name
                ),
                dead => format!("Restart {}, or remove the down nodes first", dead.join(", ")),
            };
            let (node, group) = (node.name.clone(), group.title());
            return Err(RemovalRisk::Majority { node, group, living, staying, instead });
        }
        // A node without a replica of this group can replace it.
        let successor = status
            .nodes
            .iter()
            .any(|other| other.id != node.id && other.alive && !other.draining && !group.voters.contains(&other.id));
        if serves && !successor && living == needed && last_spare.is_ok() {
            last_spare = Err(RemovalRisk::LastSpare { node: node.name.clone(), group: group.title() });
        }
    }
    last_spare
}

#[cfg(test)]
mod tests {
    use holdfast_wire::heartbeat::ClusterView;
    use holdfast_wire::id::NodeId;

    use super::*;
    use crate::cluster::status::tests::healthy;

    fn check_removable(view: &ClusterView, node: usize) -> Result<(), RemovalRisk> {
        let status = ClusterStatus::of(view);
        check(&status, &status.nodes[node])
    }

    fn fourth(view: &mut ClusterView) {
        let mut heartbeat = view.heartbeats[2].0.clone();
        heartbeat.node.id = NodeId(4);
        heartbeat.node.name = "n4".to_owned();
        heartbeat.groups.clear();
        view.layout.nodes.push(heartbeat.node.clone());
        view.heartbeats.push((heartbeat, 100));
    }

    #[test]
    fn a_living_node_stays_while_another_is_dead() {
        let mut view = healthy();
        view.heartbeats[2].1 = 9000;
        let refused = check_removable(&view, 1).unwrap_err();
        assert!(matches!(refused, RemovalRisk::Majority { living: 1, staying: 2, .. }), "{refused}");
        assert!(refused.to_string().contains("Restart n3"), "{refused}");
        assert_eq!(check_removable(&view, 2), Ok(()), "the dead one may go");
        fourth(&mut view);
        let refused = check_removable(&view, 1).unwrap_err().to_string();
        assert!(refused.contains("cluster drain n2"), "another node can take its copies: {refused}");
    }

    #[test]
    fn an_older_release_holds_up_drains_and_removals() {
        let mut view = healthy();
        let verdict = |view: &ClusterView, node: usize| {
            let status = ClusterStatus::of(view);
            upgraded(&status, &status.nodes[node])
        };
        assert_eq!(verdict(&view, 0), Ok(()));
        view.heartbeats[2].0.custody = false;
        assert_eq!(verdict(&view, 0), Err(UpgradePending::Older("n3".to_owned())));
        view.heartbeats[2].1 = 9000;
        assert!(verdict(&view, 0).is_err(), "it may come back");
        assert_eq!(verdict(&view, 2), Ok(()), "a dead node cannot be upgraded");
    }

    #[test]
    fn a_node_that_says_that_it_serves_no_group_counts_as_dead() {
        let mut view = healthy();
        view.heartbeats[2].0.groups.clear();
        assert!(matches!(check_removable(&view, 1), Err(RemovalRisk::Majority { .. })));
    }

    #[test]
    fn no_node_is_removed_without_quorum() {
        let mut view = healthy();
        (view.heartbeats[1].1, view.heartbeats[2].1) = (9000, 9000);
        for node in [0, 1, 2] {
            assert!(matches!(check_removable(&view, node), Err(RemovalRisk::Majority { .. })), "{node}");
        }
        assert!(check_removable(&view, 2).unwrap_err().to_string().contains("holdfast salvage"));
    }

    #[test]
    fn losing_fault_tolerance_needs_confirmation_or_a_replacement() {
        let mut view = healthy();
        assert!(matches!(check_removable(&view, 2), Err(RemovalRisk::LastSpare { .. })));
        fourth(&mut view);
        assert_eq!(check_removable(&view, 2), Ok(()), "the fourth takes its place");
        assert_eq!(check_removable(&view, 3), Ok(()), "it holds nothing");
        // Two nodes become one.
        let mut view = healthy();
        view.layout.nodes.pop();
        view.heartbeats.pop();
        view.heartbeats.iter_mut().for_each(|(heartbeat, _)| {
            heartbeat.groups.iter_mut().for_each(|group| group.voters.truncate(2));
        });
        assert!(matches!(check_removable(&view, 1), Err(RemovalRisk::LastSpare { .. })));
    }
}
