//! The handover test: whether a group can do without one node's copies. The group's leader runs it.

use serde::{Deserialize, Serialize};

use crate::id::{GroupId, NodeId};
use crate::placement::HashRange;
use crate::split::Split;

/// Asks a group's leader to run the handover test for a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandoverRequest {
    pub group: GroupId,
    /// The node whose copies are to go.
    pub node: NodeId,
    /// Tests the remaining voters although the node is still a member. The result only says that a removal may begin:
    /// it does not allow deleting anything.
    pub while_member: bool,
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
