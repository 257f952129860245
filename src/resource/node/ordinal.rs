//! Finds the nodes that a scale-down removes, if they are numbered like the pods of a StatefulSet (`holdfast-0`, …).
//! The nodes of a pod with several disks (`holdfast-0-disk1`, …) have the number of their machine.

use crate::cluster::status::{ClusterStatus, NodeView};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NodeNumberingError {
    #[error("the name of node {0} does not end in a number: drain nodes by name with `holdfast cluster drain`")]
    Name(String),
    #[error("nodes {0} and {1} have different name prefixes: drain nodes by name with `holdfast cluster drain`")]
    Series(String, String),
    #[error("{wanted} nodes are too few for a replication factor of {copies}: keep at least {copies} nodes")]
    TooFew { wanted: u64, copies: u8 },
}

/// The nodes numbered `count` and above, highest first.
pub fn beyond(status: &ClusterStatus, count: u64) -> Result<Vec<&NodeView>, NodeNumberingError> {
    // The number of nodes that stay, or that there will be once the cluster has grown.
    let per_pod = status.nodes.iter().filter(|node| pod_name(node) == pod_name(&status.nodes[0])).count().max(1);
    let wanted = count.saturating_mul(per_pod as u64);
    if wanted < u64::from(status.copies) {
        return Err(NodeNumberingError::TooFew { wanted, copies: status.copies });
    }
    let mut numbered = Vec::new();
    for node in &status.nodes {
        let split = pod_name(node).rsplit_once('-').and_then(|(series, number)| Some((series, number.parse().ok()?)));
        let (series, number): (&str, u64) = split.ok_or_else(|| NodeNumberingError::Name(node.name.clone()))?;
        numbered.push((series, number, node));
    }
    if let Some((first, _, one)) = numbered.first()
        && let Some((.., other)) = numbered.iter().find(|(series, ..)| series != first)
    {
        return Err(NodeNumberingError::Series(one.name.clone(), other.name.clone()));
    }
    numbered.retain(|(_, number, _)| *number >= count);
    numbered.sort_by_key(|(_, number, _)| std::cmp::Reverse(*number));
    Ok(numbered.into_iter().map(|(.., node)| node).collect())
}

fn pod_name(node: &NodeView) -> &str {
    let names_it = |machine: &&str| node.name.strip_prefix(machine).is_some_and(|disk| disk.starts_with('-'));
    node.machine.as_deref().filter(|machine| !machine.is_empty()).filter(names_it).unwrap_or(&node.name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::status::tests::healthy;

    fn status(names: &[&str]) -> ClusterStatus {
        let mut status = ClusterStatus::of(&healthy());
        let model = status.nodes[0].clone();
        let named = |(at, name): (usize, &&str)| NodeView { id: at as u64, name: (*name).to_owned(), ..model.clone() };
        status.nodes = names.iter().enumerate().map(named).collect();
        status.copies = 3;
        status
    }

    #[test]
    fn the_disks_of_a_pod_leave_together() {
        let mut pods = status(&["db-0-disk1", "db-0-disk2", "db-1-disk1", "db-1-disk2", "db-2-disk1", "db-2-disk2"]);
        assert!(matches!(beyond(&pods, 3), Err(NodeNumberingError::Name(_))), "their machines are not known yet");
        pods.nodes.iter_mut().for_each(|node| node.machine = Some(node.name[..4].to_owned()));
        assert_eq!(Vec::from_iter(beyond(&pods, 2).unwrap().iter().map(|node| node.id)), [4, 5]);
        assert_eq!(beyond(&pods, 1), Err(NodeNumberingError::TooFew { wanted: 2, copies: 3 }));
    }

    #[test]
    fn the_highest_ordinals_are_selected_and_other_names_are_rejected() {
        let grown = status(&["my-db-0", "my-db-10", "my-db-1", "my-db-2", "my-db-3"]);
        let names =
            |count| beyond(&grown, count).map(|nodes| nodes.iter().map(|node| &node.name[..]).collect::<Vec<_>>());
        assert_eq!(names(3), Ok(vec!["my-db-10", "my-db-3"]));
        assert_eq!(names(11), Ok(vec![]));
        assert_eq!(names(2), Err(NodeNumberingError::TooFew { wanted: 2, copies: 3 }));
        assert_eq!(beyond(&status(&["a-0", "n1"]), 3), Err(NodeNumberingError::Name("n1".to_owned())));
        let (one, other) = ("a-0".to_owned(), "b-1".to_owned());
        assert_eq!(beyond(&status(&["a-0", "b-1"]), 3), Err(NodeNumberingError::Series(one, other)));
    }
}
