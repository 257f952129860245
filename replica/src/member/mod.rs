//! This node as a member of its cluster: the groups that it runs, and what it knows about the other nodes.

mod divergence;
mod groups;
mod health;
pub mod marks;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use holdfast_cluster::membership::MembershipView;
use holdfast_cluster::membership::time::{ClusterClock, ClusterTime};
use holdfast_cluster::router::Router;
use holdfast_wire::endpoint::{Endpoint, PeerResponse};
use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::{Heartbeat, Layout, NodeInfo};
use holdfast_wire::id::{ClusterId, GroupId, NodeId};
use holdfast_wire::transport::Client;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::group::RaftGroup;
use crate::peers::Peers;
use crate::watchdog::DiskWatchdog;

pub use divergence::Divergence;
pub use groups::Groups;
pub use health::{NodeHealth, VANISHED_FILE};

/// Serves a path with a head. It returns `None` once the node has stopped.
pub type OwnHandler = Box<dyn Fn(&str, Bytes) -> Option<BoxFuture<'static, PeerResponse>> + Send + Sync>;

/// A node's identity, groups and view of the cluster.
pub struct Member {
    cluster: ClusterId,
    info: NodeInfo,
    configured_peers: Vec<(String, String)>,
    groups: Groups,
    layout: watch::Sender<Arc<Layout>>,
    router: Router,
    client: Client,
    peers: Peers,
    clock: Arc<ClusterClock>,
    health: Arc<NodeHealth>,
    own_handler: OnceLock<OwnHandler>,
}

/// The arguments of [`Member::new`].
pub struct MemberParts {
    pub cluster: ClusterId,
    pub info: NodeInfo,
    /// The names and addresses in the `peers` setting.
    pub configured_peers: Vec<(String, String)>,
    /// The layout at bootstrap, or an empty one.
    pub layout: Layout,
    pub router: Router,
    pub client: Client,
    pub health: Arc<NodeHealth>,
    pub watchdog: Arc<DiskWatchdog>,
}

impl Member {
    /// Creates a member that runs no groups yet.
    pub fn new(parts: MemberParts) -> Self {
        let MemberParts { cluster, info, configured_peers, layout, router, client, health, watchdog } = parts;
        let peers = Peers::new(cluster, layout.nodes.iter().cloned(), watchdog);
        peers.configure(&configured_peers);
        let clock = Arc::new(ClusterClock::new(router.membership().clone()));
        let (groups, layout) = (Groups::default(), watch::Sender::new(Arc::new(layout)));
        let own_handler = OnceLock::new();
        Self { cluster, info, configured_peers, groups, layout, router, client, peers, clock, health, own_handler }
    }

    pub fn id(&self) -> NodeId {
        self.info.id
    }

    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The name, address and version that this node reports.
    pub fn info(&self) -> &NodeInfo {
        &self.info
    }

    /// The names and addresses in the `peers` setting.
    pub fn configured_peers(&self) -> &[(String, String)] {
        &self.configured_peers
    }

    pub fn client(&self) -> &Client {
        &self.client
    }

    pub fn peers(&self) -> &Peers {
        &self.peers
    }

    /// Routes requests to the leaders of groups, on this node or another.
    pub fn router(&self) -> &Router {
        &self.router
    }

    /// The table of the groups that run on this node.
    pub fn running(&self) -> &Groups {
        &self.groups
    }

    /// Returns a group that runs on this node, or [`CallError::NotHosted`].
    pub fn group(&self, group: GroupId) -> Result<Arc<RaftGroup>, CallError> {
        self.groups.get(group)
    }

    /// All groups that run on this node, in ascending order.
    pub fn groups(&self) -> Vec<Arc<RaftGroup>> {
        self.groups.all()
    }

    /// The format of this node's replica of the root group, if it has one and the cluster has been bootstrapped.
    pub fn root_format(&self) -> Option<u8> {
        let root = self.group(GroupId::ROOT).ok()?;
        root.index().cluster().map(|_| root.index().format())
    }

    /// The clock that shows the cluster time.
    pub fn clock(&self) -> Arc<ClusterClock> {
        self.clock.clone()
    }

