//! Detects a node whose data directory belongs to one cluster and whose configured peers belong to another. Such a node
//! would serve its data to clients that mean the other cluster, so it stops, unless a member of its own cluster
//! answers: then the peers are the ones that are wrong, typically because they lost their disks and bootstrapped again.
//! The other nodes of its machine have the same `peers`, so they are no evidence.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::handshake::{self, HandshakeError};
use holdfast_wire::heartbeat::NodeInfo;
use holdfast_wire::id::{ClusterId, GroupId};
use holdfast_wire::seam::Seams;
use tokio::time::{Instant, sleep, timeout};

use super::stamp::IdentityStamp;
use super::{NodeConfig, NodeIdentity};
use crate::index::Index;
use crate::index::engine::Engine;
use crate::member::NodeHealth;

/// Timeout of one handshake, and the interval between attempts at start.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_millis(500);
/// How long startup waits for members of the node's own cluster after finding a peer of another cluster.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(60);
/// Replaces [`MEMBERS_TIMEOUT`] if the data directory lists no other nodes. If that list is out of date, a member will
/// connect within this time.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// The interval of later checks, until a member of the node's own cluster is found.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The data directory and the peers belong to different clusters.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the data directory belongs to cluster {cluster}, but the peers that respond ({peers}) belong to another \
     cluster, and no member of cluster {cluster} responds. Keep this data directory: it may hold the only copy of its \
     objects. Correct `peers`, or stop those peers if they have bootstrapped a second cluster by mistake \
     (docs/runbooks.md, \"Two clusters\")"
)]
pub struct ClusterMismatch {
    cluster: ClusterId,
    peers: String,
}

/// The result of contacting the configured peers.
#[derive(Debug, PartialEq, Eq)]
enum PeerProbe {
    /// At least one peer of the same cluster.
    Kin,
    /// No responding peer belongs to a cluster.
    Nobody,
}

/// The cluster of the node at `address`, if it has one and answers in time.
async fn probe_cluster_id(
    identity: &NodeIdentity,
    address: &str,
    config: &NodeConfig,
    seams: &Seams,
) -> Result<Option<ClusterId>, HandshakeError> {
    let wanted = handshake::PeerIdentity { cluster: Some(identity.cluster), node: None };
    let asking = async {
        let mut stream = seams.net.connect(address).await?;
        Ok(handshake::connect(&mut *stream, &config.secret, &*seams.random, wanted).await?.identity.cluster)
    };
    timeout(HANDSHAKE_TIMEOUT, asking).await.unwrap_or(Ok(None))
}

/// Contacts all peers concurrently.
async fn probe_peers(
    identity: &NodeIdentity,
    config: &NodeConfig,
    seams: &Seams,
) -> Result<PeerProbe, ClusterMismatch> {
    let others =
        config.peers.iter().filter(|(name, address)| *name != config.name && !config.shares_port_with(address));
    let mut asked: FuturesUnordered<_> = others
        .map(|(name, address)| async move { (name, probe_cluster_id(identity, address, config, seams).await) })
        .collect();
    let mut foreign = Vec::new();
    while let Some((name, answer)) = asked.next().await {
        match answer {
            Ok(found) if found == Some(identity.cluster) => return Ok(PeerProbe::Kin),
            Err(HandshakeError::OtherCluster) => foreign.push(name.as_str()),
            _ => {}
        }
    }
    if foreign.is_empty() {
        return Ok(PeerProbe::Nobody);
    }
    foreign.sort_unstable();
    Err(ClusterMismatch { cluster: identity.cluster, peers: foreign.join(", ") })
}

/// Which of the nodes `others` (names and addresses) run and belong to the cluster of `identity`.
pub async fn kin(
    identity: &NodeIdentity,
    others: &[(String, String)],
    config: &NodeConfig,
    seams: &Seams,
) -> Vec<String> {
    let asked = others.iter().map(|(name, address)| async move {
        let answer = probe_cluster_id(identity, address, config, seams).await;
        answer.is_ok_and(|found| found == Some(identity.cluster)).then(|| name.clone())
    });
    futures::future::join_all(asked).await.into_iter().flatten().collect()
}

