//! Estimates the CPU and memory usage of groups from the totals that are measured per node. CPU is attributed by
//! requests and memory by rows, and the remainder is the node's own overhead. All figures are smoothed, so that a
//! one-minute spike causes no moves.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_wire::id::{GroupId, NodeId};

use super::Amounts;

/// The time constant of the moving averages.
const WINDOW: Duration = Duration::from_secs(300);

/// The measured usage of a node.
#[derive(Clone, Copy, Debug)]
pub struct Measured {
    pub node: NodeId,
    /// In thousandths of a core.
    pub cpu: f64,
    /// In bytes.
    pub memory: f64,
}

/// A group's load since the last observation.
#[derive(Clone, Debug)]
pub struct Work {
    pub group: GroupId,
    pub voters: Vec<NodeId>,
    pub leader: Option<NodeId>,
    /// Log entries per second.
    pub writes: f64,
    /// Reads per second, summed over all members.
    pub reads: f64,
    /// The number of objects and versions.
    pub rows: f64,
}

/// The smoothed resource usage of groups and nodes.
#[derive(Debug, Default)]
pub struct ResourceDemand {
    /// `measured` is the total CPU and memory of all nodes, and `done` the total requests and rows of all replicas.
    measured: (f64, f64),
    done: (f64, f64),
    /// For each group: writes per second, reads per second on one member, and rows.
    groups: BTreeMap<GroupId, (f64, f64, f64)>,
    others: BTreeMap<NodeId, (f64, f64)>,
}

impl ResourceDemand {
    /// Adds measurements that cover the period `time`.
    pub fn observe(&mut self, time: Duration, nodes: &[Measured], groups: &[Work]) {
        let part = (time.as_secs_f64() / WINDOW.as_secs_f64()).min(1.0);
        let smooth = |old: &mut f64, new: f64| *old += (new - *old) * part;
        let mut done: BTreeMap<NodeId, (f64, f64)> = BTreeMap::new();
        for group in groups {
            let reads = group.reads / group.voters.len().max(1) as f64;
            for voter in &group.voters {
                let leading = if group.leader == Some(*voter) { group.writes } else { 0.0 };
                let (requests, rows) = done.entry(*voter).or_default();
                *requests += group.writes + reads + leading;
                *rows += group.rows;
            }
            let (writes, read, rows) = self.groups.entry(group.group).or_default();
            smooth(writes, group.writes);
            smooth(read, reads);
            *rows = group.rows;
        }
        smooth(&mut self.measured.0, nodes.iter().map(|node| node.cpu).sum());
        smooth(&mut self.measured.1, nodes.iter().map(|node| node.memory).sum());
        smooth(&mut self.done.0, done.values().map(|(requests, _)| requests).sum());
        smooth(&mut self.done.1, done.values().map(|(_, rows)| rows).sum());
        let (request, row) = self.each();
        for node in nodes {
            let (requests, rows) = done.get(&node.node).copied().unwrap_or_default();
            let (cpu, memory) = self.others.entry(node.node).or_default();
            smooth(cpu, node.cpu - request * requests);
            smooth(memory, node.memory - row * rows);
        }
        let led: BTreeSet<GroupId> = groups.iter().map(|work| work.group).collect();
        self.groups.retain(|group, _| led.contains(group));
        let live: BTreeSet<NodeId> = nodes.iter().map(|measured| measured.node).collect();
        self.others.retain(|node, _| live.contains(node));
    }

    /// The CPU usage per request and the memory usage per row.
    fn each(&self) -> (f64, f64) {
        let each = |sum: f64, count: f64| if count > 0.0 { sum / count } else { 0.0 };
        (each(self.measured.0, self.done.0), each(self.measured.1, self.done.1))
    }

    /// A node's usage beyond that of its groups. It is negative if they cost less on this node than on others.
    pub fn other(&self, node: NodeId) -> Amounts {
        let (cpu, memory) = self.others.get(&node).copied().unwrap_or_default();
        Amounts { cpu, memory, disk: 0.0 }
    }

    /// The usage of each replica of a group that has `disk` bytes on disk, and the additional CPU usage of its leader.
    pub fn of_group(&self, group: GroupId, disk: f64) -> (Amounts, f64) {
        let ((request, row), (writes, reads, rows)) =
            (self.each(), self.groups.get(&group).copied().unwrap_or_default());
        (Amounts { cpu: request * (writes + reads), memory: row * rows, disk }, request * writes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_measured_is_shared_out_whole() {
        let [a, b] = [NodeId(1), NodeId(2)];
        let work = |group: u32, voters: &[NodeId], writes: f64| Work {
            group: GroupId(group),
            voters: voters.to_vec(),
            leader: Some(a),
            writes,
            reads: 10.0,
            rows: 100.0,
        };
        let nodes =
            [Measured { node: a, cpu: 900.0, memory: 5000.0 }, Measured { node: b, cpu: 300.0, memory: 1000.0 }];
        let mut demand = ResourceDemand::default();
        for _ in 0..1000 {
            demand.observe(Duration::from_secs(10), &nodes, &[work(1, &[a, b], 50.0), work(2, &[a], 0.0)]);
        }
        let (one, leading) = demand.of_group(GroupId(1), 7.0);
        let (two, _) = demand.of_group(GroupId(2), 0.0);
        let sum = demand.other(a).cpu + one.cpu + two.cpu + leading;
        assert!((sum - 900.0).abs() < 1.0, "{sum}");
        let sum = demand.other(b).memory + one.memory;
        assert!((sum - 1000.0).abs() < 1.0, "{sum}");
        assert!(one.disk == 7.0 && leading > two.cpu, "{one:?} {two:?} {leading}");
    }

    #[test]
    fn a_short_burst_counts_little() {
        let mut demand = ResourceDemand::default();
        demand.observe(Duration::from_secs(10), &[Measured { node: NodeId(1), cpu: 3000.0, memory: 0.0 }], &[]);
        assert_eq!(demand.other(NodeId(1)).cpu, 100.0);
    }
}
