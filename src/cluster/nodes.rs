//! Orders about nodes: lead and scrub.

use std::sync::Arc;

use futures::future::join_all;
use holdfast_cluster::membership::NodeLink;
use holdfast_wire::error::CallError;
use holdfast_wire::id::GroupId;
use holdfast_wire::request::Request;
use holdfast_wire::scrub::{SCRUB, ScrubCommand, ScrubState};
use holdfast_wire::service::Body;
use tokio::time::Instant;

use super::{Cluster, OperationError, REQUEST_TIMEOUT, ROOT_TIMEOUT, node_of};
use crate::admin::scrub::NodeScrub;
use crate::status;

impl Cluster {
    /// Hands the leadership of a group to a voter, named by id or name. Where another voter was quicker, or leads by now,
    /// that one is asked next.
    pub async fn transfer_leader(&self, group: GroupId, node: &str) -> Result<(), OperationError> {
        let view = self.view().ok_or(OperationError::NoView)?;
        let to = node_of(&view, node)?;
        let place = view.layout.map.group(group).ok_or(OperationError::NoSuchGroup(group))?;
        if !place.voters.contains(&to) {
            return Err(OperationError::NotAVoter { node: to, group });
        }
        self.led(group)?;
        let hand_over = |leader: Arc<NodeLink>, _| async move {
            if self.view().is_some_and(|view| status::leader(&view, group) == Some(to)) {
                return Ok(Ok(()));
            }
            let (answer, _open) = leader.call(Request::TransferLeader { group, to }, Body::empty());
            match answer.await {
                Err(error @ CallError::NotLeader { .. }) => Err(error),
                // Each attempt holds writes up: one that has failed is not repeated.
                answer => Ok(answer.map(drop)),
            }
        };
        let done = self.router.at_leader(group, ROOT_TIMEOUT, Instant::now() + ROOT_TIMEOUT, hand_over).await;
        done.flatten().map_err(|error| OperationError::of(group, error))
    }

    /// Asks every node for its scrub, or has them begin.
    pub async fn scrub(&self, order: ScrubCommand) -> Result<Vec<NodeScrub>, OperationError> {
        let view = self.heard()?;
        let asks = view.layout().nodes.iter().map(|info| async {
            let state: Result<ScrubState, CallError> = self.ask_node(info.id, SCRUB, &order, REQUEST_TIMEOUT).await;
            let (reached, ScrubState { running, last }) = (state.is_ok(), state.unwrap_or_default());
            NodeScrub { node: info.name.clone(), reached, running: running.map(Into::into), last: last.map(Into::into) }
        });
        Ok(join_all(asks).await)
    }
}
