//! The cluster as an operator handles it, from any process of it: look, move a leader, remove a node.

mod backup;
mod balance;
mod decommission;
mod error;
mod fault;
mod nodes;

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_cluster::membership::{Membership, MembershipView};
use holdfast_cluster::router::{RequestModes, RouteError, Router, RouterOptions};
use holdfast_gateway::remote::RemoteRegistry;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::ClusterView;
use holdfast_wire::id::{GroupId, NodeId, ObjectKey};
use holdfast_wire::request::{Read, Refusal, Request, Response, RootRequest, Write, WriteOutcome};
use holdfast_wire::seam::{Clock, Random, Seams};
use holdfast_wire::service::Body;
use holdfast_wire::transport::{Client, decode, encode};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use crate::status::clusters::Utilization;
use crate::status::since::ConditionTimes;
use crate::status::{ClusterStatus, Health};

pub use decommission::Removal;
pub use error::OperationError;

/// Between looks at the cluster as a whole.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// A change, which may go through every shard and meet an election.
const ROOT_TIMEOUT: Duration = Duration::from_secs(9);
/// A question.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// A handle on the cluster. Cheap to clone.
#[derive(Clone)]
pub struct Cluster {
    router: Router,
    client: Client,
    random: Arc<dyn Random>,
    clock: Arc<dyn Clock>,
    since: Arc<Mutex<ConditionTimes>>,
    /// Other stores that this process's gateway asks.
    remotes: Option<Arc<RemoteRegistry>>,
}

impl Cluster {
    /// A handle that goes by what `membership` hears. `client` reaches single nodes, also those that the fault API has cut off.
    pub fn new(membership: Arc<Membership>, client: Client, seams: &Seams) -> Self {
        let router = Router::new(membership, seams.clone(), RouterOptions::default());
        let (random, clock) = (seams.random.clone(), seams.clock.clone());
        Self { router, client, random, clock, since: Arc::default(), remotes: None }
    }

    /// Routes requests to the groups.
    pub fn router(&self) -> &Router {
        &self.router
    }

    /// That tells what is wrong with other stores, too.
    pub fn with_remotes(self, remotes: Option<Arc<RemoteRegistry>>) -> Self {
        Self { remotes, ..self }
    }

    /// The cluster as this process sees it.
    pub fn view(&self) -> Option<Arc<ClusterView>> {
        self.router.view()
    }

    /// How it stands, and since when as far as this process has looked.
    pub fn status(&self) -> Option<ClusterStatus> {
        let view = self.view()?;
        let mut status = ClusterStatus::seen(&view, &mut self.since.lock(), self.clock.unix_millis());
        for (name, trouble) in self.remotes.iter().flat_map(|remotes| remotes.troubles()) {
            status.problem(Health::Degraded, format!("remote {name}: {trouble}"));
        }
        Some(status)
    }

    /// Looks for ever, so that [`status`](Self::status) knows since when something is so.
    pub async fn watch(&self) {
        loop {
            if let Some(status) = self.status() {
                let silent = status.nodes.into_iter().filter(|node| !node.alive);
                let calls = silent.map(async |node| Some((node.id, self.unreachable(&node.address).await?)));
                let unreachable = join_all(calls).await.into_iter().flatten().collect();
                self.since.lock().silent(unreachable);
            }
            tokio::time::sleep(WATCH_INTERVAL).await;
        }
    }

    /// Why no member answers at a peer address; `None` if one does.
    async fn unreachable(&self, address: &str) -> Option<String> {
        let error = match self.client.identify(address).await.map(|found| found.cluster) {
            Ok(None) => return Some("it runs on an empty data directory; check that its volume is mounted".to_owned()),
            Ok(Some(other)) if Some(other) != self.router.cluster() => {
                return Some(format!("a node of another cluster ({other}) answers at this address"));
            }
            Ok(Some(_)) => return None,
            Err(error) => error,
        };
        let CallError::Unreachable { reason } = error else { return Some(error.to_string()) };
        Some(reason.strip_prefix(&format!("{address}: ")).unwrap_or(&reason).to_owned())
    }

    /// How much of what it has this cluster uses; `None`: this process has not heard of it.
    pub async fn used(&self) -> Option<Utilization> {
        let status = self.status()?;
        Some(Utilization::of(&status, self.balance(None).await.ok().as_ref()))
    }

    /// Asks root's leader something and gives its answer, refusals included.
    pub async fn root(&self, request: RootRequest) -> Result<Response, OperationError> {
        let group = GroupId::ROOT;
        self.led(group)?;
        let asked = self.router.ask_leader(group, &Request::Root(request), Instant::now() + ROOT_TIMEOUT).await;
        asked.map_err(|error| OperationError::of(group, error))
    }

    /// Asks the leader of every shard the same; their answers, as of now.
    pub async fn every_shard(&self, read: &Read) -> Result<Vec<Response>, OperationError> {
        self.heard()?;
        self.router.every_shard(read, REQUEST_TIMEOUT).await.map_err(|(group, error)| OperationError::of(group, error))
    }

