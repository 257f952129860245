//! Transfers leadership to another voter.

use std::time::Duration;

use holdfast_wire::error::CallError;
use holdfast_wire::id::NodeId;
use holdfast_wire::pressure::PROGRESS_TIMEOUT;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, timeout_at};

use super::{LEAD_MAX, RaftGroup, stopped};
use crate::protocol::LeadershipTransfer;
use crate::raft::types::ballot;

/// A successor syncs up to two batches of entries and its vote, and then a voter syncs. Each may wait for another sync.
const TRANSFER_SYNCS: u32 = 8;

impl RaftGroup {
    /// Transfers leadership to `to` and returns the new leader. That may be another voter: this member steps down when
    /// it starts the transfer, and an election follows if `to` does not take over. If this member wins that election,
    /// it retries the transfer. The time that the syncs of a transfer take is added to `deadline`.
    pub async fn transfer(&self, to: NodeId, deadline: Instant) -> Result<NodeId, CallError> {
        let deadline = deadline + self.transfer_sync_time();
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
        // A leader without a lease may resign too.
        self.timers.wake().await.ok();
        let metrics = self.raft.metrics().borrow_watched().clone();
        let leader = self.leader();
        if leader != Some(self.own) {
            return Err(CallError::NotLeader { leader });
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

        let resigned = ballot(&metrics.vote);
        self.raft.trigger().transfer_leader(to.0).await.map_err(|_| stopped())?;
        let mut metrics = self.raft.server_metrics();
        let elected = metrics
            .wait_until(|metrics| metrics.current_leader.is_some() && metrics.vote.leader_id().term > resigned.term);
        tokio::select! {
            biased;
            // This does not wait for this node's disk, whose slowness may be the reason for the transfer.
            successor = self.timers.until_successor(resigned) => Ok(successor),
            elected = timeout_at(deadline, elected) => match elected {
                Ok(Ok(metrics)) => Ok(metrics.current_leader.map_or(to, NodeId)),
                Ok(Err(_)) => Err(stopped()),
                Err(_) => Err(CallError::Unknown { reason: format!("leader transfer to node {to} timed out") }),
            },
        }
    }

    /// Handles a leader's announcement of a transfer. If the successor does not take over, the followers elect one.
    pub(crate) async fn handle_transfer(&self, transfer: &LeadershipTransfer) -> Result<(), CallError> {
        if self.log.ballot().is_some_and(|newest| newest.rank() == transfer.ballot.rank()) {
            self.timers.await_successor(self.transfer_sync_time());
        }
        let response = self.raft.handle_transfer_leader(transfer.request()).await.map_err(CallError::unavailable)?;
        response.map_err(CallError::unavailable)
    }

    /// How long the syncs of a transfer take if the other disks are like this node's.
    fn transfer_sync_time(&self) -> Duration {
        (TRANSFER_SYNCS * self.timers.sync_time()).min(PROGRESS_TIMEOUT)
    }
}
