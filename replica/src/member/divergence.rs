//! Detects a leader whose log conflicts with entries that this replica has already applied.
//!
//! Raft rules that out unless a voter has lost synced state, as a volume restored from a snapshot has. This replica may
//! then hold the only copy of acknowledged writes. It keeps them: it stops following and serving the group, and reports
//! why.

use std::collections::BTreeMap;

use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::DIVERGED;
use holdfast_wire::id::{GroupId, NodeId};
use parking_lot::RwLock;

use crate::group::RaftGroup;
use crate::position::{Ballot, Position};

/// The groups in which this node has diverged, each with the reason. After a restart it is detected again.
#[derive(Default)]
pub struct Divergence(RwLock<BTreeMap<GroupId, String>>);

impl Divergence {
    /// Refuses a group in which this node has diverged.
    pub fn check(&self, group: GroupId) -> Result<(), CallError> {
        self.0.read().get(&group).map_or(Ok(()), |reason| Err(CallError::Unavailable { reason: reason.clone() }))
    }

    /// Why the node is not ready, if it has diverged in any group.
    pub fn reason(&self) -> Option<String> {
        self.0.read().values().next().cloned()
    }

    /// Compares positions in the log of `leader` with what is applied here, then does the same as
    /// [`check`](Self::check).
    pub fn compare(
        &self,
        group: &RaftGroup,
        leader: Ballot,
        positions: impl IntoIterator<Item = Position>,
    ) -> Result<(), CallError> {
        if let Some(applied) = group.index().applied().position
            && positions.into_iter().any(|theirs| conflict(applied, theirs))
            // A deposed leader may have uncommitted entries that conflict; Raft rejects it.
            && group.log().ballot().is_some_and(|own| (leader.term, leader.node) >= (own.term, own.node))
        {
            self.record(group.id(), leader.node, applied.index);
        }
        self.check(group.id())
    }

    /// Records that `leader` lacks entries up to `applied`, which this replica has applied.
    pub fn record(&self, group: GroupId, leader: NodeId, applied: u64) {
        self.0.write().entry(group).or_insert_with(|| {
            let reason = format!(
                "{DIVERGED} of group {group}: node {leader} lacks entries that were committed up to log index \
                 {applied}, so this node may hold the only copy of acknowledged objects"
            );
            tracing::error!(
                reason,
                "this replica stops following its group; keep its data directory (docs/runbooks.md)"
            );
            reason
        });
    }
}

/// Whether no log can contain both positions: within one log, terms never decrease as the index grows.
fn conflict(one: Position, other: Position) -> bool {
    one.index.cmp(&other.index) != one.cmp(&other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_conflict_if_their_terms_and_indexes_are_ordered_differently() {
        let at = |term, index| Position { term, node: NodeId(1), index };
        for (term, index) in [(3, 10), (3, 9), (3, 11), (2, 9), (4, 11)] {
            assert!(!conflict(at(3, 10), at(term, index)), "term {term}, index {index}");
        }
        for (term, index) in [(4, 10), (2, 10), (4, 9), (2, 11)] {
            assert!(conflict(at(3, 10), at(term, index)), "term {term}, index {index}");
        }
    }
}
