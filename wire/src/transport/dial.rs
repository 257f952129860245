//! Opens an authenticated connection to a peer, through DNS or at the IP address that the peer has announced.

use std::net::IpAddr;
use std::time::Duration;

use futures::FutureExt;
use futures::future::select_ok;
use tokio::time::timeout;

use super::address_book::KnownHint;
use super::{LogThrottle, PeerTarget};
use crate::handshake::{self, ClusterSecret, ConnectedPeer, HandshakeError, PeerIdentity};
use crate::seam::{Connection, Seams};

/// How long the preferred route is tried alone, as in Happy Eyeballs (RFC 8305, section 5).
const HEAD_START: Duration = Duration::from_millis(250);

/// A connection after its handshake and the peer, or the reason for the failure.
type Dialed = Result<(Box<dyn Connection>, ConnectedPeer), String>;

pub(super) struct PeerDialer {
    pub seams: Seams,
    secret: ClusterSecret,
    complaints: LogThrottle,
}

impl PeerDialer {
    pub fn new(seams: Seams, secret: ClusterSecret) -> Self {
        Self { seams, secret, complaints: LogThrottle::default() }
    }

    /// Connects to `target`, without a deadline. A new hint restarts the attempt, which may hang on the old address.
    pub async fn dial(&self, target: &PeerTarget) -> Dialed {
        let book = &self.seams.addresses;
        loop {
            let known = book.get(&target.address);
            tokio::select! {
                biased;
                dialed = self.race(target, known) => return dialed,
                () = book.replaced(&target.address, known.map(|known| known.hint)) => {}
            }
        }
    }

    /// Tries both routes. The hint counts only if the node that announced it answers, because IP addresses are reused.
    async fn race(&self, target: &PeerTarget, known: Option<KnownHint>) -> Dialed {
        let address = target.address.as_str();
        let wanted = PeerIdentity { cluster: target.cluster, node: target.node };
        let applies = |KnownHint { hint, .. }: &KnownHint| {
            wanted.cluster.is_none_or(|id| id == hint.cluster) && wanted.node.is_none_or(|id| id == hint.node)
        };
        let Some(KnownHint { hint, prefer_dns, .. }) = known.filter(applies) else {
            return self.connect(address, None, wanted).await;
        };
        let attempt = |by_dns: bool| {
            let (ip, wanted) = if by_dns { (None, wanted) } else { (Some(hint.ip), hint.identity()) };
            async move {
                let (stream, peer) = self.connect(address, ip, wanted).await?;
                if peer.identity == hint.identity() {
                    self.seams.addresses.reached(address, hint, by_dns);
                }
                Dialed::Ok((stream, peer))
            }
            .boxed()
        };
        let (mut first, second) = (attempt(prefer_dns), attempt(!prefer_dns));
        match timeout(HEAD_START, &mut first).await {
            Ok(Ok(opened)) => Ok(opened),
            Ok(Err(_)) => second.await,
            Err(_) => select_ok([first, second]).await.map(|(opened, _)| opened),
        }
    }

    async fn connect(&self, address: &str, ip: Option<IpAddr>, wanted: PeerIdentity) -> Dialed {
        let connecting = match ip {
            Some(ip) => self.seams.net.connect_at(address, ip),
            None => self.seams.net.connect(address),
        };
        let mut stream = connecting.await.map_err(|error| error.to_string())?;
        let peer = handshake::connect(&mut *stream, &self.secret, &*self.seams.random, wanted)
            .await
            .map_err(|error| if ip.is_some() { error.to_string() } else { self.refused(address, &error) })?;
        self.complaints.settle(address);
        Ok((self.secret.versions().track(stream, peer.version, None), peer))
    }

    /// Logs handshake failures that need an operator's action, and returns the error text.
    fn refused(&self, address: &str, error: &HandshakeError) -> String {
        let said = error.to_string();
        let lasting = matches!(
            error,
            HandshakeError::OtherVersion { .. } | HandshakeError::OtherCluster | HandshakeError::WrongSecret
        );
        if lasting && self.complaints.is_news(address, &said) {
            tracing::warn!(peer = address, "failed to connect to a peer: {said}");
        }
        said
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::time::Instant;
    use tokio_util::task::AbortOnDropHandle;

    use super::*;
    use crate::id::{ClusterId, NodeId};
    use crate::seam::{MemoryNet, OsRandom};
    use crate::transport::AddressHint;

    const IP: &str = "192.0.2.1";

    /// Accepts handshakes as `node` at `host:1`.
    async fn serve(net: &MemoryNet, host: &str, node: u64) -> AbortOnDropHandle<()> {
        let listener = net.host(host).listen(&format!("{host}:1")).await.unwrap();
        let own = PeerIdentity { cluster: Some(ClusterId(1)), node: Some(NodeId(node)) };
        AbortOnDropHandle::new(tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                handshake::accept(&mut *stream, &ClusterSecret::new("s"), &OsRandom, own).await.ok();
            }
        }))
    }

    fn dialer(net: &MemoryNet) -> Arc<PeerDialer> {
        Arc::new(PeerDialer::new(Seams { net: net.host("near"), ..Seams::real() }, ClusterSecret::new("s")))
    }

    fn announce(dialer: &PeerDialer) {
        let hint = AddressHint { cluster: ClusterId(1), node: NodeId(1), ip: IP.parse().unwrap(), version: 1 };
        dialer.seams.addresses.learn(vec![("n1:1".to_owned(), hint)]);
    }

    /// The node that answers for the name `n1`, and how long that took.
    async fn reach(dialer: &PeerDialer) -> (u64, Duration) {
        let (target, began) = (PeerTarget { address: "n1:1".to_owned(), cluster: None, node: None }, Instant::now());
        let (_, peer) = timeout(Duration::from_secs(9), dialer.dial(&target)).await.unwrap().unwrap();
        (peer.identity.node.unwrap().0, began.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn a_hint_rescues_an_attempt_that_hangs_on_the_old_address() {
        let net = MemoryNet::default();
        let (_node, dialer, later) = (serve(&net, IP, 1).await, dialer(&net), Duration::from_secs(1));
        net.cut("near", "n1");
        let (reached, ()) = tokio::join!(reach(&dialer), tokio::time::sleep(later).map(|()| announce(&dialer)));
        assert_eq!(reached, (1, later));
    }

    #[tokio::test(start_paused = true)]
    async fn another_node_at_the_hinted_address_is_not_used() {
        let net = MemoryNet::default();
        let (_nodes, dialer) = ([serve(&net, "n1", 1).await, serve(&net, IP, 2).await], dialer(&net));
        announce(&dialer);
        assert_eq!(reach(&dialer).await, (1, Duration::ZERO));
    }

    #[tokio::test(start_paused = true)]
    async fn an_unreachable_hint_delays_only_one_connection() {
        let net = MemoryNet::default();
        let (_node, dialer) = (serve(&net, "n1", 1).await, dialer(&net));
        net.cut("near", IP);
        announce(&dialer);
        assert_eq!([reach(&dialer).await, reach(&dialer).await], [(1, HEAD_START), (1, Duration::ZERO)]);
    }
}
