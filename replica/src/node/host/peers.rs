//! The other nodes, by the view that the whole process shares.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::membership::MembershipView;
use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::Heartbeat;
use holdfast_wire::id::{GroupId, NodeId};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};

use super::Host;

/// The interval at which groups are quiesced and resumed. It adds to the failover time of a quiescent group.
const REVIEW_INTERVAL: Duration = Duration::from_millis(200);

impl Host {
    /// Quiesces and resumes groups according to the peers' heartbeats.
    pub(super) async fn review_timers(self: Arc<Self>) {
        loop {
            sleep(REVIEW_INTERVAL).await;
            let view = self.heard();
            self.groups().iter().for_each(|group| group.review_timers(&view));
        }
    }

    /// The cluster as its heartbeats tell it. This node's own come a moment late: it asks itself directly.
    pub(crate) fn heard(&self) -> Arc<MembershipView> {
        self.router.membership().view()
    }

    /// The heartbeat of another node, if that is alive.
    pub(crate) fn peer(&self, node: NodeId) -> Option<Arc<Heartbeat>> {
        self.heard().alive(node, Instant::now()).filter(|_| node != self.id()).cloned()
    }

    /// The heartbeat of a group's leader, if that is another node, and alive.
    pub(crate) fn leading_peer(&self, group: GroupId) -> Option<Arc<Heartbeat>> {
        self.peer(self.heard().leader(group)?.node)
    }

    /// The other living nodes that are in a group.
    pub(crate) fn peers_in(&self, group: GroupId) -> Vec<NodeId> {
        self.heard().members(group, Instant::now()).filter(|link| !link.local).map(|link| link.node).collect()
    }

    /// Who leads `group`, asked of the own member first.
    pub fn leader_of(&self, group: GroupId) -> Option<NodeId> {
        let own = self.group(group).ok().and_then(|group| group.leader());
        own.or_else(|| Some(self.leading_peer(group)?.node.id))
    }

    /// Asks another node something that is no request of a gateway's.
    pub(crate) async fn ask_peer<Q: Serialize, A: DeserializeOwned>(
        &self,
        node: NodeId,
        path: &'static str,
        question: &Q,
        within: Duration,
    ) -> Result<A, CallError> {
        let unknown = || CallError::Unreachable { reason: format!("the address of node {node} is not known") };
        self.client.question(&self.peers.target(node).ok_or_else(unknown)?, path, question, within).await
    }

    /// Takes over newer layouts, and the addresses that nodes tell of themselves.
    pub(super) async fn follow_peers(self: Arc<Self>) {
        let mut changes = self.router.membership().changes();
        loop {
            let view = self.heard();
            self.hear_layout(view.layout());
            for heartbeat in view.layout().nodes.iter().filter_map(|node| view.alive(node.id, Instant::now())) {
                self.peers.learn_one(&heartbeat.node);
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
    }
}
