//! Rebalancing: the load that each node reports, and the moves that the root leader plans to even it out.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::erasure::ShardStorage;
use crate::id::{GroupId, NodeId};
use crate::request::TrailingField;
use crate::split::{SplitProgress, SplitReason};

/// Whether rebalancing is paused. Nodes exchange and persist this value; the most recent one wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Pause {
    /// When the command was given, in Unix milliseconds.
    pub at_ms: u64,
    /// Whether the command paused or resumed rebalancing.
    pub paused: bool,
}

/// What a node may fail together with. An empty name is shared with no other node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureDomain {
    pub zone: String,
    /// The machine within the zone. Without a zone, the machine is a zone of its own.
    pub machine: String,
}

/// A node's capacity and the sizes of its groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeFigures {
    /// The most recent pause state that the node knows.
    pub pause: Pause,
    /// See [`domain`](Self::domain).
    pub zone: String,
    /// The node's share of the load relative to other nodes.
    pub weight: u32,
    /// The CPU limit in millicores; 0 if unknown.
    pub cpu_millis: u32,
    /// The memory limit in bytes; 0 if unknown.
    pub memory: u64,
    pub groups: Vec<GroupFigures>,
    /// Bytes of its index on disk, for all groups together. Earlier releases do not report them.
    pub index_bytes: TrailingField<u64>,
    /// The shards that use erasure coding or wait for it. Earlier releases do not report them.
    pub storage: TrailingField<Vec<ShardStorage>>,
    /// The groups whose shared data the node has counted since it started. Earlier releases do not report them.
    pub shared: TrailingField<Vec<(GroupId, SharedBytes)>>,
    /// See [`domain`](Self::domain). Earlier releases do not report it.
    pub machine: TrailingField<String>,
    /// The bytes of blob files that each member has fetched or rebuilt since it started, if there are any. Earlier
    /// releases do not report them.
    pub fetched: TrailingField<Vec<(GroupId, u64)>>,
    /// The bytes by which the fragments of one parity seat exceed a `k`-th of a shard's coded blobs, for the shards in
    /// which the node has counted any. Earlier releases do not report them.
    pub padding: TrailingField<Vec<(GroupId, u64)>>,
    /// Earlier releases do not report it.
    pub work: TrailingField<DiskWork>,
}

/// Counters of a node's work since it started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskWork {
    /// For how long a call has been waiting for one of its disks, in milliseconds.
    pub busy_ms: u64,
    /// The bytes of the bodies that it has accepted as the leader of each group, if there are any. Sorted by group.
    pub written: Vec<(GroupId, u64)>,
}

impl NodeFigures {
    pub fn domain(&self) -> FailureDomain {
        FailureDomain { zone: self.zone.clone(), machine: self.machine.0.clone().unwrap_or_default() }
    }
}

/// The part of [`GroupFigures::bytes`] that takes no space, because another object references the same blob.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedBytes {
    /// In blobs that are erasure-coded.
    pub coded: u64,
    /// In blobs that are kept in copies.
    pub copied: u64,
}

/// A group's size and load on one of its members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupFigures {
    pub group: GroupId,
    /// Objects and versions.
    pub rows: u64,
    /// Bytes of objects, open uploads and retained deleted objects.
    pub bytes: u64,
    /// Reads that this member has served since it started.
    pub reads: u64,
}

/// A resource that rebalancing evens out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Resource {
    Cpu,
    Memory,
    /// The data that groups hold, relative to the size of the disk.
    Disk,
    /// The number of group replicas, regardless of size. Twice the mean is 100 %.
    Replicas,
    /// The number of groups led. Twice the mean is 100 %.
    Leaders,
}

/// The reason for a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MoveReason {
    /// The node is being drained.
    Draining,
    /// Replicas share a zone or a machine although another one is available.
    Zones,
    /// One node is busier than the other.
    Busier {
        with: Resource,
        /// The source node's utilization, in percent of its share.
        from: u32,
        /// The target node's utilization, in percent of its share.
        to: u32,
    },
    /// The source shares so many groups with one other node that a rebuild of either would wait for the other's disk.
    /// Earlier releases cannot decode it, so it is sent only in [`Balance::scattering`].
    Paired,
    /// The source's disk is busy with much more than its share of the writes. Only a finalized cluster has this reason.
    Writes,
}

/// Whether a move transfers a replica or leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MoveKind {
    Replica,
    Leader,
}

/// One rebalancing step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BalanceMove {
    pub group: GroupId,
    pub what: MoveKind,
    pub from: NodeId,
    pub to: NodeId,
    pub why: MoveReason,
}

