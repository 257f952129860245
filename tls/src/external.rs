//! Connections to systems outside the cluster, and the CAs trusted for them.

use std::sync::Arc;

use holdfast_gateway_store::outbound::proxy::ProxySettings;
use holdfast_gateway_store::remote::{RemoteNets, TlsClient};
use holdfast_wire::seam::Net;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use super::{Dialer, Sources, TlsNet, system_authorities};

/// Connects to remotes, with or without TLS.
pub struct ExternalNets {
    pub net: Arc<dyn Net>,
    /// Used to load the system's trust store.
    pub sources: Sources,
    pub proxy: ProxySettings,
}

impl RemoteNets for ExternalNets {
    fn plain(&self) -> Arc<dyn Net> {
        self.net.clone()
    }

    fn secure(&self, ca: Option<&str>) -> Result<Arc<dyn Net>, String> {
        Ok(Arc::new(self.tls_net(ca)?))
    }

    fn tls(&self, ca: Option<&str>) -> Result<Arc<dyn TlsClient>, String> {
        Ok(Arc::new(self.tls_net(ca)?))
    }
}

impl ExternalNets {
    fn tls_net(&self, ca: Option<&str>) -> Result<TlsNet, String> {
        let roots = match ca {
            None => {
                system_authorities(&self.sources).ok_or("no system CA bundle was found; specify a CA certificate")?
            }
            Some(text) => {
                let mut roots = RootCertStore::empty();
                for certificate in CertificateDer::pem_slice_iter(text.as_bytes()) {
                    let certificate = certificate.map_err(|_| "the CA certificate is not in PEM format")?;
                    roots.add(certificate).map_err(|_| "the CA certificate is malformed")?;
                }
                if roots.is_empty() {
                    return Err("the CA certificate is not in PEM format".to_owned());
                }
                Arc::new(roots)
            }
        };
        let dialer = Arc::new(Dialer::new(&self.sources.clock, roots, None));
        Ok(TlsNet { inner: self.proxy.tunnel(self.net.clone()), dialer })
    }
}
