//! Our own types for Raft log positions and votes, so that no openraft type is stored or sent.

use holdfast_wire::id::NodeId;
use serde::{Deserialize, Serialize};

/// A position in one group's log. Ordered like Raft log ids: by term, then leader, then index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Position {
    /// Raft term of the leader that appended the entry.
    pub term: u64,
    /// The leader that appended the entry.
    pub node: NodeId,
    pub index: u64,
}

/// A vote as Raft persists it: for whom, in which term, and whether a quorum has granted it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ballot {
    pub term: u64,
    /// The candidate or leader.
    pub node: NodeId,
    /// Whether a quorum has granted the vote, making `node` the leader.
    pub committed: bool,
}

impl Ballot {
    /// Orders candidates and leaders. A ballot keeps its rank when it is committed.
    pub fn rank(&self) -> (u64, NodeId) {
        (self.term, self.node)
    }
}
