//! How evenly the nodes are used, and what the cluster would move: for people and programs. Pure.

use std::fmt;

use holdfast_wire::balance::{Balance, BalanceMove, MoveKind, MoveReason, NodeUtilization, Resource};
use holdfast_wire::heartbeat::ClusterView;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::split::{SplitProgress, SplitReason};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::text::{columns, row};

/// As `holdfast cluster plan -o json` and `GET /v1/cluster/plan` show it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterPlan {
    /// Whether nothing is moved until `cluster rebalance resume`.
    pub paused: bool,
    /// Why nothing is planned, if something is in the way.
    pub waits_for: Option<String>,
    /// The nodes that can be given something.
    pub nodes: Vec<NodeUse>,
    /// What comes next.
    pub moves: Vec<PlannedMove>,
    /// The shard that is being split.
    #[serde(default)]
    pub split: Option<ShardSplit>,
    /// The one that splits next by itself.
    #[serde(default)]
    pub next_split: Option<PlannedSplit>,
}

/// A shard that is due to split.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PlannedSplit {
    /// The shard.
    pub shard: u32,
    /// Why, in words.
    pub why: String,
}

impl PlannedSplit {
    fn of((shard, reason): (GroupId, SplitReason)) -> Self {
        let why = match reason {
            SplitReason::Rows(rows) => format!("{rows} objects and versions are more than split-rows"),
            SplitReason::Bytes(bytes) => format!("{} GiB are too much to move at once", bytes >> 30),
            SplitReason::Cpu(percent) => {
                format!("its leader's node uses {percent} % of its CPU, mostly for this shard")
            }
            SplitReason::FewShards => "there are fewer than two shards a node, and this is the largest".to_owned(),
        };
        Self { shard: shard.0, why }
    }
}

/// A shard that becomes two.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ShardSplit {
    /// The shard.
    pub shard: u32,
    /// The new one.
    pub new: u32,
    /// Rows of the index that stand where they will belong on every node.
    pub rows: u64,
    /// Nodes that are not ready.
    pub waits_for: Vec<String>,
    /// In the answer to an order: about how many objects and versions stay, and how many go.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub halves: Option<[u64; 2]>,
}

impl ShardSplit {
    /// With names instead of ids.
    pub fn of(SplitProgress { split, rows, waits_for }: &SplitProgress, view: &ClusterView) -> Self {
        let waits_for = waits_for.iter().map(|node| name(view, *node)).collect();
        Self { shard: split.parent.0, new: split.child.0, rows: *rows, waits_for, halves: None }
    }
}

impl fmt::Display for ShardSplit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { shard, new, rows, waits_for, .. } = self;
        write!(f, "shard {shard} is being split, shard {new} gets half of it: {rows} rows are ready")?;
        match waits_for.is_empty() {
            true => Ok(()),
            false => write!(f, " (waiting for {})", waits_for.join(", ")),
        }
    }
}

fn name(view: &ClusterView, id: NodeId) -> String {
    let known = view.layout.nodes.iter().find(|node| node.id == id);
    known.map_or_else(|| format!("id {id}"), |node| node.name.clone())
}

/// What a node uses, percent of its share; for replicas and leaders 100 is twice the mean.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodeUse {
    /// Its name.
    pub node: String,
    /// Its zone; empty: one of its own.
    pub zone: String,
    /// Its weight.
    pub weight: u32,
    /// CPU, over the last minutes.
    pub cpu: u32,
    /// Memory, likewise.
    pub memory: u32,
    /// What its groups hold, by the size of its disk.
    pub disk: u32,
    /// Copies of groups.
    pub replicas: u32,
    /// Groups that it leads.
    pub leaders: u32,
}

/// A move.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PlannedMove {
    /// The group.
    pub group: u32,
    /// `replica` or `leader`.
    pub what: String,
    /// The node that gives.
    pub from: String,
    /// The node that takes.
    pub to: String,
    /// Why, in words.
    pub why: String,
}

