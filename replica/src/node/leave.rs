//! Graceful shutdown: transfers leadership to the remaining voters before anything else stops.

use std::sync::atomic::Ordering;
use std::time::Duration;

use holdfast_wire::id::NodeId;
use tokio::time::{Instant, timeout};

use super::Host;

impl Host {
    /// Marks the node as leaving and transfers every leadership to a live voter, for at most two seconds.
    pub(super) async fn hand_over(&self) {
        self.leaving.store(true, Ordering::Relaxed);
        self.tell();
        self.give_leaderships().await;
    }

    /// Transfers every leadership without leaving, for a node that temporarily cannot lead.
    pub(crate) async fn give_leaderships(&self) {
        let transfers = self.groups().into_iter().filter(|group| group.leads()).map(|group| async move {
            let voters = group.status().voters;
            let deadline = Instant::now() + Duration::from_millis(1500);
            let ready = |voter: &&NodeId| self.peer(**voter).is_some_and(|heartbeat| heartbeat.not_ready.is_none());
            let alive = voters.iter().find(ready);
            let alive = alive.or_else(|| voters.iter().find(|voter| self.peer(**voter).is_some()));
            if let Some(to) = alive
                && let Err(error) = group.transfer(*to, deadline).await
            {
                tracing::debug!(group = %group.id(), %to, %error, "failed to transfer leadership");
            }
        });
        let _ = timeout(Duration::from_secs(2), futures::future::join_all(transfers)).await;
    }
}
