//! The handshake on every connection between nodes. Before any request is read, both sides prove that they know the
//! cluster secret and agree on the cluster and node. HTTP/1.1 follows on the same stream.
//!
//! ```text
//! client  "HFP" version u8 | nonce 32 | cluster u128 LE (0: any) | node u64 LE (0: any)
//! server  verdict u8 | version u8 | nonce 32 | cluster u128 LE (0: none yet) | node u64 LE (0: none yet) | mac 32
//! client  mac 32
//! server  0x00
//! ```
//! Each side announces the newest protocol version that it supports, and both use the older of the two. Adjacent
//! versions are compatible, which allows rolling upgrades. A process rejects other versions, and also older ones that
//! could not read its data. The format of the handshake itself never changes.
//!
//! A mac is HMAC-SHA256 under the secret over `"server"` or `"client"` and both hellos.

use std::io;
use std::sync::Arc;

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::id::{ClusterId, NodeId};
use crate::protocol_versions::ProtocolVersions;
use crate::seam::{Connection, Random};

/// The protocol version of this release. Increment it in every release that changes the messages between processes; the
/// previous version must remain supported.
pub const VERSION: u8 = 6;

const MAGIC: [u8; 3] = *b"HFP";
const CLIENT_HELLO: usize = 4 + 32 + 16 + 8;
const SERVER_HELLO: usize = 2 + 32 + 16 + 8;

const WELCOME: u8 = 0;
const OTHER_CLUSTER: u8 = 1;
const OTHER_NODE: u8 = 2;
const WRONG_SECRET: u8 = 3;
const OTHER_VERSION: u8 = 4;

/// The server of a connection, as its client knows it after the handshake.
#[derive(Debug)]
pub struct ConnectedPeer {
    pub identity: PeerIdentity,
    /// Its newest protocol version.
    pub version: u8,
}

/// The client of a connection, as its server knows it after the handshake.
#[derive(Debug)]
pub struct AcceptedPeer {
    /// The cluster that the authenticated caller asked for, which is its own.
    pub cluster: Option<ClusterId>,
    /// Its newest protocol version.
    pub version: u8,
}

/// The secret that all processes of a cluster share, and the protocol versions that this process supports. The secret
/// may be empty only if every address is loopback. Clones share the versions.
#[derive(Clone)]
pub struct ClusterSecret {
    key: Vec<u8>,
    /// A second secret that is accepted during rotation.
    other: Option<Vec<u8>>,
    versions: Arc<ProtocolVersions>,
}

impl ClusterSecret {
    pub fn new(secret: impl Into<Vec<u8>>) -> Self {
        Self { key: secret.into(), other: None, versions: ProtocolVersions::new(VERSION) }
    }

    /// Also accepts peers that know `other`, and decrypts data that was encrypted with it.
    pub fn or(self, other: Option<impl Into<Vec<u8>>>) -> Self {
        Self { other: other.map(Into::into), ..self }
    }

    /// Behaves like a release that supports `version` and the one before it.
    pub fn speaking(self, version: u8) -> Self {
        Self { versions: ProtocolVersions::new(version), ..self }
    }

    pub fn versions(&self) -> &Arc<ProtocolVersions> {
        &self.versions
    }

    /// Derives a key for `purpose` from each secret, the primary one first. Uses HMAC-SHA256, like a one-block HKDF
    /// expansion (RFC 5869).
    pub fn derive(&self, purpose: &str) -> impl Iterator<Item = [u8; 32]> {
        self.keys().map(move |key| {
            let mut mac = hmac(key);
            mac.update(b"holdfast derived key 1: ");
            mac.update(purpose.as_bytes());
            mac.finalize().into_bytes().into()
        })
    }

    fn keys(&self) -> impl Iterator<Item = &[u8]> {
        [&self.key].into_iter().chain(&self.other).map(Vec::as_slice)
    }

