//! Why an operation on the cluster was not carried out.

use holdfast_replica::custody::UpgradePending;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::request::{Refusal, RootRefusal};

use crate::status::removal::RemovalRisk;

/// Why an operation on the cluster was not carried out.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum OperationError {
    /// Nobody has been heard yet.
    #[error("this process has not heard from the cluster yet: its log and `holdfast health` say for whom it waits")]
    NoView,
    /// No such group.
    #[error("there is no group {0}")]
    NoSuchGroup(GroupId),
    /// Neither an id nor a name of a node.
    #[error("there is no node {0}")]
    NoSuchNode(String),
    /// Only voters lead.
    #[error("node {node} is no voter of group {group}")]
    NotAVoter {
        /// The node.
        node: NodeId,
        /// The group.
        group: GroupId,
    },
    /// Nobody leads the group at the moment.
    #[error("group {0} has no leader at the moment")]
    NoLeader(GroupId),
    /// Root refuses.
    #[error("{0}")]
    Refused(RootRefusal),
    /// The node is needed.
    #[error(transparent)]
    Costs(#[from] RemovalRisk),
    /// A node runs a release with which the operation is not safe.
    #[error(transparent)]
    Upgrade(#[from] UpgradePending),
    /// The member asked did not carry it out.
    #[error("group {group}: {error}")]
    Call {
        /// The group.
        group: GroupId,
        /// Its answer.
        error: CallError,
    },
    /// The node was not started for it.
    #[error("node {0} refuses: it was started without --enable-faults")]
    FaultsOff(String),
    /// A node did not do as it was told.
    #[error("node {node} answered: {error}")]
    NodeCall {
        /// The node.
        node: String,
        /// Its answer.
        error: CallError,
    },
    /// It is not where the key lives.
    #[error("node {node} has no copy of group {group}, where this key is")]
    NoCopy {
        /// The node.
        node: String,
        /// The group.
        group: GroupId,
    },
    /// A shard refuses a write.
    #[error("{0}")]
    Write(Refusal),
    /// A write got no answer.
    #[error("{0}")]
    Unanswered(String),
    /// The leader answered something that makes no sense.
    #[error("the leader gave an answer of another kind")]
    OtherAnswer,
}

impl OperationError {
    /// For a request to a group that ended so.
    pub(super) fn of(group: GroupId, error: CallError) -> Self {
        match error {
            CallError::NotLeader { leader: None } => Self::NoLeader(group),
            error => Self::Call { group, error },
        }
    }
}
