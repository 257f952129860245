//! Errors of operations on the cluster.

use holdfast_replica::plan::change::NoHome;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::request::{Refusal, RootRefusal};

/// An operation on the cluster failed or was rejected.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum OperationError {
    #[error(
        "this process has not received a heartbeat from the cluster yet: its log and `holdfast health` show \
     which nodes it is waiting for"
    )]
    NoView,
    #[error("group {0} does not exist")]
    NoSuchGroup(GroupId),
    #[error("node {0} does not exist")]
    NoSuchNode(String),
    /// Only a voter can become the leader.
    #[error("node {node} is not a voter of group {group}")]
    NotAVoter { node: NodeId, group: GroupId },
    #[error("group {0} currently has no leader")]
    NoLeader(GroupId),
    #[error("{0}")]
    Refused(RootRefusal),
    #[error(transparent)]
    RemovalRisk(#[from] RemovalRisk),
    #[error(transparent)]
    NoHome(NoHome),
    #[error("group {group}: {error}")]
    Call { group: GroupId, error: CallError },
    #[error("node {0} does not allow fault injection: it was started without --enable-faults")]
    FaultsOff(String),
    #[error("node {node} returned an error: {error}")]
    NodeCall { node: String, error: CallError },
    #[error("node {node} has no replica of group {group}, which stores this key")]
    NoCopy { node: String, group: GroupId },
    #[error("{0}")]
    Write(Refusal),
    /// A write got no response, so it may or may not have been applied.
    #[error("{0}")]
    Unanswered(String),
    #[error("the leader sent an unexpected response")]
    UnexpectedResponse,
}

impl OperationError {
    /// Converts the error of a request to `group`.
    pub fn of(group: GroupId, error: CallError) -> Self {
        match error {
            CallError::NotLeader { leader: None } => Self::NoLeader(group),
            error => Self::Call { group, error },
        }
    }
}

/// The reason why a node cannot be removed, or only with confirmation. Each message includes the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RemovalRisk {
    /// A group would lose quorum, and could then neither accept writes nor change its members.
    #[error(
        "cannot remove {node}: only {living} of {staying} remaining voters of {group} are alive, so it \
         would lose quorum and reject writes. {instead}"
    )]
    Majority {
        node: String,
        group: String,
        /// The remaining voters that are alive.
        living: usize,
        /// All remaining voters.
        staying: usize,
        instead: String,
    },
    /// A group would keep its quorum, but lose it with the next failure.
    #[error(
        "without {node}, {group} cannot tolerate another failure: the next node that fails stops writes. \
         Add a node first, or confirm the removal with --yes"
    )]
    LastSpare { node: String, group: String },
    /// A shard with fragments would have fewer voters, of which a majority might not rebuild its objects.
    #[error(
        "{node} cannot leave: {group} uses erasure coding, and no live node can take over its fragments. Add a node \
         first, or start an empty one under the same name if its disk is lost"
    )]
    NoSuccessor { node: String, group: String },
    /// The other voters could not rebuild the node's fragments.
    #[error(
        "{node} cannot leave: the objects of {group} need {needed} fragments, but only {left} other voters are known \
         to have theirs. Keep its disk, restart the nodes that are down, and wait until `holdfast cluster status` \
         shows no missing blobs. If it names unreadable objects, only {node}'s disk may still save them: \
         --lose-data gives them up"
    )]
    TooFewFragments { node: String, group: String, needed: u8, left: usize },
}
