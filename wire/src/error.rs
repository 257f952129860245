//! The errors of calls to a replica, and what each implies about the request.

use serde::{Deserialize, Serialize};

use crate::id::NodeId;
use crate::split::Split;

/// A call that failed without a regular response. Each variant says what to do next.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum CallError {
    /// Not applied. Retry at `leader` if it is known; otherwise wait for an election.
    #[error("not the leader of the group (leader: {})", leader.map_or("unknown".to_owned(), |id| format!("node {id}")))]
    NotLeader {
        /// The leader, as far as this node knows.
        leader: Option<NodeId>,
    },
    /// Not applied. This node is not a member of the group, because the shard map has changed.
    #[error("this node does not host the group")]
    NotHosted,
    /// The replica has the metadata but not the data. Try another replica.
    #[error("this replica does not have the object's data")]
    NotHeld,
    /// The replica could not confirm in time that it is up to date. Try another replica, or retry later.
    #[error("the replica could not confirm in time that it is up to date")]
    NotFresh,
    /// Not applied. The node is starting, draining, or has no quorum: try again.
    #[error("unavailable: {reason}")]
    Unavailable {
        /// A description for log messages.
        reason: String,
    },
    /// Not applied. The disk is full, or was at the start of an upload.
    #[error("no space left")]
    NoSpace,
    /// Not applied. The node has too many requests in flight; retry later.
    #[error("overloaded")]
    Overloaded,
    /// Nothing was sent: the node cannot be reached.
    #[error("cannot reach the node: {reason}")]
    Unreachable {
        /// A description for log messages.
        reason: String,
    },
    /// The connection broke or timed out after the request was sent, so a write may have been applied.
    #[error("no response: {reason}")]
    Unknown {
        /// A description for log messages.
        reason: String,
    },
    /// Not applied. The request is damaged or invalid; do not retry. It says nothing about the peer's version.
    #[error("malformed request: {reason}")]
    Malformed {
        /// A description for log messages.
        reason: String,
    },
    /// The body ended before its end frame because the client disconnected. Nothing was stored.
    #[error("the body was aborted")]
    Aborted,
    /// Not read. The shard was split, and the caller's map does not show it yet.
    #[error("shard {} was split; some of its keys are now in shard {}", .0.parent, .0.child)]
    Moved(Split),
    /// Nothing was sent: the peer's version in the handshake precedes the request. The caller must handle this error,
    /// because release 0.3.0 cannot decode it.
    #[error("the node runs an older release, and the request needs protocol version {needed}")]
    OlderPeer { needed: u8 },
}

impl CallError {
    /// Creates [`Unavailable`](Self::Unavailable) with an error or a message as its reason.
    pub fn unavailable(reason: impl std::fmt::Display) -> Self {
        Self::Unavailable { reason: reason.to_string() }
    }

    /// The error for a request that remains only as a placeholder.
    pub fn retired() -> Self {
        Self::Malformed { reason: "no supported release sends this request".to_owned() }
    }

    /// Whether a write that failed with this error was definitely not applied.
    pub fn certainly_not_applied(&self) -> bool {
        !matches!(self, Self::Unknown { .. })
    }
}
