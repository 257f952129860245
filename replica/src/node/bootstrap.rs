//! How an empty node gets its identity: it bootstraps a cluster with its empty peers, or joins an existing one.
//!
//! ```text
//! all nodes empty  the first by name picks ids and map ── /found ──▶ the others store their identities
//!                  when all have: ── /begin ──▶ each group's first leader (or else the next node) initializes it
//! cluster exists   Join through root: a new id, never the one that this name had before
//! ```
//! Empty peers do not prove that there is no cluster, because it may have grown beyond them. Its members dial every
//! address that they know twice a second, so the bootstrapping node first waits for [`NodeConfig::bootstrap_wait`]. A
//! node that an existing cluster has contacted never bootstraps.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_cluster::router::Router;
use holdfast_wire::error::CallError;
use holdfast_wire::format::BASELINE;
use holdfast_wire::heartbeat::{Layout, NodeInfo};
use holdfast_wire::id::{ClusterId, Epoch, GroupId, NodeId, RequestId};
use holdfast_wire::placement::{GroupPlacement, HashRange, ShardMap};
use holdfast_wire::request::{JoinReport, Request, Response, RootRequest, TrailingField};
use holdfast_wire::seam::Random;
use holdfast_wire::service::{Body, Service};
use holdfast_wire::transport::{Client, PeerTarget, RemoteReplica};
use tokio::time::{Instant, timeout};

use super::NodeConfig;
use super::identity::{IdentityError, InitialLayout, NodeIdentity};
use super::protocol::{BEGIN, BOOTSTRAP, HELLO};
use super::stamp::{BootstrapOffer, Hello, IdentityStamp};
use crate::coordinator::join::{needed_removed_voter, without_quorum};
use crate::file::Files;
use crate::plan::first;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of a join. The root leader may have to query every shard before it responds.
pub(super) const JOIN_TIMEOUT: Duration = Duration::from_secs(4);
/// A node logs what it is waiting for this long after a bootstrap could have finished, and then at doubling intervals.
const REPORT_AFTER: Duration = Duration::from_secs(3);

/// Whether the cluster has removed this node. If so, a directory without data may join again under a new id.
async fn dismissed(config: &NodeConfig, client: &Client, identity: &NodeIdentity) -> bool {
    for (_, address) in config.peers.iter().filter(|(name, _)| *name != config.name) {
        let target = PeerTarget { address: address.clone(), cluster: Some(identity.cluster), node: None };
        let remote = RemoteReplica::new(client.clone(), target);
        let asked = timeout(REQUEST_TIMEOUT, remote.call(Request::View, Body::empty())).await;
        if let Ok(Ok((Response::View(view), _))) = asked {
            let Layout { version, nodes, .. } = &view.layout;
            // A peer that still lists this node's predecessor has not applied the join yet.
            let is_predecessor = |known: &NodeInfo| known.name == identity.name && known.id < identity.node;
            return *version > 0 && nodes.iter().all(|known| known.id != identity.node && !is_predecessor(known));
        }
    }
    false
}

