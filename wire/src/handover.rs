//! The handover test: whether a group can do without one node's copies. The group's leader runs it.

use serde::{Deserialize, Serialize};

use crate::id::{GroupId, NodeId};
use crate::placement::HashRange;
use crate::request::TrailingField;
use crate::split::Split;

// For a request without evidence.
crate::needed_for_protocol!(5);

/// Asks a group's leader to run the handover test for a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandoverRequest {
    pub group: GroupId,
    /// The node whose copies are to go.
    pub node: NodeId,
    /// Tests the remaining voters although the node is still a member. The result only says that a removal may begin:
    /// it does not allow deleting anything.
    pub while_member: bool,
    /// `None` from older releases, which may delete on any result and therefore get a verified one.
    pub evidence: TrailingField<Evidence>,
}

impl HandoverRequest {
    pub fn new(group: GroupId, node: NodeId, while_member: bool, evidence: Evidence) -> Self {
        Self { group, node, while_member, evidence: TrailingField(Some(evidence)) }
    }
}

/// What the result of a test rests on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Evidence {
    /// The voters' repair queues, which do not know of files that have vanished or rotted. This allows no deletion.
    Queues,
    /// The voters have also read and verified their data since this requester first asked.
    Verified(Requester),
}

/// Who relies on a verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Requester {
    /// A command that lets the operator give up the node's disk.
    Command,
    /// The process of the node that is about to delete, identified by its start in Unix milliseconds.
    Node { started_ms: u64 },
}

/// Why a voter has not verified its data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Unverified {
    /// It has about this many blobs left to read.
    Reading(u64),
    /// Its log or index is damaged, or could not be read.
    Failed(String),
    /// Its release cannot verify.
    OlderRelease,
}

/// The result of the test. It covers exactly `range`, which the leader confirmed after the voters had reported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handover {
    /// The shard's hash range; `None` for the root group.
    pub range: Option<HashRange>,
    /// The shard that this one was split off.
    pub parent: Option<GroupId>,
    /// The shard's last split. Its child begins right after `range`.
    pub last_split: Option<Split>,
    /// Why the test has not passed; `None` if it has.
    pub pending: Option<Pending>,
    /// The voters whose verification a pending test waits for; `None` from a leader whose release does not verify.
    pub unverified: TrailingField<Vec<(NodeId, Unverified)>>,
}

/// What a handover is waiting for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pending {
    /// Whether the node is still a voter or learner, or a membership change is not committed yet.
    pub member: bool,
    /// Other members that lack blobs, and how many.
    pub lacking: Vec<(NodeId, u64)>,
    /// Other members that did not report.
    pub silent: Vec<NodeId>,
    /// Some of the objects whose blobs could not be fetched, described for operators.
    pub objects: Vec<String>,
}
