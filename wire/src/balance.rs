//! How load lies on the nodes: what each reports of its part, and what root's leader does to even it out.

use serde::{Deserialize, Serialize};

use crate::id::{GroupId, NodeId};
use crate::request::AtEnd;
use crate::split::{SplitProgress, SplitReason};

/// The path of a [`Pause`], with which root's leader asks a node for its [`Figures`].
pub const FIGURES: &str = "/figures";
/// The path of an `Option<bool>` for root's leader: whether to pause, if that is to change. Answered with a [`Balance`].
pub const BALANCE: &str = "/balance";

/// Whether nothing is to be moved. Nodes tell one another and keep it on disk; the newest word counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Pause {
    /// When it was ordered, Unix milliseconds.
    pub at_ms: u64,
    /// Whether it began then, or ended.
    pub paused: bool,
}

/// What a node has, and what its groups hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Figures {
    /// The newest word that it knows.
    pub pause: Pause,
    /// What fails together with it; empty: nothing.
    pub zone: String,
    /// Its share compared with the others'.
    pub weight: u32,
    /// CPU that it may use, thousandths of a core; 0: not known.
    pub cpu_millis: u32,
    /// Memory that it may use, bytes; 0: not known.
    pub memory: u64,
    /// Its groups.
    pub groups: Vec<GroupFigures>,
    /// Bytes of its index on disk, for all groups together. Earlier releases do not report them.
    pub index_bytes: AtEnd<u64>,
}

/// A group as one of its members has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupFigures {
    /// The group.
    pub group: GroupId,
    /// Objects and versions.
    pub rows: u64,
    /// Their bytes, those of open uploads, and what is kept of deleted ones.
    pub bytes: u64,
    /// Reads that this member has answered since it started.
    pub reads: u64,
}

/// What balance is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Resource {
    /// Processor time.
    Cpu,
    /// Memory.
    Memory,
    /// What groups hold, by the size of the disk.
    Disk,
    /// Copies of groups, whatever they hold. Twice the mean is 100 %.
    Replicas,
    /// Groups that are led. Twice the mean is 100 %.
    Leaders,
}

/// Why something moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Why {
    /// The node gives everything away.
    Draining,
    /// Copies share a zone although there is another one.
    Zones,
    /// One node is busier than the other.
    Busier {
        /// With what.
        with: Resource,
        /// The one that gives, percent of its share.
        from: u32,
        /// The one that takes.
        to: u32,
    },
}

/// What of a group moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum What {
    /// A copy.
    Replica,
    /// The leadership.
    Leader,
}

/// One step towards balance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The group.
    pub group: GroupId,
    /// What of it.
    pub what: What,
    /// Who gives.
    pub from: NodeId,
    /// Who takes.
    pub to: NodeId,
    /// Why.
    pub why: Why,
}

/// How busy a node is, as balance counts: with what is under way counted as done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Busy {
    /// The node.
    pub node: NodeId,
    /// Its zone; empty: its own.
    pub zone: String,
    /// Its weight.
    pub weight: u32,
    /// Percent of its share of CPU, memory, disk, replicas and leaders.
    pub used: [u32; 5],
}

/// What root's leader thinks of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Balance {
    /// Whether nothing is moved for now.
    pub paused: bool,
    /// Why nothing is planned, if something is in the way.
    pub waits: Option<String>,
    /// The nodes that were counted.
    pub nodes: Vec<Busy>,
    /// What the last look found worth moving.
    pub moves: Vec<Move>,
    /// The shard that is being split.
    pub split: Option<SplitProgress>,
    /// The one that splits next by itself.
    pub next_split: Option<(GroupId, SplitReason)>,
}
