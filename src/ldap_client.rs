//! The client of the LDAP directory that the settings name.

use std::sync::Arc;

use holdfast_gateway::ldap::{LdapClient, LdapDirectory};
use holdfast_gateway_store::remote::TlsClient;
use holdfast_wire::seam::{Net, OutsideNet};
use rustls::RootCertStore;

use crate::config::Config;
use crate::tls::{self, TlsError};

/// Returns `None` without `ldap-url`. It loads the CA bundles, and does not connect yet.
pub fn open(config: &Config, sources: &tls::Sources) -> Result<Option<Arc<dyn LdapDirectory>>, TlsError> {
    let Some(ldap) = &config.ldap else { return Ok(None) };
    let mut own = RootCertStore::empty();
    for path in &config.ldap_ca {
        own.roots.extend(tls::authorities(sources, path)?.roots.iter().cloned());
    }
    let roots = if config.ldap_ca.is_empty() { tls::system_authorities(sources) } else { Some(Arc::new(own)) };
    // LDAP does not pass through HTTP proxies.
    let net: Arc<dyn Net> = Arc::new(OutsideNet);
    let secure = roots.map(|roots| -> Arc<dyn TlsClient> {
        Arc::new(tls::TlsNet { inner: net.clone(), dialer: Arc::new(tls::Dialer::new(&sources.clock, roots, None)) })
    });
    Ok(Some(Arc::new(LdapClient::new(ldap, net, secure))))
}
