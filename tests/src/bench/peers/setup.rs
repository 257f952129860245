//! How the stores of a section are configured, and which stores take part in it.

use std::io;
use std::path::Path;
use std::sync::Arc;

use holdfast_replica::file::RealFiles;
use holdfast_tls::{Dialer, Sources, TlsNet};
use holdfast_wire::seam::{Clock, SystemClock, TcpNet};
use serde_json::{Value, json};

use super::Peer;
use super::site::NODES;
use crate::bench::Measured;
use crate::client::raw::Wire;
use crate::client::sign::Keys;
use crate::cluster::{binary, tool};

/// The key for SSE-S3, in a form that both Holdfast and MinIO accept.
pub const MASTER_KEY: &str = "bench:AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

/// A store that can take part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Contender {
    Holdfast { is_old: bool, is_coded: bool },
    Peer(Peer),
}

impl Contender {
    /// Whether it is Holdfast with erasure coding.
    pub fn is_coded(self) -> bool {
        matches!(self, Self::Holdfast { is_coded: true, .. })
    }
}

/// The processes of a Holdfast cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    pub nodes: usize,
    /// The voters of a shard.
    pub replicas: usize,
    /// The erasure code that follows from `replicas`.
    pub code: &'static str,
    /// Whether clients use a gateway in a process of its own, instead of those of the nodes.
    pub is_apart: bool,
}

impl Layout {
    /// The layout that is compared with other stores.
    pub const STANDARD: Self = Self { nodes: NODES, replicas: NODES, code: "2+1", is_apart: false };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setup {
    /// Every store, over HTTP and with the root key.
    Plain,
    /// Holdfast and MinIO, both with 2+1. TLS covers clients and peers.
    Coded { has_tls: bool },
    /// The same with TLS, and SeaweedFS too. Clients have the key of a user with an attached policy.
    User,
    /// Only Holdfast, with erasure coding and TLS.
    Network(Layout),
}

impl Setup {
    pub fn admits(self, contender: Contender) -> bool {
        match (self, contender) {
            (Self::Plain, _) => true,
            (_, Contender::Holdfast { is_coded, .. }) => is_coded,
            (Self::Coded { .. }, Contender::Peer(peer)) => peer == Peer::Minio,
            (Self::User, Contender::Peer(peer)) => matches!(peer, Peer::Minio | Peer::Seaweedfs),
            (Self::Network(_), Contender::Peer(_)) => false,
        }
    }

    pub fn has_tls(self) -> bool {
        match self {
            Self::Plain => false,
            Self::Coded { has_tls } => has_tls,
            Self::User | Self::Network(_) => true,
        }
    }

    pub fn layout(self) -> Layout {
        match self {
            Self::Network(layout) => layout,
            Self::Plain | Self::Coded { .. } | Self::User => Layout::STANDARD,
        }
    }
}

/// What a store needs beyond HTTP and its root key.
#[derive(Clone, Copy)]
pub struct Security<'a> {
    /// With a certificate, a store uses TLS and has [`MASTER_KEY`].
    pub certificate: Option<&'a Certificate>,
    pub user: Option<&'a User>,
}

impl Security<'_> {
    /// The network over which clients reach the store.
    pub fn net(self) -> Wire {
        self.certificate.map_or_else(Wire::tcp, |certificate| certificate.net.clone())
    }
}

/// The one ECDSA P-256 certificate that all stores present, as paths of PEM files.
pub struct Certificate {
    pub cert: String,
    pub key: String,
    pub ca: String,
    /// It verifies the certificate and never resumes a session, so every connection costs a full handshake.
    net: Wire,
}

impl Certificate {
    /// Creates a CA in `dir`, and a certificate for loopback and `host`.
    pub fn issue(dir: &Path, host: Option<&str>) -> Measured<Self> {
        let path = |name: &str| dir.join(name).display().to_string();
        let hosts: Vec<&str> = host.into_iter().chain(["127.0.0.1"]).collect();
        let subject = format!("bench={}", hosts.join(","));
        tool::run(&binary::find()?.display().to_string(), &["certs", "init", &path(""), "--name", &subject])?;

        let clock: Arc<dyn Clock> = Arc::new(SystemClock);
        let sources = Sources { files: Arc::new(RealFiles), clock: clock.clone() };
        let roots = holdfast_tls::authorities(&sources, &dir.join("ca.crt"))?;
        let dialer = Arc::new(Dialer::new(&clock, roots, None));
        let net = Wire(Arc::new(TlsNet { inner: Arc::new(TcpNet), dialer }));
        Ok(Self { cert: path("bench.crt"), key: path("bench.key"), ca: path("ca.crt"), net })
    }

    /// Copies the CA's certificate to where MinIO and `mc` look for it in their directory of certificates.
    pub fn trust_in(&self, dir: &Path) -> io::Result<()> {
        std::fs::create_dir_all(dir.join("CAs"))?;
        std::fs::copy(&self.ca, dir.join("CAs/ca.crt")).map(drop)
    }
}

/// A user who may use the bucket only because of an attached policy.
pub struct User {
    pub keys: Keys,
    pub policy: Value,
}

impl Default for User {
    fn default() -> Self {
        let policy = json!({ "Version": "2012-10-17", "Statement": [
            { "Effect": "Allow", "Action": ["s3:ListBucket"], "Resource": ["arn:aws:s3:::bench"] },
            { "Effect": "Allow", "Action": ["s3:GetObject", "s3:PutObject"], "Resource": ["arn:aws:s3:::bench/*"] },
        ]});
        Self { keys: Keys { access: format!("AKIA{:016}", 3), secret: format!("{:040}", 4) }, policy }
    }
}
