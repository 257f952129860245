//! TLS for all ports: server certificates, mutual TLS between nodes, and reloading of rotated files. The other crates
//! see plain [`Connection`](holdfast_wire::seam::Connection)s.
//!
//! ```text
//! tls-cert, tls-key              S3, website, console, admin and ops listeners; `tls-plain` names those that stay plain
//! peer-cert, peer-key, peer-ca   between nodes and from gateways to nodes: mutual TLS with certificates of the CA.
//!                                Authentication with the cluster secret runs inside it.
//! peer-tls                       the same with certificates that are derived from the cluster secret, unless there
//!                                are files; `prefer` also allows plaintext
//! ```
//! TLS 1.2 and 1.3 only. Certificates are validated against the clock seam; randomness comes from the crypto library.

mod accept;
mod algorithms;
mod bundles;
mod der;
mod derived;
mod dial;
mod explain;
mod external;
mod fingerprint;
mod material;
mod peers;
mod read_ahead;
mod reload;
mod trust;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use holdfast_replica::file::Files;
use holdfast_wire::seam::Clock;
use rustls::pki_types::UnixTime;
use rustls::time_provider::TimeProvider;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ConfigBuilder, SupportedProtocolVersion, WantsVerifier};

pub use accept::{Acceptor, TlsListener};
pub use algorithms::provider;
pub use der::date;
pub use derived::DerivedAuthorities;
pub use dial::{Dialer, TlsNet, server_name, unverified};
pub use explain::certificate;
pub use external::ExternalNets;
pub use material::{CertificateMaterial, TlsError, certificates, facts};
pub use reload::{CertificateExpiry, Tls};
pub use trust::{authorities, system_authorities};

const VERSIONS: &[&SupportedProtocolVersion] = &[&TLS13, &TLS12];

/// The most bytes that a connection to a peer or another server encrypts for one system call.
const WRITE_MAX: usize = 128 << 10;
/// The same for a client's connection. Thousands of slow clients may each leave this much unsent.
const CLIENT_WRITE_MAX: usize = 64 << 10;

/// A certificate chain and its private key, both PEM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertKeyPair {
    /// The chain, the listener's own certificate first.
    pub cert: PathBuf,
    pub key: PathBuf,
}

/// Mutual TLS between nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerTls {
    pub certificates: PeerCertificates,
    /// Whether peers without TLS are accepted and dialled too, so that TLS can be enabled by rolling restarts.
    pub allows_plaintext: bool,
}

impl PeerTls {
    /// The certificate files; `None` if the certificates are derived.
    pub fn files(&self) -> Option<&PeerFiles> {
        match &self.certificates {
            PeerCertificates::Files(files) => Some(files),
            PeerCertificates::Derived(_) => None,
        }
    }
}

/// The source of the certificates for mutual TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerCertificates {
    Files(PeerFiles),
    Derived(DerivedAuthorities),
}

/// The files for mutual TLS between nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerFiles {
    /// This process's certificate.
    pub pair: CertKeyPair,
    /// CA bundle for verifying peers.
    pub ca: PathBuf,
}

/// Listeners that clients and people use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Port {
    S3,
    Admin,
    Ops,
    Console,
    Website,
}

impl Port {
    /// Every port, as `tls-plain` names it.
    pub const ALL: [(&'static str, Port); 5] = [
        ("s3", Port::S3),
        ("admin", Port::Admin),
        ("ops", Port::Ops),
        ("console", Port::Console),
        ("website", Port::Website),
    ];
}

/// The TLS settings of a process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsConfig {
    /// The certificate of the S3, console, admin and ops listeners.
    pub server: Option<CertKeyPair>,
    /// Listeners that stay plain although there is a certificate.
    pub plain: Vec<Port>,
    pub peers: Option<PeerTls>,
}

impl TlsConfig {
    /// Whether this listener speaks TLS.
    pub fn covers(&self, port: Port) -> bool {
        self.server.is_some() && !self.plain.contains(&port)
    }
}

/// Adapts the clock seam to the TLS library.
struct SeamTime(Arc<dyn Clock>);

impl fmt::Debug for SeamTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SeamTime")
    }
}

impl TimeProvider for SeamTime {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(Duration::from_millis(self.0.unix_millis())))
    }
}

fn client_builder(clock: &Arc<dyn Clock>) -> ConfigBuilder<ClientConfig, WantsVerifier> {
    ClientConfig::builder_with_details(provider(), Arc::new(SeamTime(clock.clone())))
        .with_protocol_versions(VERSIONS)
        .expect("the provider has suites for both versions")
}

/// The file system and clock used to load and validate certificates.
#[derive(Clone)]
pub struct Sources {
    pub files: Arc<dyn Files>,
    pub clock: Arc<dyn Clock>,
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "it rotates real files")]
mod tests;
