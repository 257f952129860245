//! A handle with which any process observes the cluster and sends requests to its groups and nodes.

mod error;
mod expiry;
pub mod key_check;
pub mod keys;
pub mod machines;
mod place;
mod removed_voters;
mod samplers;
pub mod status;
mod storage;
pub mod traffic;
mod unreadable;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::membership::{Membership, MembershipView};
use holdfast_cluster::router::{RequestModes, RouteError, Router, RouterOptions};
use holdfast_gateway_store::remote::RemoteRegistry;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::endpoint::Endpoint;
use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::ClusterView;
use holdfast_wire::id::{BucketId, GroupId, NodeId, ObjectKey};
use holdfast_wire::request::{Read, Refusal, Request, Response, RootRequest, Write, WriteOutcome};
use holdfast_wire::seam::{Clock, Random, Seams};
use holdfast_wire::transport::Client;
use holdfast_wire::usage::Usage;
use parking_lot::Mutex;
use tokio::time::Instant;

pub use self::error::{OperationError, RemovalRisk};
use self::key_check::KeyCheck;
use self::status::expiry::ExpiryView;
use self::status::history::StatusHistory;
use self::status::storage::StorageSample;
use self::status::{ClusterStatus, ProblemKind};

/// How often the status history is updated.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// Allows for a change that involves every shard and waits for an election.
pub const WRITE_TIMEOUT: Duration = Duration::from_secs(9);
pub const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// A handle on the cluster. Cheap to clone.
#[derive(Clone)]
pub struct Cluster {
    pub(crate) router: Router,
    client: Client,
    pub(crate) random: Arc<dyn Random>,
    clock: Arc<dyn Clock>,
    since: Arc<Mutex<StatusHistory>>,
    storage: Arc<Mutex<StorageSample>>,
    /// `None` until the switch has been read.
    expiry: Arc<Mutex<Option<ExpiryView>>>,
    /// The remotes that this process's gateway uses.
    remotes: Option<Arc<RemoteRegistry>>,
    /// The failing remotes that hold no bucket's objects, such as destinations of replication. The cluster serves every
    /// request without them, so they do not degrade it.
    dispensable: Arc<Mutex<BTreeSet<String>>>,
    /// `None` in a process without a gateway, which needs no keys.
    pub(crate) key_check: Option<Arc<KeyCheck>>,
}

impl Cluster {
    /// Creates a handle that follows `membership`. `client` reaches individual nodes, even across injected partitions.
    pub fn new(membership: Arc<Membership>, client: Client, seams: &Seams) -> Self {
        let router = Router::new(membership, seams.clone(), RouterOptions::default());
        let (random, clock) = (seams.random.clone(), seams.clock.clone());
        let (since, storage) = Default::default();
        Self {
            router,
            client,
            random,
            clock,
            since,
            storage,
            expiry: Arc::default(),
            remotes: None,
            dispensable: Arc::default(),
            key_check: None,
        }
    }

    /// Routes requests to the groups.
    pub fn router(&self) -> &Router {
        &self.router
    }

    /// Includes the errors of these remotes in the status.
    pub fn with_remotes(self, remotes: Option<Arc<RemoteRegistry>>) -> Self {
        Self { remotes, ..self }
    }

    /// The cluster as this process sees it.
    pub fn view(&self) -> Option<Arc<ClusterView>> {
        self.router.view()
    }

    /// The current status, with the times at which this process first saw each problem.
    pub fn status(&self) -> Option<ClusterStatus> {
        let view = self.view()?;
        let mut status = ClusterStatus::seen(&view, &mut self.since.lock(), self.clock.unix_millis());
        status.add_storage(&self.storage.lock());
        if let Some(expiry) = self.expiry.lock().clone() {
            status.add_expiry(expiry);
        }
        for (name, trouble) in self.remotes.iter().flat_map(|remotes| remotes.errors()) {
            if !self.dispensable.lock().contains(&name) {
                status.problem(ProblemKind::RemoteFailing, format!("remote {name}: {trouble}"));
            }
        }
        self.undecryptable().into_iter().for_each(|finding| status.add_undecryptable(finding));
        Some(status)
    }