/// A node's utilization, with moves in progress counted as complete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeUsage {
    pub node: NodeId,
    /// The node's zone; empty if the node is its own failure domain.
    pub zone: String,
    pub weight: u32,
    /// Percent of its share of CPU, memory, disk, replicas and leaders.
    pub used: [u32; 5],
}

/// The reason why a group cannot get a new copy now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlacementObstacle {
    /// `replace-after` is 0 on the root leader.
    TurnedOff,
    /// So many voters are down that a lost zone or a partition is the likely cause.
    TooManyDown { down: u32, limit: u32 },
    /// Rebalancing is paused.
    Paused,
    /// No longer reported. It keeps the positions of the other variants.
    OlderRelease,
    /// The group has no leader, or no live majority.
    NoQuorum,
    /// The group is being split, its voters are changing, or one that it needs is not up to date.
    Unsettled,
    /// Every live node that is not draining has a copy already.
    NoSpareNode,
    /// Each spare node is in a zone or on a machine that has too many of the group's voters.
    Zones,
    /// No eligible node has enough disk space.
    NoRoom,
}

/// What happens to the copies of a node that is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replacement {
    pub node: NodeId,
    /// The number of groups in which it votes or is to vote.
    pub copies: u32,
    /// How many of those are being rebuilt on other nodes.
    pub moving: u32,
    /// How many of those cannot be rebuilt, and the reason for the first.
    pub blocked: Option<(u32, PlacementObstacle)>,
    /// The time until the others are rebuilt, in milliseconds.
    pub due_in_ms: u64,
}

/// The progress of rebuilding the copies of a node that is down, or that an empty node has replaced. The totals begin
/// when the root leader first saw the node missing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RebuildProgress {
    pub node: NodeId,
    /// `None` if the node was replaced before this root leader knew it.
    pub name: Option<String>,
    pub copies: u32,
    /// The number of groups in which the node still votes.
    pub copies_left: u32,
    /// How many of those have a successor that is receiving them.
    pub copies_moving: u32,
    /// The number of these successors.
    pub receivers: u32,
    pub bytes: u64,
    pub bytes_left: u64,
    /// The rate over the last minutes; `None` until it has been measured.
    pub bytes_per_second: Option<u64>,
    /// The time that the rest takes at this rate; `None` if the rate is unknown or zero, or some copies are blocked.
    pub seconds_left: Option<u64>,
}

/// The progress of groups towards the replication factor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Growth {
    /// The number of groups that have not begun.
    pub waiting: u32,
    /// The group whose turn it is.
    pub group: GroupId,
    pub step: GrowthStep,
}

/// What the group whose turn it is to grow is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GrowthStep {
    /// Its further voters are receiving their copies.
    Adding,
    /// It has its voters, and its blobs are being coded for them.
    Recoding,
    Blocked(PlacementObstacle),
}

/// The root leader's view of rebalancing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Balance {
    /// Whether rebalancing is paused.
    pub paused: bool,
    /// The reason why no moves are planned, if something blocks them.
    pub waits: Option<String>,
    /// The nodes that were counted.
    pub nodes: Vec<NodeUsage>,
    /// The moves that the last planning pass proposed.
    pub moves: Vec<BalanceMove>,
    /// The oldest split that is under way.
    pub split: Option<SplitProgress>,
    /// The next shard to be split automatically.
    pub next_split: Option<(GroupId, SplitReason)>,
    /// One entry for each node that is down. Earlier releases do not replace nodes.
    pub replacements: TrailingField<Vec<Replacement>>,
    /// Present while groups wait for further voters. Earlier releases do not report it.
    pub growth: TrailingField<Growth>,
    /// Read it with [`known_domains`](Self::known_domains). Earlier releases do not report it.
    pub domains: TrailingField<BTreeMap<NodeId, FailureDomain>>,
    /// Sorted by node. Earlier releases do not report it.
    pub rebuilds: TrailingField<Vec<RebuildProgress>>,
    /// The proposed moves whose reason is [`MoveReason::Paired`].
    pub scattering: TrailingField<Vec<BalanceMove>>,
    /// The other splits that are under way. Earlier releases run only one.
    pub further_splits: TrailingField<Vec<SplitProgress>>,
    /// A shard that needs an early split, while the cluster has too many small shards for one.
    pub capped_split: TrailingField<GroupId>,
}

impl Balance {
    /// The last known failure domain of each node, including those that are down or draining. A leader of an earlier
    /// release reports only the zones of the other nodes.
    pub fn known_domains(&self) -> BTreeMap<NodeId, FailureDomain> {
        let zone = |usage: &NodeUsage| (usage.node, FailureDomain { zone: usage.zone.clone(), machine: String::new() });
        self.domains.0.clone().unwrap_or_else(|| self.nodes.iter().map(zone).collect())
    }
}
