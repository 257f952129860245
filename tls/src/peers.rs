//! Mutual TLS on the peer port, in both directions.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use futures::FutureExt;
use futures::future::BoxFuture;
use holdfast_wire::seam::{Connection, Listener, Net};
use holdfast_wire::transport::LogThrottle;
use rustls::ClientConfig;
use rustls::server::NoServerSessionStorage;
use rustls::sign::SingleCertAndKey;

use super::accept::Acceptor;
use super::algorithms::ServerConfigs;
use super::derived::PEER_NAME;
use super::dial::{Dialer, client_config, server_name};
use super::explain::{NO_TLS, explain, explain_derived, lacks_tls};
use super::trust::{PeerVerifier, authorities};
use super::{CertificateMaterial, PeerCertificates, PeerTls, Sources, TlsError};

/// The certificates in use between this process and its peers.
pub struct PeerTlsState {
    pub settings: PeerTls,
    pub acceptor: Arc<Acceptor>,
    /// The expiry of this process's certificate, in Unix seconds.
    pub not_after: AtomicI64,
    dialer: Dialer,
    complaints: LogThrottle,
}

impl PeerTlsState {
    pub fn load(settings: &PeerTls, sources: &Sources) -> Result<Self, TlsError> {
        let (server, client, not_after) = configs(&settings.certificates, sources)?;
        let acceptor = Acceptor::for_peers(server, explainer(settings), settings.allows_plaintext);
        Ok(Self {
            settings: settings.clone(),
            acceptor: Arc::new(acceptor),
            not_after: AtomicI64::new(not_after),
            dialer: Dialer::with(client),
            complaints: LogThrottle::default(),
        })
    }

    /// Loads the certificates again, and returns the new expiry.
    pub fn reload(&self, sources: &Sources) -> Result<i64, TlsError> {
        let (server, client, not_after) = configs(&self.settings.certificates, sources)?;
        self.acceptor.replace(server);
        self.dialer.replace(client);
        self.not_after.store(not_after, Ordering::Relaxed);
        Ok(not_after)
    }

    /// Connects to a peer, at `ip` if given; the certificate is verified against the name in either case. Plaintext is
    /// used only if it is allowed and the peer does not speak TLS, never because a certificate was rejected.
    async fn connect(&self, net: &dyn Net, address: &str, ip: Option<IpAddr>) -> io::Result<Box<dyn Connection>> {
        let open = || ip.map_or_else(|| net.connect(address), |ip| net.connect_at(address, ip));
        let name = server_name(match self.settings.certificates {
            PeerCertificates::Files(_) => address,
            PeerCertificates::Derived(_) => PEER_NAME,
        })?;
        let error = match self.dialer.handshake(name, open().await?).await {
            Ok(stream) => {
                self.complaints.settle(address);
                return Ok(Box::new(stream));
            }
            Err(error) => error,
        };
        let reason = match lacks_tls(&error) {
            true if self.settings.allows_plaintext => {
                let stream = open().await?;
                if self.complaints.is_news(address, NO_TLS) {
                    tracing::warn!(address, "{NO_TLS}; connecting without encryption");
                }
                return Ok(stream);
            }
            true => Some(format!("{NO_TLS}, or closed the connection during the handshake")),
            false => explainer(&self.settings)(&error),
        };
        let Some(reason) = reason else { return Err(error) };
        if self.complaints.is_news(address, &reason) {
            tracing::warn!(address, reason, "failed to establish a TLS connection");
        }
        Err(io::Error::new(error.kind(), reason))
    }
}

/// A network whose outgoing connections go to peers. Listeners are plain, and are wrapped individually.
pub struct PeerNet {
    pub inner: Arc<dyn Net>,
    pub tls: Arc<PeerTlsState>,
}

impl Net for PeerNet {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        self.tls.connect(&*self.inner, address, None).boxed()
    }

    fn connect_at<'a>(&'a self, address: &'a str, ip: IpAddr) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        self.tls.connect(&*self.inner, address, Some(ip)).boxed()
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        self.inner.listen(address)
    }
}

fn explainer(settings: &PeerTls) -> fn(&io::Error) -> Option<String> {
    match settings.certificates {
        PeerCertificates::Files(_) => explain,
        PeerCertificates::Derived(_) => explain_derived,
    }
}

/// The configurations for accepting and dialling, and the expiry of their certificate.
fn configs(certificates: &PeerCertificates, sources: &Sources) -> Result<(ServerConfigs, ClientConfig, i64), TlsError> {
    let (material, roots) = match certificates {
        PeerCertificates::Files(files) => {
            (CertificateMaterial::load(sources, &files.pair)?, authorities(sources, &files.ca)?)
        }
        PeerCertificates::Derived(authorities) => authorities.issue()?,
    };
    let resolver = Arc::new(SingleCertAndKey::from((*material.key).clone()));
    let verifier = Arc::new(PeerVerifier::new(roots.clone()));
    let server = ServerConfigs::new(&sources.clock, |builder| {
        let mut config = builder.with_client_cert_verifier(verifier.clone()).with_cert_resolver(resolver.clone());
        // No session resumption: a peer that is no longer trusted must not reconnect with an old session.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        config
    });

    let mut client = client_config(&sources.clock, roots, Some(&material));
    // The name in derived certificates would mislead a proxy that routes by it.
    client.enable_sni = matches!(certificates, PeerCertificates::Files(_));
    Ok((server, client, material.not_after))
}