    /// Diagnoses why no cluster member responds at a peer address. Returns `None` if one does.
    async fn unreachable(&self, node: NodeId, address: &str) -> Option<String> {
        let found = self.client.identify(address).await;
        let is_removed = |other: &NodeId| {
            *other < node && self.router.membership().view().layout().nodes.iter().all(|listed| listed.id != *other)
        };
        let former = found.as_ref().ok().and_then(|found| found.node).filter(is_removed);
        let error = match found.map(|found| found.cluster) {
            Ok(None) => {
                return Some("it is running on an empty data directory; check that its volume is mounted".to_owned());
            }
            Ok(Some(other)) if Some(other) != self.router.cluster() => {
                return Some(format!("a node of another cluster ({other}) is listening at this address"));
            }
            Ok(Some(_)) => {
                let advice = "when the lost objects can be read again, start it on its current disk";
                return former.map(|former| format!("it is running on the disk of the former node {former}; {advice}"));
            }
            Err(error) => error,
        };
        let CallError::Unreachable { reason } = error else { return Some(error.to_string()) };
        Some(reason.strip_prefix(&format!("{address}: ")).unwrap_or(&reason).to_owned())
    }

    /// Sends a request to the leader of the root group. A rejection is returned as a response.
    pub async fn root(&self, request: RootRequest) -> Result<Response, OperationError> {
        let group = GroupId::ROOT;
        self.require_quorum(group)?;
        let asked = self.router.ask_leader(group, &Request::Root(request), Instant::now() + WRITE_TIMEOUT).await;
        asked.map_err(|error| OperationError::of(group, error))
    }

    /// Sends the same read to the leader of every shard.
    pub async fn every_shard(&self, read: &Read) -> Result<Vec<Response>, OperationError> {
        self.known_view()?;
        self.router.every_shard(read, READ_TIMEOUT).await.map_err(|(group, error)| OperationError::of(group, error))
    }

    /// The usage of every bucket that has any.
    pub async fn usages(&self) -> Result<BTreeMap<BucketId, Usage>, OperationError> {
        self.known_view()?;
        self.router.usages(READ_TIMEOUT).await.map_err(|(group, error)| OperationError::of(group, error))
    }

    /// Like [`usages`](Self::usages), at the cost of only these buckets.
    pub async fn usages_of(&self, buckets: &[BucketId]) -> Result<BTreeMap<BucketId, Usage>, OperationError> {
        self.known_view()?;
        self.router.usages_of(buckets, READ_TIMEOUT).await.map_err(|(group, error)| OperationError::of(group, error))
    }

    /// Writes a key in the same way as a gateway.
    pub async fn write(&self, bucket: &Bucket, key: &ObjectKey, write: &Write) -> Result<WriteOutcome, OperationError> {
        let deadline = Instant::now() + WRITE_TIMEOUT;
        loop {
            return match self.router.write_by(deadline, bucket, key, RequestModes::default(), write.clone()).await {
                Ok(written) => Ok(written.outcome),
                // The shard has meanwhile received a larger share of the quota.
                Err(RouteError::Refused(Refusal::ShareUsedUp { .. })) => continue,
                Err(RouteError::Refused(refusal)) => Err(OperationError::Write(refusal)),
                Err(RouteError::NoSuchBucket) => Err(OperationError::Write(Refusal::NoSuchBucket)),
                Err(error) => Err(OperationError::Unanswered(error.to_string())),
            };
        }
    }

    /// The membership view, once it includes a shard map.
    pub fn known_view(&self) -> Result<Arc<MembershipView>, OperationError> {
        Some(self.router.membership().view()).filter(|view| !view.map().groups.is_empty()).ok_or(OperationError::NoView)
    }

    /// Fails at once if the group has no quorum, so that an operator waits only for elections that can succeed.
    pub fn require_quorum(&self, group: GroupId) -> Result<(), OperationError> {
        self.known_view()?.can_lead(group, Instant::now()).then_some(()).ok_or(OperationError::NoLeader(group))
    }

    /// Calls one node, bypassing the router.
    pub async fn call<Q, A>(
        &self,
        node: NodeId,
        endpoint: Endpoint<Q, A>,
        request: &Q,
        within: Duration,
    ) -> Result<A, CallError> {
        let target = self.router.membership().view().target(node).ok_or(CallError::NotHosted)?;
        self.client.call_dedicated(&target, endpoint, request, within).await
    }
}

/// Finds a node by name, or else by id.
pub fn node_of(view: &ClusterView, text: &str) -> Result<NodeId, OperationError> {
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
    use crate::cluster::status::is_alive;

    /// A handle on a cluster of which only the view exists. Its live nodes stay alive for an hour.
    pub fn cluster(view: Option<ClusterView>) -> Cluster {
        cluster_on(&MemoryNet::default(), view)
    }

    /// Like [`cluster`], for a test that serves some calls on `net`.
    pub fn cluster_on(net: &MemoryNet, view: Option<ClusterView>) -> Cluster {
        let seams = Seams { net: net.host("operator"), ..Seams::real() };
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
}
