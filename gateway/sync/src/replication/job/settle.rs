//! How a pass waits for the sender.

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_wire::id::{GroupId, ObjectKey};
use holdfast_wire::replication::{IN_PROGRESS, ReplicationBacklog};
use tokio::time::sleep;

use super::findings::PassFinding;
use super::pass::{PassError, PassStep};
use crate::replication::gate::pending;

/// The interval between reads of the backlog.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

impl PassStep {
    /// Waits until the backlog `is_ready`. It gives up while sending fails, so that the job can rest during an outage.
    pub async fn wait_for_sender(&self, is_ready: fn(&ReplicationBacklog) -> bool) -> Result<(), PassError> {
        loop {
            let backlog = self.backlog().await?;
            if is_ready(&backlog) {
                return Ok(());
            }
            if let Some(error) = backlog.error {
                return Err(PassError::Sending(error));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until every change that was made before the call has been sent or has failed. Returns the keys around
    /// those of `candidates` that are the exception, because their transfer takes long and is still running.
    pub async fn settle(&self, candidates: &[PassFinding]) -> Result<BTreeSet<ObjectKey>, PassError> {
        let earlier = self.backlog().await?;
        let mut now = earlier.clone();
        // Lost changes count as passed, but they explain differences. Their announcement replaces this pass.
        while now.gap || !now.has_passed(&earlier) {
            sleep(POLL_INTERVAL).await;
            now = self.backlog().await?;
        }
        let mut sending = BTreeSet::new();
        if let (1.., Some(first), Some(last)) = (now.parked, candidates.first(), candidates.last()) {
            for group in self.replicator.shard_groups() {
                sending.extend(self.long_transfers(group, &first.key, &last.key).await?);
            }
        }
        Ok(sending)
    }

    /// Finds the keys from `first` to `last` that one shard has parked without a failure.
    async fn long_transfers(
        &self,
        group: GroupId,
        first: &ObjectKey,
        last: &ObjectKey,
    ) -> Result<Vec<ObjectKey>, PassError> {
        let (mut after, mut keys) = (pending::before(first), Vec::new());
        loop {
            let page = self.replicator.parked_changes(&self.bucket, group, after).await;
            let page = page.map_err(|_| PassError::BacklogUnknown)?;
            after = page.changes.last().map(|parked| parked.change.key.clone());
            let running = page.changes.into_iter().filter(|parked| parked.error == IN_PROGRESS);
            keys.extend(running.map(|parked| parked.change.key));
            if !page.more || after.as_ref().is_none_or(|key| key >= last) {
                return Ok(keys);
            }
        }
    }

    async fn backlog(&self) -> Result<ReplicationBacklog, PassError> {
        self.replicator.router().replication_backlog(&self.bucket).await.ok_or(PassError::BacklogUnknown)
    }
}
