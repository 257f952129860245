//! Finds the nodes of a board by their IDs.

use holdfast_wire::id::NodeId;

/// Maps node IDs to their indexes in the layout.
pub struct NodeIndexes {
    first: u64,
    at: Vec<Option<u32>>,
}

impl NodeIndexes {
    /// IDs are assigned sequentially, so a table from the lowest to the highest is small.
    pub fn of(nodes: impl Iterator<Item = NodeId> + Clone) -> Self {
        let first = nodes.clone().min().map_or(0, |node| node.0);
        let last = nodes.clone().max().map_or(0, |node| node.0);
        let mut at = vec![None; (last - first + 1) as usize];
        nodes.enumerate().for_each(|(place, node)| at[(node.0 - first) as usize] = Some(place as u32));
        Self { first, at }
    }

    pub fn get(&self, node: NodeId) -> Option<usize> {
        let at = node.0.checked_sub(self.first)?;
        self.at.get(at as usize).copied().flatten().map(|at| at as usize)
    }
}