/// The check at start, before anything is served. It takes at most half a second unless a peer belongs to another
/// cluster.
pub async fn check(
    stamp: &IdentityStamp,
    config: &NodeConfig,
    seams: &Seams,
    engine: &Arc<dyn Engine>,
) -> Result<(), ClusterMismatch> {
    let Some(identity) = stamp.identity() else { return Ok(()) };
    let Err(ClusterMismatch { peers, .. }) = probe_peers(&identity, config, seams).await else { return Ok(()) };
    tracing::warn!(
        peers,
        "configured peers belong to another cluster; waiting for a member of this node's own cluster"
    );
    let members = stored_members(&identity, engine);
    let others = members.iter().filter(|node| node.id != identity.node && !config.shares_port_with(&node.address));
    let others: Vec<_> = others.map(|node| (node.name.clone(), node.address.clone())).collect();
    let alone = !members.is_empty() && others.is_empty();
    let deadline = Instant::now() + if alone { CALL_TIMEOUT } else { MEMBERS_TIMEOUT };
    while !was_called_from_outside(stamp, config, identity.cluster)
        && kin(&identity, &others, config, seams).await.is_empty()
    {
        match probe_peers(&identity, config, seams).await {
            Ok(_) => break,
            Err(stray) if Instant::now() >= deadline => return Err(stray),
            Err(_) => sleep(HANDSHAKE_TIMEOUT).await,
        }
    }
    Ok(())
}

/// Whether a process of `cluster` has connected that is not on this node's machine. Callers are anonymous, so a node that
/// shares its machine cannot know.
pub fn was_called_from_outside(stamp: &IdentityStamp, config: &NodeConfig, cluster: ClusterId) -> bool {
    !config.shares_port_with(&config.address) && stamp.was_called_by(cluster)
}

/// The cluster's nodes as far as the data directory records them. A node that joined and holds no copy of root knows
/// none.
fn stored_members(identity: &NodeIdentity, engine: &Arc<dyn Engine>) -> Vec<NodeInfo> {
    // An unreadable index is reported when its group starts.
    let root = Index::open(engine.clone(), GroupId::ROOT).ok().and_then(|index| index.root());
    let layout = root.as_ref().map(|root| &root.layout).or(identity.founding.as_ref().map(|first| &first.layout));
    layout.map(|layout| layout.nodes.clone()).unwrap_or_default()
}

/// Repeats the check after the start, until a member of this node's cluster has been met. Fails the node on a mismatch.
pub struct MismatchCheck {
    /// Whether a member of this node's cluster has been in contact.
    pub met: Box<dyn Fn() -> bool + Send>,
    pub health: Arc<NodeHealth>,
    pub identity: NodeIdentity,
    pub config: NodeConfig,
    pub seams: Seams,
}

impl Worker for MismatchCheck {
    const NAME: &'static str = "cluster-check";

    fn interval(&self) -> Option<Duration> {
        Some(RECHECK_INTERVAL)
    }

    async fn work(&mut self, _: &Activity) -> Next {
        if (self.met)() {
            return Next::Stop;
        }
        match probe_peers(&self.identity, &self.config, &self.seams).await {
            Ok(PeerProbe::Nobody) => return Next::Interval,
            Ok(PeerProbe::Kin) => {}
            Err(mismatch) => self.health.fail(mismatch.to_string()),
        }
        Next::Stop
    }
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::worker::Workers;
    use holdfast_wire::id::NodeId;
    use holdfast_wire::seam::{MemoryNet, OsRandom};

    use super::*;

    /// A node whose only peer is of another cluster, if there is one yet.
    async fn watches(foreign: bool, met: bool) -> Option<String> {
        let net = MemoryNet::default();
        let config = NodeConfig { peers: vec![("n2".to_owned(), "n2:1".to_owned())], ..NodeConfig::default() };
        let listener = net.host("n2").listen("n2:1").await.unwrap();
        let secret = config.secret.clone();
        tokio::spawn(async move {
            let own = handshake::PeerIdentity { cluster: foreign.then_some(ClusterId(8)), node: Some(NodeId(2)) };
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                let _ = handshake::accept(&mut *stream, &secret, &OsRandom, own).await;
            }
        });
        let identity = NodeIdentity::joined(ClusterId(7), NodeId(1), "n1".to_owned());
        let seams = Seams { net: net.host("n1"), ..Seams::real() };
        let (failed, reason) = tokio::sync::watch::channel(None);
        let health = Arc::new(NodeHealth::new(failed));
        let check = MismatchCheck { met: Box::new(move || met), health, identity, config, seams };
        let _ = timeout(RECHECK_INTERVAL * 20, Workers::new(Default::default(), Default::default()).run(check)).await;
        reason.borrow().clone()
    }

    #[tokio::test(start_paused = true)]
    async fn who_has_met_its_own_is_not_astray_whoever_has_the_addresses_of_its_peers_now() {
        assert_eq!(watches(true, true).await, None);
        let stray = watches(true, false).await.expect("nobody else has been met");
        assert!(stray.contains("(n2) belong to another cluster"), "{stray}");
        assert_eq!(watches(false, false).await, None, "a peer that belongs to no cluster yet says nothing");
    }
}