    /// Returns the secret with which the peer computed `proof`.
    fn proven(&self, side: &str, hellos: [&[u8]; 2], proof: &[u8]) -> Result<&[u8], HandshakeError> {
        let proves = |key: &&[u8]| mac(key, side, hellos).verify_slice(proof).is_ok();
        self.keys().find(proves).ok_or(HandshakeError::WrongSecret)
    }
}

fn hmac(key: &[u8]) -> Hmac<Sha256> {
    KeyInit::new_from_slice(key).expect("HMAC takes keys of any length")
}

fn mac(key: &[u8], side: &str, hellos: [&[u8]; 2]) -> Hmac<Sha256> {
    let mut mac = hmac(key);
    mac.update(side.as_bytes());
    hellos.iter().for_each(|hello| mac.update(hello));
    mac
}

/// Identifies a process, or the peer that it wants to reach. `None` means "not yet known" or "any".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PeerIdentity {
    pub cluster: Option<ClusterId>,
    pub node: Option<NodeId>,
}

impl PeerIdentity {
    fn bytes(&self) -> [u8; 24] {
        let mut bytes = [0; 24];
        bytes[..16].copy_from_slice(&self.cluster.unwrap_or_default().0.to_le_bytes());
        bytes[16..].copy_from_slice(&self.node.unwrap_or_default().0.to_le_bytes());
        bytes
    }

    fn from_bytes(bytes: &[u8]) -> Self {
        let cluster = u128::from_le_bytes(bytes[..16].try_into().expect("16 bytes"));
        let node = u64::from_le_bytes(bytes[16..24].try_into().expect("8 bytes"));
        Self { cluster: (cluster != 0).then_some(ClusterId(cluster)), node: (node != 0).then_some(NodeId(node)) }
    }
}

/// Why a connection was refused.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// The connection broke.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The peer uses a different protocol.
    #[error("the peer does not support this version of the peer protocol")]
    NotOurProtocol,
    /// The peer is too old or too new.
    #[error(
        "the peer uses protocol version {theirs} and this process uses version {own}: upgrade by one version \
         at a time"
    )]
    OtherVersion {
        /// The version of this process.
        own: u8,
        /// The version of the peer.
        theirs: u8,
    },
    #[error("the peer belongs to another cluster; check the peer addresses")]
    OtherCluster,
    #[error("a different node is listening at this address")]
    OtherNode,
    #[error("the cluster secrets differ; set the same HOLDFAST_CLUSTER_SECRET everywhere")]
    WrongSecret,
}

/// Performs the client side of the handshake.
pub async fn connect(
    stream: &mut dyn Connection,
    secret: &ClusterSecret,
    random: &dyn Random,
    wanted: PeerIdentity,
) -> Result<ConnectedPeer, HandshakeError> {
    let version = secret.versions.newest();
    let mut hello = [0; CLIENT_HELLO];
    hello[..3].copy_from_slice(&MAGIC);
    hello[3] = version;
    random.fill(&mut hello[4..36]);
    hello[36..].copy_from_slice(&wanted.bytes());
    stream.write_all(&hello).await?;
    stream.flush().await?;

    let mut answer = [0; SERVER_HELLO];
    stream.read_exact(&mut answer).await?;
    match answer[0] {
        WELCOME => {}
        OTHER_CLUSTER => return Err(HandshakeError::OtherCluster),
        OTHER_NODE => return Err(HandshakeError::OtherNode),
        OTHER_VERSION => return Err(HandshakeError::OtherVersion { own: version, theirs: answer[1] }),
        _ => return Err(HandshakeError::NotOurProtocol),
    }
    secret.versions.fit(answer[1])?;
    let mut proof = [0; 32];
    stream.read_exact(&mut proof).await?;
    let hellos: [&[u8]; 2] = [&hello, &answer];
    // Reply with the secret that the server used. During rotation it may not know the other one.
    let key = secret.proven("server", hellos, &proof)?;
    stream.write_all(&mac(key, "client", hellos).finalize().into_bytes()).await?;
    stream.flush().await?;
    match stream.read_u8().await? {
        WELCOME => Ok(ConnectedPeer { identity: PeerIdentity::from_bytes(&answer[34..]), version: answer[1] }),
        WRONG_SECRET => Err(HandshakeError::WrongSecret),
        _ => Err(HandshakeError::NotOurProtocol),
    }
}

