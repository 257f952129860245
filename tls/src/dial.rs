//! The client side of TLS.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use holdfast_gateway_store::remote::TlsClient;
use holdfast_wire::seam::{Clock, Connection, Listener, Net};
use holdfast_wire::transport::LogThrottle;
use parking_lot::{Mutex, RwLock};
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use tokio_rustls::TlsConnector;

use super::bundles::CaBundles;
use super::explain::explain;
use super::read_ahead::{BatchedTls, ReadAhead};
use super::{CertificateMaterial, Sources, TlsError, WRITE_MAX, client_builder, provider, system_authorities};

/// The trusted CAs and client certificate for outgoing connections. They can be replaced at run time.
pub struct Dialer {
    current: RwLock<Arc<ClientConfig>>,
    /// The files of the CAs, if they are checked before each handshake.
    bundles: Option<Mutex<CaBundles>>,
    complaints: LogThrottle,
}

impl Dialer {
    /// Trusts `roots`, and presents `own` if the server requests a client certificate.
    pub fn new(clock: &Arc<dyn Clock>, roots: Arc<RootCertStore>, own: Option<&CertificateMaterial>) -> Self {
        Self::with(client_config(clock, roots, own))
    }

    /// Trusts the CAs that are in these files when a connection is made.
    pub fn from_bundles(sources: &Sources, paths: &[PathBuf]) -> Result<Self, TlsError> {
        let bundles = CaBundles::new(sources, paths);
        let dialer = Self::new(&sources.clock, bundles.load()?, None);
        Ok(Self { bundles: Some(Mutex::new(bundles)), ..dialer })
    }

    /// Like [`from_bundles`](Self::from_bundles), but without `paths` it trusts the system's CAs. `None` if there are none.
    pub fn from_bundles_or_system(sources: &Sources, paths: &[PathBuf]) -> Result<Option<Self>, TlsError> {
        if paths.is_empty() {
            return Ok(system_authorities(sources).map(|roots| Self::new(&sources.clock, roots, None)));
        }
        Self::from_bundles(sources, paths).map(Some)
    }

    fn reload_bundles(&self) {
        let Some(bundles) = &self.bundles else { return };

        // The lock stays, so that a concurrent handshake does not use the old CAs.
        let mut bundles = bundles.lock();
        if let Some(roots) = bundles.reload() {
            self.replace(client_config(bundles.clock(), roots, None));
        }
    }

    pub(super) fn with(config: ClientConfig) -> Self {
        Self { current: RwLock::new(Arc::new(config)), bundles: None, complaints: LogThrottle::default() }
    }

    /// Starts TLS on `stream` with a server whose certificate must be valid for `name`.
    pub(super) async fn handshake(
        &self,
        name: ServerName<'static>,
        stream: Box<dyn Connection>,
    ) -> io::Result<BatchedTls> {
        self.reload_bundles();
        let connector = TlsConnector::from(self.current.read().clone());
        let socket = ReadAhead::new(stream);
        let stream = connector.connect(name, socket).await?;
        Ok(BatchedTls::new(stream.into(), WRITE_MAX))
    }

    /// Uses `config` for new connections.
    pub fn replace(&self, config: ClientConfig) {
        *self.current.write() = Arc::new(config);
    }
}

/// A configuration that trusts `roots`, and presents `own` if the server requests a client certificate.
pub fn client_config(
    clock: &Arc<dyn Clock>,
    roots: Arc<RootCertStore>,
    own: Option<&CertificateMaterial>,
) -> ClientConfig {
    let builder = client_builder(clock).with_root_certificates(roots);
    let mut config = match own {
        Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from((*own.key).clone()))),
        None => builder.with_no_client_auth(),
    };
    // Connections are long-lived, and a resumed session would not be verified against the current certificates.
    config.resumption = Resumption::disabled();
    config
}

/// Accepts any certificate. Only for health checks against the local machine.
pub fn unverified(clock: &Arc<dyn Clock>) -> Dialer {
    let builder =
        client_builder(clock).dangerous().with_custom_certificate_verifier(Arc::new(AcceptAnyCertificate(provider())));
    Dialer::with(builder.with_no_client_auth())
}

#[derive(Debug)]
struct AcceptAnyCertificate(Arc<CryptoProvider>);

impl ServerCertVerifier for AcceptAnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, cert, dss, &self.0.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, cert, dss, &self.0.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}

/// A network whose outgoing connections use TLS. Listeners are plain, and are wrapped individually.
pub struct TlsNet {
    pub inner: Arc<dyn Net>,
    /// How connections are made.
    pub dialer: Arc<Dialer>,
}

impl Net for TlsNet {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        async move { self.upgrade(address, self.inner.connect(address).await?).await }.boxed()
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        self.inner.listen(address)
    }
}

#[async_trait::async_trait]
impl TlsClient for TlsNet {
    fn transport(&self) -> Arc<dyn Net> {
        self.inner.clone()
    }

    async fn upgrade(&self, address: &str, stream: Box<dyn Connection>) -> io::Result<Box<dyn Connection>> {
        match self.dialer.handshake(server_name(address)?, stream).await {
            Ok(stream) => {
                self.dialer.complaints.settle(address);
                Ok(Box::new(stream))
            }
            Err(error) => {
                let Some(reason) = explain(&error) else { return Err(error) };
                if self.dialer.complaints.is_news(address, &reason) {
                    tracing::warn!(address, reason, "failed to establish a TLS connection");
                }
                Err(io::Error::new(error.kind(), reason))
            }
        }
    }
}

/// The name for which the certificate at `host:port` must be valid.
pub fn server_name(address: &str) -> io::Result<ServerName<'static>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
    ServerName::try_from(host).map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, "not a host name"))
}