/// Waits until this node has an identity in a bootstrapped cluster. Tolerates DNS failures, unresponsive nodes and any
/// startup order.
pub async fn settle(
    stamp: &IdentityStamp,
    config: &NodeConfig,
    client: &Client,
    router: &Router,
    random: &dyn Random,
    files: &dyn Files,
    holds_nothing: bool,
) -> Result<NodeIdentity, IdentityError> {
    if holds_nothing
        && let Some(identity) = stamp.identity()
        && identity.founding.is_none()
        && dismissed(config, client, &identity).await
    {
        tracing::info!(node = %identity.node, "this node was removed and holds no data; rejoining with a new id");
        stamp.forget();
    }
    let mut pause = Duration::from_millis(10);
    let request = RequestId(random.next_u128());
    let mut listened = false;
    let (began, mut tell_after) = (Instant::now(), config.bootstrap_wait + REPORT_AFTER);
    loop {
        match stamp.identity() {
            Some(identity) => {
                if let Some(founding) = identity.founding.as_ref().filter(|founding| !founding.begun) {
                    finish_bootstrap(stamp, config, client, &identity, founding).await?;
                }
            }
            None => match next_step(stamp, config, client).await {
                BootstrapStep::Bootstrap { nodes, format } if listened || config.bootstrap_wait.is_zero() => {
                    let identity = draw(config, ClusterId(random.next_u128()), &nodes);
                    let nodes = config.peers.len().max(1);
                    tracing::info!(cluster = %identity.cluster, nodes, format, "bootstrapping a new cluster");
                    stamp.set_founding(identity, format)?;
                }
                BootstrapStep::Bootstrap { .. } => {
                    listen(stamp, config.bootstrap_wait).await;
                    listened = true;
                    continue;
                }
                BootstrapStep::Join { through } => {
                    listened = false;
                    join(stamp, config, router, files, &through, request).await?;
                }
                BootstrapStep::Wait => listened = false,
            },
        }
        if let Some(identity) = stamp.identity()
            && identity.founding.as_ref().is_none_or(|founding| founding.begun)
        {
            stamp.stop_waiting();
            return Ok(identity);
        }
        if began.elapsed() >= tell_after
            && let Some(why) = stamp.waiting()
        {
            tracing::warn!(why, "still waiting to join or bootstrap a cluster");
            tell_after *= 2;
        }
        // Messages from the bootstrapping node end the delay, so that all initial nodes start together.
        let _ = timeout(pause, stamp.news()).await;
        pause = (pause * 3 / 2).min(Duration::from_millis(500));
    }
}

pub(super) async fn ask_hello(client: &Client, address: &str) -> Result<Hello, CallError> {
    let target = PeerTarget { address: address.to_owned(), cluster: None, node: None };
    client.call_dedicated(&target, HELLO, &(), REQUEST_TIMEOUT).await
}

/// What a node without an identity does next.
enum BootstrapStep {
    /// All peers are empty and allowed to bootstrap, and this node is the first of them by name.
    Bootstrap {
        /// The reports of the nodes, by name.
        nodes: BTreeMap<String, JoinReport>,
        /// The newest data format that all of them read.
        format: u8,
    },
    /// The nodes at these addresses belong to a running cluster.
    Join {
        through: BTreeSet<String>,
    },
    Wait,
}

async fn next_step(stamp: &IdentityStamp, config: &NodeConfig, client: &Client) -> BootstrapStep {
    let others: Vec<_> = config.peers.iter().filter(|(name, _)| *name != config.name).collect();
    let hellos = futures::future::join_all(others.iter().map(|(_, address)| ask_hello(client, address))).await;
    // The bootstrapping node may have assigned this node its identity during the requests above, which it always does
    // before it begins. Joining now would replace this node with itself, and take the groups away from the only node
    // that can initialize them.
    if stamp.identity().is_some() {
        return BootstrapStep::Wait;
    }
    // Configured peers take precedence over invitations, which may come from what is left of a salvaged cluster.
    let through = match hellos.iter().position(|hello| hello.as_ref().is_ok_and(|hello| hello.begun)) {
        Some(at) => BTreeSet::from([others[at].1.clone()]),
        None => stamp.inviters(),
    };
    if !through.is_empty() {
        return BootstrapStep::Join { through };
    }
    let obstacles: Vec<String> = others
        .iter()
        .zip(&hellos)
        .filter_map(|((name, address), hello)| match hello {
            Ok(hello) => Some(format!("{name}, which does not bootstrap because {}", hello.refusal.0.as_ref()?)),
            Err(error) => Some(format!("{name} at {address} ({error})")),
        })
        .collect();
    let everybody_fresh = hellos.iter().flatten().all(|hello| hello.cluster.is_none());
    let first = config.peers.iter().map(|(name, _)| name).min().unwrap_or(&config.name);
    stamp.wait(match stamp.refusal(None) {
        Some(why) => format!(
            "waiting for a member of the cluster: this node has an empty data directory and does not bootstrap because \
             {why}. Check that its volume is mounted, start the other nodes, or add a running member to `peers`. \
             To create a new cluster instead, stop all nodes and gateways of the old one and \
             restart this node with `bootstrap = auto`"
        ),
        None if !obstacles.is_empty() => format!("waiting for {}", obstacles.join(" and ")),
        None if everybody_fresh && *first == config.name => {
            let all: Vec<Hello> = hellos.into_iter().flatten().chain([stamp.hello()]).collect();
            let format = all.iter().map(|hello| hello.newest_format.0).min().flatten().unwrap_or(BASELINE);
            let nodes = all.into_iter().filter_map(|hello| Some((hello.name, hello.report.0?))).collect();
            return BootstrapStep::Bootstrap { nodes, format };
        }
        None => format!("waiting for {first} to bootstrap the cluster"),
    });
    BootstrapStep::Wait
}

