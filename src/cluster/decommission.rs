//! Drains and removes nodes. A node is reported as empty or removed only after every group has passed the handover test.

use holdfast_wire::id::{NodeId, RequestId};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::request::{Response, RootRefusal, RootRequest};

use super::{Cluster, OperationError};
use crate::status::drain::{self, DrainProgress};
use crate::status::removal::{self, RemovalRisk};
use crate::status::{ClusterStatus, NodeView};

/// What an operator accepts when removing a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Removal {
    /// The node may go although it has the last copy that a group can spare.
    pub last_spare: bool,
    /// The node goes at once, although it may have the only copy of some objects.
    pub lose_data: bool,
}

impl Cluster {
    /// Lets a node, named by id or name, give everything away; or lets it hold things again.
    pub async fn drain_node(&self, node: &str, drain: bool) -> Result<(), OperationError> {
        let (status, node) = self.find(node)?;
        if drain {
            removal::upgraded(&status, &node)?;
        }
        self.order_drain(&node, drain).await
    }

    /// How far the drain of a node, named by id or name, has come.
    pub async fn drained(&self, node: &str) -> Result<DrainProgress, OperationError> {
        let (status, node) = self.find(node)?;
        if !node.draining {
            return Ok(DrainProgress::Stays { name: node.name });
        }
        Ok(drain::of_draining(&status, &node, Some(self.handover(&status, node.id, false).await)))
    }

    /// Takes the next step in removing a node, named by id or name. Call it again until it returns [`DrainProgress::Removed`];
    /// after [`DrainProgress::Leaving`], call [`removed`](Self::removed) instead.
    ///
    /// The node is drained first. If too few nodes would be left for that, the remaining voters must have everything first.
    pub async fn remove_node(&self, node: &str, accepted: Removal) -> Result<DrainProgress, OperationError> {
        let (status, node) = self.find(node)?;
        removal::upgraded(&status, &node)?;
        if accepted.lose_data || !(node.draining || removal::has_successors(&status, &node)) {
            match removal::judge(&status, &node) {
                Err(RemovalRisk::LastSpare { .. }) if accepted.last_spare => {}
                judged => judged?,
            }
        }
        let (id, request) = (node.id, RequestId(self.random.next_u128()));
        let remove = || self.order_root(RootRequest::RemoveNode { request, node: NodeId(id) });
        if accepted.lose_data {
            return remove().await.map(|()| DrainProgress::Removed { id });
        }
        let draining = node.draining
            || match self.order_drain(&node, true).await {
                Err(OperationError::Refused(RootRefusal::TooFewNodes)) => false,
                ordered => ordered.map(|()| true)?,
            };
        let waits = self.handover(&status, id, !draining).await;
        if draining {
            return match drain::of_draining(&status, &node, Some(waits)) {
                DrainProgress::Empty { .. } => remove().await.map(|()| DrainProgress::Removed { id }),
                progress => Ok(progress),
            };
        }
        if !waits.is_empty() {
            return Ok(DrainProgress::Unconfirmed { name: node.name, waits });
        }
        remove().await.map(|()| DrainProgress::Leaving { id, waits })
    }

    /// Whether all groups can do without a node that is [`DrainProgress::Leaving`].
    pub async fn removed(&self, id: u64) -> Result<DrainProgress, OperationError> {
        let status = ClusterStatus::of(&*self.view().ok_or(OperationError::NoView)?);
        let waits = self.handover(&status, id, false).await;
        let listed = status.nodes.iter().any(|node| node.id == id);
        Ok(if listed || !waits.is_empty() {
            DrainProgress::Leaving { id, waits }
        } else {
            DrainProgress::Removed { id }
        })
    }

    /// What the handover test of all groups is waiting for; nothing if all have passed.
    async fn handover(&self, status: &ClusterStatus, node: u64, while_member: bool) -> Vec<String> {
        if PlantedBug::VotesOnly.is_planted() {
            return Vec::new();
        }
        drain::describe(status, self.router.pending_handovers(NodeId(node), while_member).await)
    }

    fn find(&self, node: &str) -> Result<(ClusterStatus, NodeView), OperationError> {
        let status = ClusterStatus::of(&*self.view().ok_or(OperationError::NoView)?);
        let node = status.node(node).ok_or_else(|| OperationError::NoSuchNode(node.to_owned()))?.clone();
        Ok((status, node))
    }

    async fn order_drain(&self, node: &NodeView, drain: bool) -> Result<(), OperationError> {
        let request = RequestId(self.random.next_u128());
        self.order_root(RootRequest::DrainNode { request, node: NodeId(node.id), drain }).await
    }

    async fn order_root(&self, request: RootRequest) -> Result<(), OperationError> {
        match self.root(request).await? {
            Response::Done => Ok(()),
            Response::RootRefused(refusal) => Err(OperationError::Refused(refusal)),
            _ => Err(OperationError::OtherAnswer),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::cluster;
    use crate::status::tests::healthy;

    /// Only the view of this cluster exists, so no leader ever runs the handover test.
    #[tokio::test(start_paused = true)]
    async fn a_silent_node_without_votes_is_not_drained_until_the_leaders_confirm_it() {
        let mut view = healthy();
        view.layout.draining.push(NodeId(3));
        view.heartbeats.pop();
        for (heartbeat, _) in &mut view.heartbeats {
            heartbeat.groups.iter_mut().for_each(|group| group.voters.retain(|voter| voter.0 != 3));
        }
        let cluster = cluster(Some(view));
        for progress in [cluster.drained("n3").await, cluster.remove_node("n3", Removal::default()).await] {
            let Ok(DrainProgress::Unconfirmed { waits, .. }) = &progress else { panic!("{progress:?}") };
            assert!(waits[0].contains("cannot confirm its copies"), "{waits:?}");
        }
    }
}
