//! Transfers leadership to another voter.

use holdfast_wire::error::CallError;
use holdfast_wire::id::NodeId;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, timeout_at};

use super::{LEAD_MAX, RaftGroup, stopped};

impl RaftGroup {
    /// Transfers leadership to `to` and returns the new leader. That may be another voter: this member steps down when
    /// it starts the transfer, and an election follows if `to` does not take over. If this member wins that election,
    /// it retries the transfer.
    pub async fn transfer(&self, to: NodeId, deadline: Instant) -> Result<NodeId, CallError> {
        loop {
            let leader = self.offer(to, deadline).await?;
            if leader != self.own || leader == to {
                return Ok(leader);
            }
            tracing::info!(group = %self.id, %to, "leader transfer failed and this node was re-elected; will retry");
        }
    }

    /// Makes one transfer attempt and returns the elected leader.
    async fn offer(&self, to: NodeId, deadline: Instant) -> Result<NodeId, CallError> {
        self.timers.wake().await;
        let metrics = self.raft.metrics().borrow_watched().clone();
        if metrics.current_leader != Some(self.own.0) {
            return Err(CallError::NotLeader { leader: metrics.current_leader.map(NodeId) });
        }
        if to == self.own {
            return Ok(to);
        }
        let matched = metrics.replication.as_ref().and_then(|all| all.get(&to.0).cloned().flatten());
        let behind = metrics.last_log_index.unwrap_or(0).saturating_sub(matched.map_or(0, |id| id.index));
        if !metrics.membership_config.voter_ids().any(|voter| voter == to.0) {
            return Err(CallError::Malformed { reason: format!("node {to} is not a voter of group {}", self.id) });
        }
        if behind > LEAD_MAX {
            return Err(CallError::Unavailable { reason: format!("node {to} is {behind} entries behind") });
        }
        let term = metrics.current_term;
        self.raft.trigger().transfer_leader(to.0).await.map_err(|_| stopped())?;
        let mut metrics = self.raft.server_metrics();
        let elected = metrics.wait_until(|metrics| {
            metrics.current_leader.is_some_and(|leader| leader != self.own.0 || metrics.vote.leader_id().term > term)
        });
        match timeout_at(deadline, elected).await {
            Ok(Ok(metrics)) => Ok(metrics.current_leader.map_or(to, NodeId)),
            Ok(Err(_)) => Err(stopped()),
            Err(_) => Err(CallError::Unknown { reason: format!("leader transfer to node {to} timed out") }),
        }
    }
}