impl ClusterPlan {
    /// With names instead of ids.
    pub fn of(balance: &Balance, view: &ClusterView) -> Self {
        let name = |id: NodeId| name(view, id);
        let used = |busy: &NodeUtilization| {
            let [cpu, memory, disk, replicas, leaders] = busy.used;
            let (node, zone, weight) = (name(busy.node), busy.zone.clone(), busy.weight);
            NodeUse { node, zone, weight, cpu, memory, disk, replicas, leaders }
        };
        let planned = |step: &BalanceMove| {
            let (from, to) = (name(step.from), name(step.to));
            let what = match step.what {
                MoveKind::Replica => "replica",
                MoveKind::Leader => "leader",
            };
            PlannedMove { group: step.group.0, what: what.to_owned(), why: why(step.why, &from, &to), from, to }
        };
        Self {
            paused: balance.paused,
            waits_for: balance.waits.clone(),
            nodes: balance.nodes.iter().map(used).collect(),
            moves: balance.moves.iter().map(planned).collect(),
            split: balance.split.as_ref().map(|split| ShardSplit::of(split, view)),
            next_split: balance.next_split.map(PlannedSplit::of),
        }
    }
}

fn why(why: MoveReason, from: &str, to: &str) -> String {
    match why {
        MoveReason::Draining => format!("{from} is being drained"),
        MoveReason::Zones => format!("{from} shares its zone with another copy"),
        MoveReason::Busier { with, from: much, to: less } => {
            let with = match with {
                Resource::Cpu => "CPU",
                Resource::Memory => "memory",
                Resource::Disk => "disk",
                Resource::Replicas => "copies",
                Resource::Leaders => "leaders",
            };
            format!("{with}: {from} {much} %, {to} {less} %")
        }
    }
}

impl fmt::Display for ClusterPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.paused {
            writeln!(f, "paused: `holdfast cluster rebalance resume` lets it go on")?;
        }
        if let Some(split) = &self.split {
            writeln!(f, "{split}")?;
        }
        if let Some(PlannedSplit { shard, why }) = &self.next_split {
            writeln!(f, "shard {shard} splits next  ({why})")?;
        }
        match (&self.waits_for, &self.moves[..]) {
            (Some(reason), _) => writeln!(f, "nothing is planned: {reason}")?,
            (None, []) => writeln!(f, "nothing to move")?,
            (None, moves) => {
                for PlannedMove { group, what, from, to, why } in moves {
                    let of =
                        if *group == GroupId::ROOT.0 { "the root group".to_owned() } else { format!("shard {group}") };
                    writeln!(f, "{what} of {of}: {from} -> {to}  ({why})")?;
                }
            }
        }
        let mut rows = vec![row(["NODE", "ZONE", "WEIGHT", "CPU", "MEMORY", "DISK", "COPIES", "LEADERS"])];
        for node in &self.nodes {
            let zone = if node.zone.is_empty() { "–" } else { &node.zone };
            let mut cells = row([&node.node, zone, &node.weight.to_string()]);
            let used = [node.cpu, node.memory, node.disk, node.replicas, node.leaders];
            cells.extend(used.map(|percent| format!("{percent} %")));
            rows.push(cells);
        }
        write!(f, "\n{}", columns(&rows))
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::split::Split;

    use super::*;
    use crate::status::tests::healthy;

    #[test]
    fn a_plan_says_what_moves_and_why() {
        let busier = MoveReason::Busier { with: Resource::Disk, from: 71, to: 3 };
        let step = |what, why| BalanceMove { group: GroupId(1), what, from: NodeId(1), to: NodeId(3), why };
        let balance = Balance {
            paused: true,
            waits: None,
            next_split: Some((GroupId(1), SplitReason::Bytes(12 << 30))),
            nodes: vec![NodeUtilization { node: NodeId(3), zone: "b".to_owned(), weight: 100, used: [1, 2, 3, 0, 40] }],
            moves: vec![step(MoveKind::Replica, busier), step(MoveKind::Leader, MoveReason::Draining)],
            split: Some(SplitProgress {
                split: Split { parent: GroupId(2), child: GroupId(5), at: 9 },
                rows: 70,
                waits_for: vec![NodeId(3)],
            }),
        };
        let text = ClusterPlan::of(&balance, &healthy()).to_string();
        for line in [
            "paused: ",
            "shard 1 splits next  (12 GiB are too much to move at once)",
            "shard 2 is being split, shard 5 gets half of it: 70 rows are ready (waiting for n3)",
            "replica of shard 1: n1 -> n3  (disk: n1 71 %, n3 3 %)",
            "leader of shard 1: n1 -> n3  (n1 is being drained)",
            "n3    b     100     1 %  2 %     3 %   0 %     40 %",
        ] {
            assert!(text.contains(line), "{line} is not in:\n{text}");
        }
        let waits = Balance { waits: Some("n2 is older".to_owned()), ..Balance::default() };
        assert!(ClusterPlan::of(&waits, &healthy()).to_string().starts_with("nothing is planned: n2 is older"));
    }
}
