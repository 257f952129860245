//! The rebalancing plan of the root group's leader, and the requests to pause it or to split a shard.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::membership::NodeLink;
use holdfast_replica::protocol::{BALANCE, SPLIT};
use holdfast_wire::balance::{Balance, BalanceMove, MoveKind, MoveReason, Resource};
use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::ClusterView;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::request::RootRefusal;
use holdfast_wire::split::{Split, SplitPoint, SplitProgress, SplitReason, SplitRequest};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::cluster::status::placement::{PlacementNote, growth_note, replacement_notes};
use crate::cluster::status::storage::room::FULL_PERCENT;
use crate::cluster::{Cluster, OperationError, WRITE_TIMEOUT};
use crate::command::table::table;

/// Finding the median of a shard reads all its keys.
const SPLIT_TIMEOUT: Duration = Duration::from_secs(60);
const ROOT: GroupId = GroupId::ROOT;

/// A request to pause or resume rebalancing.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Rebalance {
    /// Whether to pause. Moves in progress complete.
    pub pause: bool,
}

/// A request to split a shard.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SplitShard {
    pub group: u32,
    /// Only report how the shard would be divided.
    #[serde(default)]
    pub dry_run: bool,
}

/// Returns the rebalancing plan, after pausing or resuming rebalancing if `pause` is set.
pub async fn balance(cluster: &Cluster, pause: Option<bool>) -> Result<ClusterPlan, OperationError> {
    cluster.require_quorum(ROOT)?;
    let ask = |leader: Arc<NodeLink>, within| cluster.call(leader.node, BALANCE, &pause, within);
    let asked = cluster.router.at_leader(ROOT, WRITE_TIMEOUT, Instant::now() + WRITE_TIMEOUT, ask).await;
    let balance: Balance = asked.map_err(|error| OperationError::of(ROOT, error))?;
    let view = cluster.view().ok_or(OperationError::NoView)?;
    Ok(ClusterPlan::of(&balance, &view))
}

/// Starts an online split of a shard, or previews it.
pub async fn split(cluster: &Cluster, order: SplitRequest) -> Result<ShardSplit, OperationError> {
    cluster.require_quorum(ROOT)?;
    if cluster.known_view()?.map().group(order.shard).is_some() {
        cluster.require_quorum(order.shard)?;
    }
    let ask = |leader: Arc<NodeLink>, within| async move {
        match cluster.call(leader.node, SPLIT, &order, within).await {
            // A retry could split the shard twice.
            Err(error @ CallError::Unknown { .. }) => Ok(Err(error)),
            answer => answer.map(Ok),
        }
    };
    let asked = cluster.router.at_leader(ROOT, SPLIT_TIMEOUT, Instant::now() + SPLIT_TIMEOUT, ask).await;
    let begun: Result<(Split, SplitPoint), _> = asked.flatten().map_err(|error| OperationError::of(ROOT, error))?;
    let (split, middle) = begun.map_err(|refusal| OperationError::Refused(RootRefusal::Split(refusal)))?;
    Ok(ShardSplit {
        shard: split.parent.0,
        new: split.child.0,
        rows: 0,
        waits_for: Vec::new(),
        halves: Some(middle.rows),
    })
}

/// The rebalancing plan, as `holdfast cluster plan -o json` and `GET /v1/cluster/plan` show it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterPlan {
    /// Whether rebalancing is paused until `cluster rebalance resume`.
    pub paused: bool,
    /// The reason why planning is blocked, if it is.
    pub waits_for: Option<String>,
    /// The nodes that can receive replicas.
    pub nodes: Vec<NodeUtilization>,
    /// The next moves.
    pub moves: Vec<PlannedMove>,
    /// The oldest split that is under way.
    #[serde(default)]
    pub split: Option<ShardSplit>,
    /// The other splits that are under way.
    #[serde(default)]
    pub further_splits: Vec<ShardSplit>,
    /// The next automatic split.
    #[serde(default)]
    pub next_split: Option<PlannedSplit>,
    /// What happens to the copies of the nodes that are down, one sentence each.
    #[serde(default)]
    pub replacements: Vec<String>,
    /// The progress towards a raised replication factor, as a sentence, while groups wait for further voters.
    #[serde(default)]
    pub growth: Option<String>,
    /// Disks that are assigned more than they may hold, and drains that have no target, one sentence each.
    #[serde(default)]
    pub warnings: Vec<String>,
}

