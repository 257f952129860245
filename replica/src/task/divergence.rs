//! Detects a leader whose log ends before what this node has applied. A node with a restored volume can win the same
//! term a second time, and then no position in its log conflicts with this node's (see [`Divergence`]).

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::heartbeat::{Heartbeat, RaftRole};
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::service::Service;
use holdfast_wire::transport::RemoteReplica;
use tokio::time::timeout;

use crate::member::{Divergence, Member};

const INTERVAL: Duration = Duration::from_millis(600);
/// The timeout of a request for a fresh heartbeat.
const TIMEOUT: Duration = Duration::from_millis(500);

/// Compares the leaders' heartbeats with what this node has applied.
pub struct DivergenceCheck {
    member: Arc<Member>,
    divergence: Arc<Divergence>,
    /// Each group's applied index at the end of the previous round. Its leader has had time to report that much.
    earlier: Vec<(GroupId, u64)>,
}

impl DivergenceCheck {
    pub fn new(member: Arc<Member>, divergence: Arc<Divergence>) -> Self {
        Self { member, divergence, earlier: Vec::new() }
    }

    async fn fresh_heartbeat(&self, node: NodeId) -> Option<Heartbeat> {
        let remote = RemoteReplica::new(self.member.client().clone(), self.member.peers().target(node)?);
        timeout(TIMEOUT, remote.heartbeats().next()).await.ok()?
    }
}

impl Worker for DivergenceCheck {
    const NAME: &'static str = "divergence-check";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        Some(INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        for &(group, applied) in &self.earlier {
            let Some(ballot) = self.member.group(group).ok().and_then(|group| group.log().ballot()) else { continue };
            let is_short = |leader: &Heartbeat| {
                let status = leader.status(group);
                status.is_some_and(|it| it.role == RaftRole::Leader && it.term >= ballot.term && it.last_log < applied)
            };
            if self.divergence.check(group).is_ok()
                && self.member.peer(ballot.node).is_some_and(|heartbeat| is_short(&heartbeat))
                // A heartbeat may have been delayed, but a response cannot be older than its request.
                && self.fresh_heartbeat(ballot.node).await.is_some_and(|heartbeat| is_short(&heartbeat))
            {
                self.divergence.record(group, ballot.node, applied);
                activity.failed_in(group, format_args!("node {} lacks committed entries", ballot.node));
            }
        }
        self.earlier = self.member.groups().iter().map(|group| (group.id(), group.applied())).collect();
        Next::Interval
    }
}
