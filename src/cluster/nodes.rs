//! Orders about nodes: lead, drain, leave, scrub.

use std::sync::Arc;

use futures::future::join_all;
use holdfast_cluster::membership::Link;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{GroupId, RequestId};
use holdfast_wire::request::{Request, Response, RootRequest};
use holdfast_wire::scrub::{SCRUB, ScrubOrder, ScrubState};
use holdfast_wire::service::Body;
use tokio::time::Instant;

use super::{ASK_WITHIN, Cluster, OperationError, ROOT_WITHIN, node_of};
use crate::admin::scrub::NodeScrub;
use crate::status::removal::{self, Costs};
use crate::status::{self, Status};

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
        let hand_over = |leader: Arc<Link>, _| async move {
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
        let done = self.router.at_leader(group, ROOT_WITHIN, Instant::now() + ROOT_WITHIN, hand_over).await;
        done.flatten().map_err(|error| OperationError::of(group, error))
    }

    /// Takes a node, named by id or name, out of the cluster, unless a group needs it; one that has the last copy which a
    /// group can spare goes only if `last_spare` says so.
    pub async fn remove_node(&self, node: &str, last_spare: bool) -> Result<(), OperationError> {
        let view = self.view().ok_or(OperationError::NoView)?;
        let node = node_of(&view, node)?;
        let status = Status::of(&view);
        if let Some(leaving) = status.nodes.iter().find(|known| known.id == node.0) {
            match removal::judge(&status, leaving) {
                Err(Costs::LastSpare { .. }) if last_spare => {}
                judged => judged?,
            }
        }
        let request = RequestId(self.random.next_u128());
        self.order_root(RootRequest::RemoveNode { request, node }).await
    }

    /// Lets a node, named by id or name, give everything away; or lets it hold things again.
    pub async fn drain_node(&self, node: &str, drain: bool) -> Result<(), OperationError> {
        let view = self.view().ok_or(OperationError::NoView)?;
        let node = node_of(&view, node)?;
        let request = RequestId(self.random.next_u128());
        self.order_root(RootRequest::DrainNode { request, node, drain }).await
    }

    /// Asks every node for its scrub, or has them begin.
    pub async fn scrub(&self, order: ScrubOrder) -> Result<Vec<NodeScrub>, OperationError> {
        let view = self.heard()?;
        let asks = view.layout().nodes.iter().map(|info| async {
            let state: Result<ScrubState, CallError> = self.ask_node(info.id, SCRUB, &order, ASK_WITHIN).await;
            let (reached, ScrubState { running, last }) = (state.is_ok(), state.unwrap_or_default());
            NodeScrub { node: info.name.clone(), reached, running: running.map(Into::into), last: last.map(Into::into) }
        });
        Ok(join_all(asks).await)
    }

    async fn order_root(&self, request: RootRequest) -> Result<(), OperationError> {
        match self.root(request).await? {
            Response::Done => Ok(()),
            Response::RootRefused(refusal) => Err(OperationError::Refused(refusal)),
            _ => Err(OperationError::OtherAnswer),
        }
    }
}