impl ClusterPlan {
    /// Replaces node ids with names.
    pub fn of(balance: &Balance, view: &ClusterView) -> Self {
        let name = |id: NodeId| name(view, id);
        let domains = balance.known_domains();
        let used = |busy: &holdfast_wire::balance::NodeUsage| {
            let [cpu, memory, disk, replicas, leaders] = busy.used;
            let (node, zone, weight) = (name(busy.node), busy.zone.clone(), busy.weight);
            let machine = domains.get(&busy.node).map(|domain| domain.machine.clone()).unwrap_or_default();
            NodeUtilization { node, zone, machine, weight, cpu, memory, disk, replicas, leaders }
        };
        let planned = |step: &BalanceMove| {
            let (from, to) = (name(step.from), name(step.to));
            let what = match step.what {
                MoveKind::Replica => "replica",
                MoveKind::Leader => "leader",
            };
            PlannedMove { group: step.group.0, what: what.to_owned(), why: why(step.why, &from, &to), from, to }
        };
        let down = balance.replacements.0.iter().flatten();
        let replacements = down.flat_map(|state| replacement_notes(&name(state.node), state));
        Self {
            paused: balance.paused,
            waits_for: balance.waits.clone(),
            nodes: balance.nodes.iter().map(used).collect(),
            moves: balance.moves.iter().chain(balance.scattering.0.iter().flatten()).map(planned).collect(),
            split: balance.split.as_ref().map(|split| ShardSplit::of(split, view)),
            further_splits: balance.further_splits.0.iter().flatten().map(|it| ShardSplit::of(it, view)).collect(),
            next_split: balance.next_split.map(PlannedSplit::of),
            replacements: replacements.map(PlacementNote::into_text).collect(),
            growth: balance.growth.0.map(|growth| growth_note(view.layout.copies, growth).into_text()),
            warnings: overfull_disks(balance, view)
                .chain(waiting_drains(balance, view))
                .chain(capped_split(balance))
                .collect(),
        }
    }
}

fn capped_split(balance: &Balance) -> Option<String> {
    let shard = balance.capped_split.0?;
    Some(format!(
        "shard {shard} overloads its disks, but the cluster has too many small shards to split it automatically: run \
         `holdfast cluster split {shard}`"
    ))
}

fn overfull_disks<'a>(balance: &'a Balance, view: &'a ClusterView) -> impl Iterator<Item = String> + 'a {
    let weights: u64 = balance.nodes.iter().map(|usage| u64::from(usage.weight)).sum();
    balance.nodes.iter().filter_map(move |usage| {
        // The plan's percentages are relative to the node's share of the weights.
        let [_, _, of_share, ..] = usage.used;
        let percent = u64::from(of_share) * u64::from(usage.weight) * balance.nodes.len() as u64 / weights.max(1);
        (percent > FULL_PERCENT).then(|| {
            format!(
                "the shards of {} need {percent} % of its disk, and {FULL_PERCENT} % is the limit: unless a move \
                 relieves it, expand the disk, add a node, or delete objects",
                name(view, usage.node)
            )
        })
    })
}

/// The draining nodes that have got a vote back because its move was cancelled, and that no move takes it from.
fn waiting_drains<'a>(balance: &'a Balance, view: &'a ClusterView) -> impl Iterator<Item = String> + 'a {
    let votes = |node: &&NodeId| view.layout.map.groups.iter().any(|place| place.voters.contains(node));
    let waits = |node: &&NodeId| balance.moves.iter().all(|step| step.from != **node);
    view.layout.draining.iter().filter(votes).filter(waits).map(|node| {
        let node = name(view, *node);
        format!(
            "the drain of {node} has no target for some groups: run `holdfast cluster drain {node}` again to see why"
        )
    })
}