/// Gives the members of an existing cluster time to call this node or its peers, which are all listening by now.
async fn listen(stamp: &IdentityStamp, wait: Duration) {
    let why = format!("listening for {wait:?} for members of an existing cluster before bootstrapping a new one");
    tracing::info!("{why}");
    stamp.wait(why);
    // The next step checks whether a member has connected.
    let _ = timeout(wait, stamp.until_called()).await;
    stamp.stop_waiting();
}

/// Builds the bootstrapping node's identity, including the initial layout.
pub(super) fn draw(config: &NodeConfig, cluster: ClusterId, reports: &BTreeMap<String, JoinReport>) -> NodeIdentity {
    let mut peers = config.peers.clone();
    if peers.is_empty() {
        peers.push((config.name.clone(), config.address.clone()));
    }
    peers.sort();
    let nodes: Vec<NodeInfo> = (1..)
        .zip(&peers)
        .map(|(id, (name, address))| NodeInfo {
            id: NodeId(id),
            name: name.clone(),
            address: address.clone(),
            version: config.version.clone(),
        })
        .collect();
    let root = GroupPlacement { group: GroupId::ROOT, range: None, epoch: Epoch(1), voters: Vec::new() };
    let shards = (1..).zip(HashRange::tile(config.shards)).map(|(group, range)| GroupPlacement {
        group: GroupId(group),
        range: Some(range),
        epoch: Epoch(1),
        voters: Vec::new(),
    });
    let groups = std::iter::once(root).chain(shards).collect();
    let own = nodes.iter().find(|node| node.name == config.name).map_or(NodeId(1), |node| node.id);
    let map = ShardMap { epoch: Epoch(1), groups };
    let mut layout = Layout { version: 0, draining: Vec::new(), nodes, map, copies: config.replicas };
    first::place(&mut layout, reports, &BTreeMap::new()).expect("empty groups fit anywhere");
    let founding = Some(InitialLayout { layout, replicas: config.replicas, begun: false });
    NodeIdentity { founding, ..NodeIdentity::joined(cluster, own, config.name.clone()) }
}

/// The bootstrapping node assigns every peer its identity and then tells all of them to begin. The other nodes poll
/// whether that has happened.
async fn finish_bootstrap(
    stamp: &IdentityStamp,
    config: &NodeConfig,
    client: &Client,
    identity: &NodeIdentity,
    founding: &InitialLayout,
) -> Result<(), IdentityError> {
    let others: Vec<&NodeInfo> = founding.layout.nodes.iter().filter(|node| node.id != identity.node).collect();
    let is_founder = founding.layout.nodes.iter().map(|node| &node.name).min() == Some(&config.name);
    if !is_founder {
        for node in others {
            let hello = ask_hello(client, &node.address).await;
            if hello.is_ok_and(|hello| hello.begun && hello.cluster == Some(identity.cluster)) {
                return stamp.begin().map_err(|error| IdentityError::Io {
                    path: config.data.clone(),
                    source: std::io::Error::other(error),
                });
            }
        }
        stamp.wait(
            "waiting for all nodes in `peers` to start; the first by name then bootstraps the cluster".to_owned(),
        );
        return Ok(());
    }
    let offers = others.iter().map(|node| {
        let identity = NodeIdentity { node: node.id, name: node.name.clone(), ..identity.clone() };
        let offer = BootstrapOffer { identity, format: TrailingField(Some(stamp.format.founding())) };
        let target = PeerTarget { address: node.address.clone(), cluster: None, node: None };
        async move { client.call_dedicated(&target, BOOTSTRAP, &offer, REQUEST_TIMEOUT).await }
    });
    for (node, answer) in others.iter().zip(futures::future::join_all(offers).await) {
        if let Err(error) = answer {
            stamp.wait(format!("waiting for {} at {} ({error})", node.name, node.address));
            tracing::info!(node = node.name, %error, "a bootstrap peer is not ready; will retry");
            return Ok(());
        }
    }
    stamp
        .begin()
        .map_err(|error| IdentityError::Io { path: config.data.clone(), source: std::io::Error::other(error) })?;
    // Nodes that miss this message find out by polling.
    let begins = others.iter().map(|node| {
        let target = PeerTarget { address: node.address.clone(), cluster: Some(identity.cluster), node: Some(node.id) };
        async move { client.call_dedicated(&target, BEGIN, &(), REQUEST_TIMEOUT).await }
    });
    futures::future::join_all(begins).await;
    Ok(())
}

