//! Sends the root leader a command that decides where data lies.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::membership::NodeLink;
use holdfast_replica::plan::change::{NoHome, PlacementChange, PlacementRefusal, PlacementRequest, crowded_shard};
use holdfast_replica::plan::domains::Locations;
use holdfast_replica::plan::targets::SharedZones;
use holdfast_replica::protocol::{BALANCE, NEXT_NODE_ID, PLACE};
use holdfast_wire::balance::PlacementObstacle;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{GroupId, NodeId, RequestId};
use holdfast_wire::request::{Response, RootRequest};
use tokio::time::{Instant, sleep};

use super::{Cluster, OperationError, READ_TIMEOUT, WRITE_TIMEOUT};

/// The pause before a refused change is requested again.
const RETRY_DELAY: Duration = Duration::from_millis(250);

impl Cluster {
    /// Makes a change if every group has a safe place afterwards, and otherwise changes nothing.
    pub async fn place(&self, change: PlacementChange, shared_zones: SharedZones) -> Result<(), OperationError> {
        self.require_quorum(GroupId::ROOT)?;
        let request = &PlacementRequest { request: RequestId(self.random.next_u128()), change, shared_zones };
        let ask = |leader: Arc<NodeLink>, within| self.call(leader.node, PLACE, request, within);
        let began = Instant::now();
        loop {
            let asked = self.router.at_leader(GroupId::ROOT, WRITE_TIMEOUT, began + WRITE_TIMEOUT, ask).await;
            return match asked.map_err(|error| OperationError::of(GroupId::ROOT, error))? {
                Ok(()) => Ok(()),
                Err(PlacementRefusal::Root(refusal)) => Err(OperationError::Refused(refusal)),
                // A node that has just joined looks down until its first heartbeat arrives.
                Err(PlacementRefusal::NoHome(no)) if !no.down.is_empty() && began.elapsed() < READ_TIMEOUT => {
                    sleep(RETRY_DELAY).await;
                    continue;
                }
                Err(PlacementRefusal::NoHome(refusal)) => Err(OperationError::NoHome(refusal)),
            };
        }
    }

    /// Whether the cluster is known to have never had a node with this ID. A root leader of 0.3.0 does not tell.
    pub async fn has_never_had(&self, node: NodeId) -> Result<bool, CallError> {
        holdfast_wire::needed_for_protocol!(5);
        let ask = |leader: Arc<NodeLink>, within| async move {
            match self.call(leader.node, NEXT_NODE_ID, &(), within).await {
                Err(CallError::OlderPeer { .. }) => Ok(false),
                next => next.map(|next| !(NodeId(1)..next).contains(&node)),
            }
        };
        self.router.at_leader(GroupId::ROOT, READ_TIMEOUT, Instant::now() + READ_TIMEOUT, ask).await
    }

    /// Checks the zones and machines as [`PlacementChange::ErasureOn`] would, and changes nothing.
    pub async fn check_zones_for_coding(&self) -> Result<(), OperationError> {
        let view = self.known_view()?;
        let leader = view.leader(GroupId::ROOT).ok_or(OperationError::NoLeader(GroupId::ROOT))?;
        let plan = self.call(leader.node, BALANCE, &None, READ_TIMEOUT).await;
        let domains = plan.map_err(|error| OperationError::of(GroupId::ROOT, error))?.known_domains();

        let locations = Locations::new(domains.iter().map(|(node, it)| (*node, it.zone.as_str(), it.machine.as_str())));
        let Some(group) = crowded_shard(view.layout(), &locations) else { return Ok(()) };
        Err(OperationError::NoHome(NoHome { group, obstacle: PlacementObstacle::Zones, bytes: 0, down: Vec::new() }))
    }

    /// Sends the root group a request whose only result is success or a refusal.
    pub async fn change_root(&self, request: RootRequest) -> Result<(), OperationError> {
        match self.root(request).await? {
            Response::Done => Ok(()),
            Response::RootRefused(refusal) => Err(OperationError::Refused(refusal)),
            _ => Err(OperationError::UnexpectedResponse),
        }
    }
}