impl fmt::Display for ClusterPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.paused {
            writeln!(f, "rebalancing is paused: resume it with `holdfast cluster rebalance resume`")?;
        }
        for split in self.split.iter().chain(&self.further_splits) {
            writeln!(f, "{split}")?;
        }
        if let Some(PlannedSplit { shard, why }) = &self.next_split {
            writeln!(f, "shard {shard} will be split next  ({why})")?;
        }
        let notes = || self.replacements.iter().chain(&self.growth).chain(&self.warnings);
        notes().try_for_each(|line| writeln!(f, "{line}"))?;
        match (&self.waits_for, &self.moves[..]) {
            (Some(reason), _) => writeln!(f, "nothing is planned: {reason}")?,
            (None, []) if notes().next().is_some() => writeln!(f, "no other moves are planned")?,
            (None, []) => writeln!(f, "no moves are needed")?,
            (None, moves) => {
                for PlannedMove { group, what, from, to, why } in moves {
                    let of =
                        if *group == GroupId::ROOT.0 { "the root group".to_owned() } else { format!("shard {group}") };
                    writeln!(f, "{what} of {of}: {from} -> {to}  ({why})")?;
                }
            }
        }
        let rows = self.nodes.iter().map(|node| {
            let or_dash = |name: &str| if name.is_empty() { "–" } else { name }.to_owned();
            let mut cells = vec![node.node.clone(), or_dash(&node.zone), node.weight.to_string()];
            let used = [node.cpu, node.memory, node.disk, node.replicas, node.leaders];
            cells.extend(used.map(|percent| format!("{percent} %")));
            cells.push(or_dash(&node.machine));
            cells
        });
        let header = ["NODE", "ZONE", "WEIGHT", "CPU", "MEMORY", "DISK", "COPIES", "LEADERS", "MACHINE"];
        write!(f, "\n{}", table(header, rows))
    }
}

/// A shard that is due to split.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PlannedSplit {
    pub shard: u32,
    /// The reason, as a sentence.
    pub why: String,
}

impl PlannedSplit {
    fn of((shard, reason): (GroupId, SplitReason)) -> Self {
        let why = match reason {
            SplitReason::Rows(rows) => format!("its {rows} objects and versions exceed split-rows"),
            SplitReason::Bytes(bytes) => format!("at {} GiB, it is too large to move at once", bytes >> 30),
            SplitReason::Cpu(percent) => {
                format!("its leader's node uses {percent} % of its CPU, mostly for this shard")
            }
            SplitReason::FewShards => "there are fewer than two shards per node, and this is the largest".to_owned(),
            SplitReason::Share(percent) => {
                format!("it takes {percent} % of a disk, while other disks are much emptier")
            }
            SplitReason::FullDisk(percent) => format!("it takes {percent} % of a disk that is nearly full"),
            SplitReason::Writes(bytes) => {
                format!("its writes of {} KiB/s keep its disks busy, while other disks have far fewer", bytes >> 10)
            }
        };
        Self { shard: shard.0, why }
    }
}

/// A shard split in progress.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ShardSplit {
    pub shard: u32,
    /// The id of the new shard.
    pub new: u32,
    /// The number of index rows that every replica has prepared for the split.
    pub rows: u64,
    /// The nodes that are not ready yet.
    pub waits_for: Vec<String>,
    /// In the response to a split request: the approximate number of objects and versions that stay, and that move.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub halves: Option<[u64; 2]>,
}

impl ShardSplit {
    /// Replaces node ids with names.
    pub fn of(SplitProgress { split, rows, waits_for }: &SplitProgress, view: &ClusterView) -> Self {
        let waits_for = waits_for.iter().map(|node| name(view, *node)).collect();
        Self { shard: split.parent.0, new: split.child.0, rows: *rows, waits_for, halves: None }
    }
}

impl fmt::Display for ShardSplit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { shard, new, rows, waits_for, .. } = self;
        write!(f, "shard {shard} is being split, and half of it moves to shard {new}: {rows} rows are ready")?;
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