    /// The cluster time in Unix milliseconds, or the earliest known time while the clocks disagree.
    pub fn now_ms(&self) -> u64 {
        self.clock.time().earliest_ms()
    }

    /// Whether a majority of the machines agrees on the time. Otherwise nothing may expire.
    pub fn knows_the_time(&self) -> bool {
        matches!(self.clock.time(), ClusterTime::Agreed(_))
    }

    /// The newest layout that this node knows.
    pub fn layout(&self) -> Arc<Layout> {
        self.layout.borrow().clone()
    }

    /// Subscribes to changes of the layout.
    pub fn watch_layout(&self) -> watch::Receiver<Arc<Layout>> {
        self.layout.subscribe()
    }

    /// Adopts a layout if it is newer than the known one.
    pub fn adopt_layout(&self, received: &Layout) {
        let newer = self.layout.send_if_modified(|layout| {
            let newer = received.version > layout.version;
            if newer {
                *layout = Arc::new(received.clone());
            }
            newer
        });
        if newer {
            self.peers.learn(received);
            self.health.notify_peers();
        }
    }

    /// The cluster according to its heartbeats. This node's own entry lags, so its state should be read directly.
    pub fn view(&self) -> Arc<MembershipView> {
        self.router.membership().view()
    }

    /// The last heartbeat of another node, if that node is alive.
    pub fn peer(&self, node: NodeId) -> Option<Arc<Heartbeat>> {
        self.view().alive(node, Instant::now()).filter(|_| node != self.id()).cloned()
    }

    /// Resolves once another node has been down for about ten seconds.
    pub async fn until_down(&self, node: NodeId) {
        self.router.membership().until_down(node).await;
    }

    /// The last heartbeat of a group's leader, if the leader is another node and alive.
    pub fn leading_peer(&self, group: GroupId) -> Option<Arc<Heartbeat>> {
        self.peer(self.view().leader(group)?.node)
    }

    /// The other live nodes that run a group.
    pub fn peers_in(&self, group: GroupId) -> Vec<NodeId> {
        self.view().members(group, Instant::now()).filter(|link| !link.local).map(|link| link.node).collect()
    }

    /// The leader of `group` according to the local replica, or else according to heartbeats.
    pub fn leader_of(&self, group: GroupId) -> Option<NodeId> {
        let own = self.group(group).ok().and_then(|group| group.leader());
        own.or_else(|| Some(self.leading_peer(group)?.node.id))
    }

    /// Sets what serves this node's calls to itself. The handlers need the member, so they are created after it.
    pub fn serve_own_calls(&self, handler: OwnHandler) {
        assert!(self.own_handler.set(handler).is_ok(), "a member has one handler");
    }

    /// Calls a node. This node serves its own calls directly and without the `timeout`, even if it refuses its peers.
    pub async fn call<Q, A>(
        &self,
        node: NodeId,
        endpoint: Endpoint<Q, A>,
        request: &Q,
        timeout: Duration,
    ) -> Result<A, CallError> {
        if node != self.id() {
            let unknown = || CallError::Unreachable { reason: format!("the address of node {node} is not known") };
            return self.client.call(&self.peers.target(node).ok_or_else(unknown)?, endpoint, request, timeout).await;
        }

        let head = (endpoint.request.encode)(request);
        let serving = self.own_handler.get().and_then(|handler| handler(endpoint.route.path, head));
        let (head, _) = serving.ok_or_else(|| CallError::unavailable("the node is not running"))?.await?;
        (endpoint.response.decode)(&head)
    }

    /// Like [`call`](Self::call), but the `timeout` also ends a call to this node.
    pub async fn call_bounded<Q, A>(
        &self,
        node: NodeId,
        endpoint: Endpoint<Q, A>,
        request: &Q,
        timeout: Duration,
    ) -> Result<A, CallError> {
        let call = self.call(node, endpoint, request, timeout);
        if node != self.id() {
            return call.await;
        }

        let response = tokio::time::timeout(timeout, call).await;
        response.map_err(|_| CallError::Unknown { reason: format!("timed out after {timeout:?}") })?
    }
}
