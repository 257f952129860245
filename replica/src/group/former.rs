//! The record that a node keeps of a group that it has left.

use serde::{Deserialize, Serialize};

use crate::position::{Ballot, Position};

/// What a node must remember about a group that it has left, in case it rejoins. Until its own log reaches `reached`
/// again, it must not vote for a candidate whose log is shorter. It also never follows a leader older than those that
/// it knew.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerGroup {
    /// The newest vote or leader that is known.
    pub ballot: Ballot,
    /// A log position that the group had committed without this node.
    pub reached: Position,
}

impl FormerGroup {
    /// Merges two records, taking the newer value of each field.
    pub fn and(self, other: Self) -> Self {
        let newer = (other.ballot.term, other.ballot.node) > (self.ballot.term, self.ballot.node);
        Self { ballot: if newer { other.ballot } else { self.ballot }, reached: self.reached.max(other.reached) }
    }
}
