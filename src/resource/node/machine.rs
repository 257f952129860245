//! Finds the nodes that a command means by the name of a node or of a machine.

use std::collections::BTreeSet;

use crate::cluster::status::{ClusterStatus, NodeView};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SelectionError {
    #[error("node {0} does not exist")]
    Unknown(String),
    /// Leaving that node out could make a drain look complete.
    #[error("node {wanted} does not exist, and the machine of {node} is not known yet: try again in 20 seconds")]
    Unreported { wanted: String, node: String },
    #[error("{node} is down and still votes, and may be a disk of machine {wanted}: name the nodes one by one")]
    Unplaced { wanted: String, node: String },
    #[error("several zones have a machine {0}: name its nodes one by one")]
    Ambiguous(String),
}

/// [`select`] or [`select_all`].
pub type Selection = for<'a> fn(&'a ClusterStatus, &str) -> Result<Vec<&'a NodeView>, SelectionError>;

/// The node with this name or id, or else all nodes of the machine with this name.
pub fn select<'a>(status: &'a ClusterStatus, text: &str) -> Result<Vec<&'a NodeView>, SelectionError> {
    if let Some(node) = status.node(text) {
        return Ok(vec![node]);
    }
    let is_on_it = |node: &&NodeView| !text.is_empty() && node.machine.as_deref() == Some(text);
    let nodes: Vec<&NodeView> = status.nodes.iter().filter(is_on_it).collect();
    if let Some(node) = status.nodes.iter().find(|node| node.alive && node.machine.is_none()) {
        return Err(SelectionError::Unreported { wanted: text.to_owned(), node: node.name.clone() });
    }
    match BTreeSet::from_iter(nodes.iter().map(|node| &node.zone)).len() {
        0 => Err(SelectionError::Unknown(text.to_owned())),
        1 => Ok(nodes),
        _ => Err(SelectionError::Ambiguous(text.to_owned())),
    }
}

/// Like [`select`], but fails if a machine may have a further node whose copies are still needed.
pub fn select_all<'a>(status: &'a ClusterStatus, text: &str) -> Result<Vec<&'a NodeView>, SelectionError> {
    let nodes = select(status, text)?;
    let votes = |node: &NodeView| status.groups.iter().any(|group| group.voters.contains(&node.id));
    let is_unplaced =
        |node: &&NodeView| !node.alive && node.machine.as_ref().is_none_or(String::is_empty) && votes(node);
    match status.nodes.iter().find(is_unplaced).filter(|_| status.node(text).is_none()) {
        Some(node) => Err(SelectionError::Unplaced { wanted: text.to_owned(), node: node.name.clone() }),
        None => Ok(nodes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::status::tests::healthy;

    #[test]
    fn a_machine_means_all_its_nodes_or_none() {
        let mut status = ClusterStatus::of(&healthy());
        status.nodes.iter_mut().zip(["a", "a"]).for_each(|(node, machine)| node.machine = Some(machine.to_owned()));
        let ids =
            |status: &ClusterStatus, text| select(status, text).map(|all| Vec::from_iter(all.iter().map(|it| it.id)));
        assert_eq!(ids(&status, "n2"), Ok(vec![2]));
        assert!(matches!(ids(&status, "a"), Err(SelectionError::Unreported { .. })));
        status.nodes[2].machine = Some(String::new());
        assert_eq!(ids(&status, "a"), Ok(vec![1, 2]));
        assert_eq!(ids(&status, ""), Err(SelectionError::Unknown(String::new())));
        status.nodes[2].alive = false;
        assert!(matches!(select_all(&status, "a"), Err(SelectionError::Unplaced { .. })));
        assert!(select_all(&status, "n1").is_ok());
        status.nodes[0].zone = Some("east".to_owned());
        assert_eq!(ids(&status, "a"), Err(SelectionError::Ambiguous("a".to_owned())));
    }
}