/// The request for a new id under this node's name.
pub(super) fn join_request(config: &NodeConfig, report: JoinReport, request: RequestId) -> Request {
    let node = NodeInfo {
        id: NodeId(0),
        name: config.name.clone(),
        address: config.address.clone(),
        version: config.version.clone(),
    };
    Request::Root(RootRequest::Join { request, node, report: TrailingField(Some(report)) })
}

/// Requests an identity from the root leader. The nodes at `through` have reported that a cluster exists; they need not
/// be members of the root group.
async fn join(
    stamp: &IdentityStamp,
    config: &NodeConfig,
    router: &Router,
    files: &dyn Files,
    through: &BTreeSet<String>,
    request: RequestId,
) -> Result<(), IdentityError> {
    through.iter().for_each(|address| router.membership().listen_to(address));
    let join = join_request(config, config.join_report(files), request);
    match router.ask_leader(GroupId::ROOT, &join, Instant::now() + JOIN_TIMEOUT).await {
        Ok(Response::Joined { cluster, node }) => {
            tracing::info!(%cluster, %node, name = config.name, "joined the cluster as a new node");
            stamp.set(NodeIdentity::joined(cluster, node, config.name.clone()))
        }
        Ok(other) => {
            stamp.wait(format!("the cluster rejected this node's join request: {other:?}"));
            tracing::warn!(?other, "the cluster rejected this node's join request; will retry");
            Ok(())
        }
        Err(error) => {
            let through = Vec::from_iter(through.iter().cloned()).join(", ");
            // Root may have no leader that could give the reason, so derive it from the heartbeats.
            let view = router.membership().view();
            let old = view.layout().nodes.iter().find(|node| node.name == config.name);
            stamp.wait(match old.and_then(|old| without_quorum(&view, old, Instant::now())) {
                Some(needed) => needed.to_string(),
                None => match needed_removed_voter(&view, Instant::now()) {
                    Some(node) => format!(
                        "waiting to join through {through} ({error}). Node {node} is being removed, and a group needs \
                         its vote: keep it running on its old volume until the removal has ended"
                    ),
                    None => format!("waiting to join through {through} ({error})"),
                },
            });
            tracing::info!(through, %error, "failed to join the cluster; will retry");
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use futures::FutureExt;
    use futures::future::BoxFuture;
    use holdfast_cluster::membership::Membership;
    use holdfast_wire::handshake::{self, ClusterSecret};
    use holdfast_wire::seam::{MemoryNet, OsRandom, Seams};
    use holdfast_wire::transport::{IdentityProvider, PeerHandler, encode, serve};
    use tokio_util::sync::CancellationToken;
    use tokio_util::task::AbortOnDropHandle;

    use super::*;
    use crate::file::{Files, SimulatedFiles};
    use crate::format::Format;

    fn empty_stamp(files: &SimulatedFiles, config: &NodeConfig) -> IdentityStamp {
        let format = Format::open(Arc::new(files.process()), config.data.clone(), config.secret.clone()).unwrap();
        IdentityStamp::load(Arc::new(files.process()), Arc::new(format), config).unwrap()
    }

    fn deaf(client: &Client) -> Router {
        let membership = Membership::start(client.clone(), None, Vec::new(), Seams::real());
        Router::new(membership, Seams::real(), Default::default())
    }

    /// Assigns another node its identity and begins before responding to that node's hello.
    struct Founder {
        other: Arc<IdentityStamp>,
        offer: NodeIdentity,
    }

    impl PeerHandler for Founder {
        fn handle(&self, path: &str, _: Bytes, _: Body) -> BoxFuture<'static, Result<(Bytes, Body), CallError>> {
            assert_eq!(path, HELLO.route.path, "a founding node asks for nothing else");
            let offer = BootstrapOffer { identity: self.offer.clone(), format: Default::default() };
            self.other.found(offer).expect("it is fresh");
            let hello = Hello {
                name: "n1".to_owned(),
                cluster: Some(self.offer.cluster),
                begun: true,
                refusal: Default::default(),
                report: Default::default(),
                restore: Default::default(),
                newest_format: Default::default(),
            };
            futures::future::ready(Ok((encode(&hello), Body::empty()))).boxed()
        }
    }

    impl IdentityProvider for Founder {
        fn identity(&self) -> handshake::PeerIdentity {
            handshake::PeerIdentity::default()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn who_is_stamped_while_it_asks_does_not_join_as_another_node() {
        let peers = ["n1", "n2"].map(|name| (name.to_owned(), format!("{name}:1"))).to_vec();
        let config = NodeConfig { name: "n2".to_owned(), data: "/data".into(), peers, ..NodeConfig::default() };
        let files = SimulatedFiles::new(1).process();
        files.create_dir_all(&config.data).unwrap();
        let stamp = Arc::new(empty_stamp(&files, &config));
        let offer = draw(&config, ClusterId(7), &BTreeMap::new());
        assert_eq!(offer.node, NodeId(2));

        let (net, secret) = (MemoryNet::default(), ClusterSecret::new("secret"));
        let seams = |host: &str| Seams { net: net.host(host), ..Seams::real() };
        let founder = Arc::new(Founder { other: stamp.clone(), offer: offer.clone() });
        let listener = net.host("n1").listen("n1:1").await.unwrap();
        let stop = CancellationToken::new();
        let serving = serve(listener, seams("n1"), secret.clone(), founder.clone(), founder, stop);
        let _serving = AbortOnDropHandle::new(tokio::spawn(serving));

        let client = Client::new(seams("n2"), secret);
        let router = deaf(&client);
        let identity = settle(&stamp, &config, &client, &router, &OsRandom, &files, true).await.unwrap();
        assert_eq!((identity.node, identity.cluster), (offer.node, offer.cluster));
        assert!(identity.founding.is_some_and(|founding| founding.begun), "it begins its groups");
    }

    #[tokio::test(start_paused = true)]
    async fn who_waits_names_the_others_and_why() {
        let peers = ["n1", "n2", "n3"].map(|name| (name.to_owned(), format!("{name}:1"))).to_vec();
        let config = NodeConfig { name: "n1".to_owned(), data: "/data".into(), peers, ..NodeConfig::default() };
        let files = SimulatedFiles::new(1).process();
        files.create_dir_all(&config.data).unwrap();
        let stamp = empty_stamp(&files, &config);
        let seams = Seams { net: MemoryNet::default().host("n1"), ..Seams::real() };
        let client = Client::new(seams, ClusterSecret::new("secret"));
        let router = deaf(&client);
        let settling = settle(&stamp, &config, &client, &router, &OsRandom, &files, true);
        assert!(timeout(Duration::from_secs(1), settling).await.is_err());
        let why = stamp.waiting().unwrap();
        assert!(
            why.starts_with("waiting for n2 at n2:1 (cannot reach the node") && why.contains(" and n3 at n3:1 ("),
            "{why}"
        );
    }

    #[test]
    fn the_first_layout_spreads_voters_and_leaders() {
        let peers = ["n3", "n1", "n2", "n4"].map(|name| (name.to_owned(), format!("{name}:9003")));
        let config = NodeConfig { name: "n1".to_owned(), peers: peers.to_vec(), shards: 8, ..NodeConfig::default() };
        let identity = draw(&config, ClusterId(1), &BTreeMap::new());
        assert_eq!(identity.node, NodeId(1));
        let layout = identity.founding.unwrap().layout;
        assert_eq!(layout.nodes.len(), 4);
        assert!(layout.map.groups.iter().all(|place| place.voters.len() == 3));
        for node in &layout.nodes {
            let leads = layout.map.groups.iter().filter(|place| place.turn(node.id) == Some(0)).count();
            assert!(leads >= 1, "node {} leads nothing", node.id);
        }
    }
}