/// A node's utilization, in percent of its capacity. For replicas and leaders, 100 is twice the mean.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodeUtilization {
    pub node: String,
    /// Its failure domain. If empty, its machine is a failure domain of its own.
    pub zone: String,
    /// Its machine within the zone. If empty, the node shares none.
    #[serde(default)]
    pub machine: String,
    pub weight: u32,
    /// Averaged over the last minutes, as is `memory`.
    pub cpu: u32,
    pub memory: u32,
    /// The data of its groups, relative to the size of its disk.
    pub disk: u32,
    pub replicas: u32,
    /// The number of groups that it leads.
    pub leaders: u32,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PlannedMove {
    pub group: u32,
    /// `replica` or `leader`.
    pub what: String,
    pub from: String,
    pub to: String,
    /// The reason, as a sentence.
    pub why: String,
}

fn why(why: MoveReason, from: &str, to: &str) -> String {
    match why {
        MoveReason::Draining => format!("{from} is being drained"),
        MoveReason::Zones => format!("{from} shares its zone or machine with another copy"),
        MoveReason::Paired => format!("{from} shares too many groups with one other node for a fast rebuild"),
        MoveReason::Writes => format!("the disk of {from} is busy with far more than its share of the writes"),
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

#[cfg(test)]
mod tests {
    use holdfast_wire::balance::{PlacementObstacle, Replacement};
    use holdfast_wire::request::TrailingField;

    use super::*;
    use crate::cluster::status::tests::healthy;

    #[test]
    fn an_overfull_disk_and_a_drain_without_a_target_are_not_called_fine() {
        let text = |weight, disk, draining: &[u64]| {
            let usage = |node, weight, disk| holdfast_wire::balance::NodeUsage {
                node: NodeId(node),
                zone: String::new(),
                weight,
                used: [0, 0, disk, 0, 0],
            };
            let balance = Balance { nodes: vec![usage(1, 100, 10), usage(2, weight, disk)], ..Balance::default() };
            let mut view = healthy();
            view.layout.draining = draining.iter().copied().map(NodeId).collect();
            ClusterPlan::of(&balance, &view).to_string()
        };
        for fine in [text(100, 80, &[]), text(25, 117, &[])] {
            assert!(fine.starts_with("no moves are needed"), "{fine}");
        }
        for (said, warning) in [(text(100, 117, &[]), "n2 need 117 % of its disk"), (text(100, 0, &[3]), "drain of n3")]
        {
            assert!(said.contains(warning) && !said.contains("no moves are needed"), "{said}");
        }
    }

    #[test]
    fn a_plan_says_what_moves_and_why() {
        let busier = MoveReason::Busier { with: Resource::Disk, from: 71, to: 3 };
        let step = |what, why| BalanceMove { group: GroupId(1), what, from: NodeId(1), to: NodeId(3), why };
        let balance = Balance {
            paused: true,
            waits: None,
            next_split: Some((GroupId(1), SplitReason::Bytes(12 << 30))),
            nodes: vec![holdfast_wire::balance::NodeUsage {
                node: NodeId(3),
                zone: "b".to_owned(),
                weight: 100,
                used: [1, 2, 3, 0, 40],
            }],
            moves: vec![step(MoveKind::Replica, busier), step(MoveKind::Leader, MoveReason::Draining)],
            split: Some(SplitProgress {
                split: Split { parent: GroupId(2), child: GroupId(5), at: 9 },
                rows: 70,
                waits_for: vec![NodeId(3)],
            }),
            further_splits: TrailingField(Some(vec![SplitProgress {
                split: Split { parent: GroupId(3), child: GroupId(6), at: 99 },
                rows: 0,
                waits_for: Vec::new(),
            }])),
            replacements: TrailingField(Some(vec![Replacement {
                node: NodeId(2),
                copies: 2,
                moving: 0,
                blocked: Some((2, PlacementObstacle::Paused)),
                due_in_ms: 0,
            }])),
            ..Balance::default()
        };
        let text = ClusterPlan::of(&balance, &healthy()).to_string();
        for line in [
            "rebalancing is paused: ",
            "2 of the 2 copies of n2 cannot be rebuilt automatically: rebalancing is paused",
            "shard 1 will be split next  (at 12 GiB, it is too large to move at once)",
            "shard 2 is being split, and half of it moves to shard 5: 70 rows are ready (waiting for n3)",
            "shard 3 is being split, and half of it moves to shard 6: 0 rows are ready",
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