/// Performs the server side of the handshake.
pub async fn accept(
    stream: &mut dyn Connection,
    secret: &ClusterSecret,
    random: &dyn Random,
    own: PeerIdentity,
) -> Result<AcceptedPeer, HandshakeError> {
    let mut hello = [0; CLIENT_HELLO];
    stream.read_exact(&mut hello).await?;
    if hello[..3] != MAGIC {
        return Err(HandshakeError::NotOurProtocol);
    }
    let theirs = hello[3];
    let spoken = secret.versions.fit(theirs);
    let wanted = PeerIdentity::from_bytes(&hello[36..]);
    let verdict = match (wanted.cluster, own.cluster) {
        _ if spoken.is_err() => OTHER_VERSION,
        (Some(wanted), Some(own)) if wanted != own => OTHER_CLUSTER,
        _ => match wanted.node {
            Some(node) if own.node != Some(node) => OTHER_NODE,
            _ => WELCOME,
        },
    };
    let mut answer = [0; SERVER_HELLO];
    answer[0] = verdict;
    answer[1] = secret.versions.newest();
    random.fill(&mut answer[2..34]);
    answer[34..].copy_from_slice(&own.bytes());
    stream.write_all(&answer).await?;
    stream.flush().await?;
    spoken?;
    match verdict {
        OTHER_CLUSTER => return Err(HandshakeError::OtherCluster),
        OTHER_NODE => return Err(HandshakeError::OtherNode),
        _ => {}
    }
    let hellos: [&[u8]; 2] = [&hello, &answer];
    stream.write_all(&mac(&secret.key, "server", hellos).finalize().into_bytes()).await?;
    stream.flush().await?;
    let mut proof = [0; 32];
    stream.read_exact(&mut proof).await?;
    if let Err(wrong) = secret.proven("client", hellos, &proof) {
        stream.write_u8(WRONG_SECRET).await?;
        stream.flush().await?;
        return Err(wrong);
    }
    stream.write_u8(WELCOME).await?;
    stream.flush().await?;
    Ok(AcceptedPeer { cluster: wanted.cluster, version: theirs })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::seam::OsRandom;

    async fn shake(client: (&str, PeerIdentity), server: (&str, PeerIdentity)) -> Result<PeerIdentity, HandshakeError> {
        shake_with((ClusterSecret::new(client.0), client.1), (ClusterSecret::new(server.0), server.1)).await
    }

    async fn shake_with(
        client: (ClusterSecret, PeerIdentity),
        server: (ClusterSecret, PeerIdentity),
    ) -> Result<PeerIdentity, HandshakeError> {
        let (mut near, mut far) = tokio::io::duplex(1024);
        let (client_secret, server_secret) = (client.0, server.0);
        let accepting = async move {
            let accepted = accept(&mut far, &server_secret, &OsRandom, server.1).await;
            drop(far);
            accepted
        };
        let connecting = async move {
            let connected = connect(&mut near, &client_secret, &OsRandom, client.1).await;
            drop(near);
            connected
        };
        let (connected, accepted) = tokio::join!(connecting, accepting);
        assert_eq!(connected.is_ok(), accepted.is_ok(), "both sides agree: {connected:?} {accepted:?}");
        connected.map(|peer| peer.identity)
    }

    #[tokio::test]
    async fn neighbouring_versions_understand_each_other_and_others_say_why_not() {
        for (client, server, sound) in [(1, 1, true), (2, 1, true), (1, 2, true), (3, 1, false), (1, 3, false)] {
            let speaking = |version| ClusterSecret::new("s").speaking(version);
            let (connected, accepted) = meet(&speaking(client), &speaking(server)).await;
            assert_eq!((connected.is_ok(), accepted.is_ok()), (sound, sound), "{client} {server}");
            if let Err(error) = connected {
                let expected = format!("protocol version {server} and this process uses version {client}");
                assert!(error.to_string().contains(&expected), "{error}");
                assert!(accepted.unwrap_err().to_string().contains("upgrade by one version"));
            }
        }
    }

    async fn meet(
        client: &ClusterSecret,
        server: &ClusterSecret,
    ) -> (Result<ConnectedPeer, HandshakeError>, Result<AcceptedPeer, HandshakeError>) {
        let (mut near, mut far) = tokio::io::duplex(1024);
        let connecting = async move {
            let connected = connect(&mut near, client, &OsRandom, PeerIdentity::default()).await;
            drop(near);
            connected
        };
        let accepting = async move {
            let accepted = accept(&mut far, server, &OsRandom, PeerIdentity::default()).await;
            drop(far);
            accepted
        };
        tokio::join!(connecting, accepting)
    }

    #[tokio::test]
    async fn older_peers_are_accepted_until_the_minimum_rises() {
        let [older, newer] = [2, 3].map(|version| ClusterSecret::new("s").speaking(version));
        let (connected, accepted) = meet(&older, &newer).await;
        assert_eq!(connected.unwrap().version, 3);
        assert_eq!(accepted.unwrap().version, 2);

        newer.versions().none_before(3);
        for (client, server) in [(&older, &newer), (&newer, &older)] {
            let (connected, _) = meet(client, server).await;
            assert!(matches!(connected, Err(HandshakeError::OtherVersion { .. })), "{connected:?}");
        }
        assert!(meet(&newer, &newer).await.0.is_ok());
    }

    #[tokio::test]
    async fn a_secret_is_changed_while_everybody_talks_to_everybody() {
        let steps = [("old", None), ("old", Some("new")), ("new", Some("old")), ("new", None)];
        let secret = |(own, other): (&str, Option<&str>)| (ClusterSecret::new(own).or(other), PeerIdentity::default());
        for pair in steps.windows(2) {
            for (client, server) in [(pair[0], pair[1]), (pair[1], pair[0])] {
                assert!(shake_with(secret(client), secret(server)).await.is_ok(), "{client:?} {server:?}");
            }
        }
        assert!(shake_with(secret(steps[0]), secret(steps[2])).await.is_err(), "a step was left out");
        assert!(shake_with(secret(steps[1]), secret(("third", None))).await.is_err());
    }

    #[tokio::test]
    async fn only_the_same_secret_cluster_and_node_pass() {
        let own = PeerIdentity { cluster: Some(ClusterId(7)), node: Some(NodeId(2)) };
        let any = PeerIdentity::default();
        assert_eq!(shake(("s", any), ("s", own)).await.unwrap(), own);
        assert_eq!(shake(("s", own), ("s", own)).await.unwrap(), own);
        assert!(matches!(
            shake(("x", any), ("s", own)).await,
            Err(HandshakeError::WrongSecret | HandshakeError::Io(_))
        ));
        assert!(matches!(shake(("", any), ("s", own)).await, Err(HandshakeError::WrongSecret | HandshakeError::Io(_))));
        let other = PeerIdentity { cluster: Some(ClusterId(8)), ..own };
        assert!(matches!(shake(("s", other), ("s", own)).await, Err(HandshakeError::OtherCluster)));
        let other = PeerIdentity { node: Some(NodeId(3)), ..own };
        assert!(matches!(shake(("s", other), ("s", own)).await, Err(HandshakeError::OtherNode)));
        assert!(matches!(shake(("s", own), ("s", any)).await, Err(HandshakeError::OtherNode)));
    }
}
