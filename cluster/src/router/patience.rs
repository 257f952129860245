//! Lets a read wait while all replicas of its shard are overloaded. Sending it again would only join another queue.

use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::error::CallError;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::pressure::PROGRESS_TIMEOUT;
use holdfast_wire::request::{Request, Response};
use holdfast_wire::service::Body;
use tokio::time::{Instant, sleep};

use super::core::RouterCore;
use super::query::POLL_INTERVAL;
use crate::membership::{NodeLink, OpenCall};

impl RouterCore {
    /// The timeout of a read from `node`. It may exceed `deadline`, which only limits when attempts begin.
    pub(super) fn read_timeout(&self, group: GroupId, node: NodeId, now: Instant, deadline: Instant) -> Duration {
        let left = deadline.saturating_duration_since(now);
        if left > self.options.attempt && self.view().has_no_prompter_replica(group, node, now) {
            return PROGRESS_TIMEOUT.max(self.options.attempt);
        }
        self.options.attempt.min(left)
    }

    /// Sends a read whose [timeout](Self::read_timeout) is `within`.
    pub(super) async fn call_reader(
        &self,
        group: GroupId,
        link: &Arc<NodeLink>,
        request: Request,
        within: Duration,
    ) -> Result<(Response, Body, OpenCall), CallError> {
        let usual = self.options.attempt;
        tokio::select! {
            biased;
            result = self.call(link, request, Body::empty(), within) => result,
            () = self.until_stalled(group, link.node, usual), if within > usual => {
                Err(CallError::Unknown { reason: "an overloaded replica did not respond".to_owned() })
            }
        }
    }

    /// Resolves after `usual`, or up to [`PROGRESS_TIMEOUT`] while no replica would respond sooner than `node`.
    pub(super) async fn until_stalled(&self, group: GroupId, node: NodeId, usual: Duration) {
        let began = Instant::now();
        sleep(usual).await;
        while began.elapsed() < PROGRESS_TIMEOUT && self.view().has_no_prompter_replica(group, node, Instant::now()) {
            sleep(POLL_INTERVAL).await;
        }
    }
}