    /// Writes a key as a gateway does.
    pub async fn write(&self, bucket: &Bucket, key: &ObjectKey, write: &Write) -> Result<WriteOutcome, OperationError> {
        let deadline = Instant::now() + ROOT_TIMEOUT;
        loop {
            return match self.router.write_by(deadline, bucket, key, RequestModes::default(), write.clone()).await {
                Ok(written) => Ok(written.outcome),
                // The shard has got more of the quota meanwhile.
                Err(RouteError::Refused(Refusal::ShareUsedUp { .. })) => continue,
                Err(RouteError::Refused(refusal)) => Err(OperationError::Write(refusal)),
                Err(RouteError::NoSuchBucket) => Err(OperationError::Write(Refusal::NoSuchBucket)),
                Err(error) => Err(OperationError::Unanswered(error.to_string())),
            };
        }
    }

    /// The name of a node whose last heartbeat came from release 0.1.0.
    pub fn older_node(&self) -> Option<String> {
        let view = self.router.membership().view();
        let mut heartbeats = view.nodes().filter_map(|node| Some(&node.heard.as_ref()?.heartbeat));
        heartbeats.find(|heartbeat| !heartbeat.custody).map(|heartbeat| heartbeat.node.name.clone())
    }

    /// The view, once it has a map.
    fn heard(&self) -> Result<Arc<MembershipView>, OperationError> {
        Some(self.router.membership().view()).filter(|view| !view.map().groups.is_empty()).ok_or(OperationError::NoView)
    }

    /// An operator waits for an election, but not for a group that cannot hold one.
    fn led(&self, group: GroupId) -> Result<(), OperationError> {
        self.heard()?.can_lead(group, Instant::now()).then_some(()).ok_or(OperationError::NoLeader(group))
    }

    /// Asks one node something that is no request of a gateway's.
    async fn ask_node<Q: Serialize, A: DeserializeOwned>(
        &self,
        node: NodeId,
        path: &'static str,
        question: &Q,
        within: Duration,
    ) -> Result<A, CallError> {
        let target = self.router.membership().view().target(node).ok_or(CallError::NotHosted)?;
        let (head, _) = self.client.exchange(&target, path, encode(question), Body::empty(), within).await?;
        decode(&head)
    }
}

/// A node by id or name.
fn node_of(view: &ClusterView, text: &str) -> Result<NodeId, OperationError> {
    let nodes = &view.layout.nodes;
    let by_name = nodes.iter().find(|node| node.name == text);
    let by_id = || text.parse::<NodeId>().ok().and_then(|id| nodes.iter().find(|node| node.id == id));
    by_name.or_else(by_id).map(|node| node.id).ok_or_else(|| OperationError::NoSuchNode(text.to_owned()))
}

#[cfg(test)]
pub mod tests {
    use holdfast_cluster::membership::HeartbeatSource;
    use holdfast_wire::handshake::ClusterSecret;
    use holdfast_wire::heartbeat::Heartbeat;
    use holdfast_wire::seam::MemoryNet;

    use super::*;
    use crate::status::is_alive;
    use crate::status::removal::RemovalRisk;
    use crate::status::tests::healthy;

    /// A handle on a cluster of which only the view exists. Who is alive there stays so for an hour.
    pub fn cluster(view: Option<ClusterView>) -> Cluster {
        let seams = Seams { net: MemoryNet::default().host("operator"), ..Seams::real() };
        let client = Client::new(seams.clone(), ClusterSecret::new(""));
        let membership = Membership::start(client.clone(), None, Vec::new(), seams.clone());
        if let Some(ClusterView { layout, heartbeats, .. }) = view {
            for (heartbeat, _) in heartbeats.into_iter().filter(|(_, age_ms)| is_alive(*age_ms)) {
                let heartbeat = Heartbeat { layout: layout.clone().into(), ..heartbeat };
                let at = Instant::now() + Duration::from_secs(3600);
                membership.hear(heartbeat, HeartbeatSource::Address("nowhere".into()), at).unwrap();
            }
        }
        Cluster::new(membership, client, &seams)
    }

    /// Whom that cluster knows.
    pub fn access(cluster: Cluster) -> crate::access::Access {
        crate::access::Access::new(cluster, &ClusterSecret::new(""), Seams::real(), None, Default::default())
    }

    #[tokio::test]
    async fn operations_are_checked_against_the_view_first() {
        let shard = GroupId(1);
        assert_eq!(cluster(None).transfer_leader(shard, "n1").await, Err(OperationError::NoView));
        let well = cluster(Some(healthy()));
        assert_eq!(well.transfer_leader(GroupId(9), "n1").await, Err(OperationError::NoSuchGroup(GroupId(9))));
        assert_eq!(well.transfer_leader(shard, "n9").await, Err(OperationError::NoSuchNode("n9".to_owned())));
        assert_eq!(well.transfer_leader(shard, "n2").await, Ok(()), "it leads already");
        assert_eq!(well.transfer_leader(shard, "2").await, Ok(()), "by id");
        let mut view = healthy();
        view.layout.map.groups[1].voters.pop();
        let refused = cluster(Some(view)).transfer_leader(shard, "n3").await;
        assert_eq!(refused, Err(OperationError::NotAVoter { node: NodeId(3), group: shard }));
        let mut view = healthy();
        view.heartbeats.drain(..2);
        assert_eq!(cluster(Some(view)).drain_node("n3", true).await, Err(OperationError::NoLeader(GroupId::ROOT)));
        let asked = well.remove_node("n3", Removal::default()).await;
        assert!(matches!(asked, Err(OperationError::Costs(RemovalRisk::LastSpare { .. }))), "{asked:?}");
    }
}
