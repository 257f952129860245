//! Counts the groups that each two nodes share.
//!
//! A dead node's copies are rebuilt from the other voters of its groups. If those are always the same few nodes, as they
//! are after splits, their disks limit the rebuild however large the cluster is.

/// The groups that two nodes may share in any case. Small numbers cannot be spread evenly.
const SLACK: u64 = 2;

/// Nodes are given by their index in the layout.
pub struct SharedGroups {
    nodes: usize,
    groups: u64,
    /// A row for each node. The diagonal has the number of the node's own groups.
    counts: Vec<u32>,
}

impl SharedGroups {
    /// A cluster with this many nodes and groups, in which nothing has been placed.
    pub fn new(nodes: usize, groups: usize) -> Self {
        Self { nodes, groups: groups.max(1) as u64, counts: vec![0; nodes * nodes] }
    }

    /// Counts `node` as a voter beside `others`.
    pub fn join(&mut self, others: &[usize], node: usize) {
        self.change(others, node, 1);
    }

    /// Undoes [`join`](Self::join).
    pub fn leave(&mut self, others: &[usize], node: usize) {
        self.change(others, node, -1);
    }

    fn change(&mut self, others: &[usize], node: usize, by: i32) {
        let mut add = |a: usize, b: usize| {
            let count = &mut self.counts[a * self.nodes + b];
            *count = count.saturating_add_signed(by);
        };
        add(node, node);
        for &other in others {
            add(node, other);
            add(other, node);
        }
    }

    /// The groups in which both nodes vote.
    pub fn between(&self, a: usize, b: usize) -> u64 {
        self.counts[a * self.nodes + b].into()
    }

    /// How many groups two nodes may share: half as many again as they would if voters were placed at random.
    fn limit(&self, a: usize, b: usize) -> u64 {
        3 * self.between(a, a) * self.between(b, b) / (2 * self.groups) + SLACK
    }

    /// Whether the voter `node` shares too many groups with another of `voters`.
    pub fn is_paired(&self, voters: &[usize], node: usize) -> bool {
        voters.iter().any(|&other| other != node && self.between(node, other) > self.limit(node, other))
    }

    /// Whether `to` can take the place of `from` among `voters` without becoming [paired](Self::is_paired).
    pub fn allows(&self, voters: &[usize], from: usize, to: usize) -> bool {
        voters.iter().all(|&other| other == from || self.between(to, other) < self.limit(to, other))
    }
}
