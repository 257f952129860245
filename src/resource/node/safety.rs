//! Decides whether a node can be removed now without losing quorum, fault tolerance or fragments.

use crate::cluster::RemovalRisk;
use crate::cluster::status::{ClusterStatus, NodeView};

/// Whether a drain of `node` can finish without reducing the number of copies of any group.
pub fn has_successors(status: &ClusterStatus, node: &NodeView) -> bool {
    let others = status.nodes.iter().filter(|other| other.id != node.id && other.alive && !other.draining);
    let mut groups = status.groups.iter().filter(|group| group.voters.contains(&node.id));
    others.count() >= usize::from(status.copies) && groups.all(|group| status.has_majority(group))
}

/// Checks that every shard with erasure coding can replace `node`, and can rebuild its fragments if it is down or is
/// removed at once (`lose_data`). A live node that is drained keeps its vote and its fragments until its successor has
/// them.
pub fn fragments(status: &ClusterStatus, node: &NodeView, lose_data: bool) -> Result<(), RemovalRisk> {
    for group in &status.groups {
        let Some(shard) = status.storage.as_ref().and_then(|storage| storage.shard(group.id)) else { continue };
        let votes = group.voters.contains(&node.id);
        if !votes && !group.arriving.contains(&node.id) {
            continue;
        }
        // A voter that is down keeps its seat, but no fragments can be sent to another node that is down.
        let is_home = |other: &&NodeView| {
            other.id != node.id && !other.draining && (other.alive || group.voters.contains(&other.id))
        };
        if status.nodes.iter().filter(is_home).count() < group.voters.len() {
            return Err(RemovalRisk::NoSuccessor { node: node.name.clone(), group: group.title() });
        }
        // `lose_data` gives up the blobs that other voters lack, but not every coded object of the shard.
        let counts = |voter: u64| match lose_data {
            true => voter != node.id && status.keeps_serving(group, voter),
            false => voter != node.id && status.keeps_serving(group, voter) && status.has_fragments(group, voter),
        };
        let left = group.voters.iter().filter(|voter| counts(**voter)).count();
        let is_rebuilt = votes && shard.needed > 1 && (lose_data || !status.serves(group, node.id));
        if is_rebuilt && left < usize::from(shard.needed) {
            let (node, group) = (node.name.clone(), group.title());
            return Err(RemovalRisk::TooFewFragments { node, group, needed: shard.needed, left });
        }
    }
    Ok(())
}

/// Checks that `node` can be removed. That is always safe if it is drained, or if it is down and the others have a
/// quorum.
pub fn check(status: &ClusterStatus, node: &NodeView) -> Result<(), RemovalRisk> {
    let mut last_spare = Ok(());
    for group in status.groups.iter().filter(|group| group.voters.contains(&node.id)) {
        let staying = group.voters.iter().filter(|voter| **voter != node.id).count();
        let living =
            group.voters.iter().filter(|voter| **voter != node.id && status.keeps_serving(group, **voter)).count();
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
            let has_leaver = group.voters.iter().any(|voter| status.leaving_node(*voter).is_some());
            let instead = match &dead[..] {
                [] if has_leaver && serves => "Wait until the earlier removal has ended".into(),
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
    use crate::cluster::status::storage::tests::CodedCluster;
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

    fn check_fragments(cluster: &CodedCluster, node: &str, lose_data: bool) -> Result<(), RemovalRisk> {
        let status = cluster.status();
        fragments(&status, status.node(node).unwrap(), lose_data)
    }

    #[test]
    fn a_voter_with_a_seat_needs_a_live_successor_until_the_shard_is_decoded() {
        let is_refused =
            |it: &CodedCluster| matches!(check_fragments(it, "n3", false), Err(RemovalRisk::NoSuccessor { .. }));
        let mut cluster = CodedCluster::new(3, 4);
        assert_eq!(check_fragments(&cluster, "n3", false), Ok(()));
        assert_eq!(check_fragments(&cluster, "n4", false), Ok(()), "it holds nothing");
        cluster.view.layout.draining.push(NodeId(2));
        assert!(is_refused(&cluster), "n4 succeeds n2");
        cluster.view.layout.draining.clear();
        cluster.stop(4);
        assert!(is_refused(&cluster));
        assert!(is_refused(cluster.turn_off()), "fragments remain");
        cluster.decode();
        assert_eq!(check_fragments(&cluster, "n3", false), Ok(()));
        cluster.sample.nodes.clear();
        assert!(is_refused(&cluster), "no member reports that the seats are gone");
    }

    #[test]
    fn fragments_that_cannot_be_rebuilt_are_not_given_up() {
        let left = |cluster: &CodedCluster, node, lose_data| match check_fragments(cluster, node, lose_data) {
            Err(RemovalRisk::TooFewFragments { left, .. }) => Some(left),
            other => other.map(|()| None).unwrap(),
        };
        let mut cluster = CodedCluster::new(6, 7);
        (5..=6).for_each(|node| cluster.stop(node));
        assert_eq!(left(&cluster, "n6", false), None, "four fragments rebuild it");
        assert_eq!(left(&cluster, "n4", false), None, "it is drained first");
        assert_eq!(check_removable(&cluster.view, 3), Ok(()), "three of five voters would be a quorum");
        assert_eq!(left(&cluster, "n4", true), Some(3));
        cluster.lack(4, 0);
        assert_eq!(left(&cluster, "n6", false), Some(3));
        assert_eq!(left(&cluster, "n6", true), None, "the operator gives up what n4 lacks");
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
