//! Records the groups in which this replica has another history than the other voters.
//!
//! Raft rules that out unless a voter has lost synced state, as a volume restored from a snapshot has. This replica may
//! then hold the only copy of acknowledged writes. It keeps them, stops serving the group, and reports why.
//!
//! If its log conflicts with the leader's, it also stops following, because that would truncate applied entries. If only
//! its state differs, it goes on storing entries and voting, so that the group keeps its quorum.

use std::collections::BTreeMap;

use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::DIVERGED;
use holdfast_wire::id::{GroupId, NodeId};
use parking_lot::RwLock;

use crate::group::RaftGroup;
use crate::position::{Ballot, Position};

/// The groups in which this node has diverged, each with the reason. After a restart it is detected again.
#[derive(Default)]
pub struct Divergence {
    logs: RwLock<BTreeMap<GroupId, String>>,
    states: RwLock<BTreeMap<GroupId, String>>,
}

impl Divergence {
    /// Refuses to serve a group in which this node has diverged.
    pub fn check(&self, group: GroupId) -> Result<(), CallError> {
        self.check_log(group)?;
        refuse_if_listed(&self.states.read(), group)
    }

    /// Refuses to follow a group whose leader lacks entries that this node has applied.
    pub fn check_log(&self, group: GroupId) -> Result<(), CallError> {
        refuse_if_listed(&self.logs.read(), group)
    }

    /// Why the node is not ready, if it has diverged in any group.
    pub fn reason(&self) -> Option<String> {
        [&self.logs, &self.states].into_iter().find_map(|reasons| reasons.read().values().next().cloned())
    }

    /// Compares positions in the log of `leader` with what is applied here, then does the same as
    /// [`check_log`](Self::check_log).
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
        self.check_log(group.id())
    }

    /// Records that `leader` lacks entries up to `applied`, which this replica has applied.
    pub fn record(&self, group: GroupId, leader: NodeId, applied: u64) {
        self.logs.write().entry(group).or_insert_with(|| {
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

    /// Records that this replica's state at log index `index` differs from that of the other voters.
    pub fn record_state(&self, group: GroupId, index: u64) {
        self.states.write().entry(group).or_insert_with(|| {
            let reason = format!(
                "{DIVERGED} of group {group}: the state at log index {index} differs from that of the other voters, so \
                 this node may hold the only copy of acknowledged objects"
            );
            tracing::error!(reason, "this replica stops serving its group; keep its data directory (docs/runbooks.md)");
            reason
        });
    }
}

fn refuse_if_listed(reasons: &BTreeMap<GroupId, String>, group: GroupId) -> Result<(), CallError> {
    reasons.get(&group).map_or(Ok(()), |reason| Err(CallError::Unavailable { reason: reason.clone() }))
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
