//! Detects a leader whose log conflicts with entries that this replica has already applied.
//!
//! Raft rules that out unless a voter has lost synced state, as a volume restored from a snapshot has. This replica may then hold
//! the only copy of acknowledged writes. It keeps them: it stops following and serving the group, and reports why.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::{DIVERGED, Heartbeat, RaftRole};
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::service::Service;
use holdfast_wire::transport::RemoteReplica;
use parking_lot::RwLock;
use tokio::time::{sleep, timeout};

use super::Host;
use crate::group::RaftGroup;
use crate::position::{Ballot, Position};

/// Between looks at the leaders' heartbeats, and the timeout for a fresh one.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// The groups in which this node has diverged, each with the reason. After a restart it is detected again.
#[derive(Default)]
pub(crate) struct Divergence(RwLock<BTreeMap<GroupId, String>>);

impl Divergence {
    /// Refuses a group in which this node has diverged.
    pub fn check(&self, group: GroupId) -> Result<(), CallError> {
        self.0.read().get(&group).map_or(Ok(()), |reason| Err(CallError::Unavailable { reason: reason.clone() }))
    }

    /// Why the node is not ready, if it has diverged in any group.
    pub fn reason(&self) -> Option<String> {
        self.0.read().values().next().cloned()
    }

    /// Compares positions in the log of `leader` with what is applied here, then does the same as [`check`](Self::check).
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

    fn record(&self, group: GroupId, leader: NodeId, applied: u64) {
        self.0.write().entry(group).or_insert_with(|| {
            let reason = format!(
                "{DIVERGED} of group {group}: node {leader} lacks entries that were committed up to log index {applied}, so this \
                 node may hold the only copy of acknowledged objects"
            );
            tracing::error!(reason, "this replica stops following its group; keep its data directory (docs/runbooks.md)");
            reason
        });
    }
}

impl Host {
    /// Looks for leaders whose log ends before what is applied here. A restored node can win the same term a second time, and
    /// then no position in its log conflicts with this one.
    pub(super) async fn watch_leaders(self: Arc<Self>) {
        loop {
            let earlier: Vec<_> = self.groups().iter().map(|group| (group.id(), group.applied())).collect();
            sleep(LOOK_INTERVAL).await;
            for (group, applied) in earlier {
                let Some(ballot) = self.group(group).ok().and_then(|group| group.log().ballot()) else { continue };
                let is_short = |leader: &Heartbeat| {
                    let status = leader.groups.iter().find(|status| status.group == group);
                    status.is_some_and(|it| {
                        it.role == RaftRole::Leader && it.term >= ballot.term && it.last_log < applied
                    })
                };
                if self.divergence.check(group).is_ok()
                    && self.peer(ballot.node).is_some_and(|heartbeat| is_short(&heartbeat))
                    // A heartbeat may have been delayed; the answer to a request cannot be older than the request.
                    && self.fresh_heartbeat(ballot.node).await.is_some_and(|heartbeat| is_short(&heartbeat))
                {
                    self.divergence.record(group, ballot.node, applied);
                }
            }
        }
    }

    async fn fresh_heartbeat(&self, node: NodeId) -> Option<Heartbeat> {
        let remote = RemoteReplica::new(self.client.clone(), self.peers.target(node)?);
        timeout(LOOK_INTERVAL, remote.heartbeats().next()).await.ok()?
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
