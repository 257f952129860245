//! The client of the LDAP directory that the settings name.

use std::path::PathBuf;
use std::sync::Arc;

use holdfast_gateway::ldap::{LdapClient, LdapDirectory, PasswordReader};
use holdfast_gateway_protocol::secret::SigningSecret;
use holdfast_gateway_store::remote::TlsClient;
use holdfast_replica::file::{self, Files};
use holdfast_wire::seam::{Net, OutsideNet};

use crate::config::Config;
use crate::config::key::ConfigKey;
use crate::text::{self, secret};
use crate::tls::{self, Dialer, TlsError};

/// Returns `None` without `ldap-url`. It loads the CA bundles, and does not connect yet.
pub fn open(config: &Config, sources: &tls::Sources) -> Result<Option<Arc<dyn LdapDirectory>>, TlsError> {
    let Some(ldap) = &config.ldap else { return Ok(None) };

    // LDAP does not pass through HTTP proxies.
    let net: Arc<dyn Net> = Arc::new(OutsideNet);
    let secure = Dialer::from_bundles_or_system(sources, &config.ldap_ca)?
        .map(|dialer| -> Arc<dyn TlsClient> { Arc::new(tls::TlsNet { inner: net.clone(), dialer: Arc::new(dialer) }) });

    let mut client = LdapClient::new(ldap, net, secure);
    if let Some(path) = ldap.account.as_ref().and_then(|account| account.password_file.clone()) {
        client = client.with_password_reader(password_reader(sources.files.clone(), path));
    }
    Ok(Some(Arc::new(client)))
}

/// An empty file is unusable, because a server may take a bind without a password for an anonymous one.
fn password_reader(files: Arc<dyn Files>, path: PathBuf) -> PasswordReader {
    let names = ConfigKey::of("ldap-bind-password").map(ConfigKey::names_in_file).unwrap_or_default();

    Arc::new(move || match text::read(&path, &|path| file::read(&*files, path)) {
        Ok(text) => Some(secret::meant(&text, &names)).filter(|password| !password.is_empty()).map(SigningSecret::new),
        Err(error) => {
            tracing::warn!(%error, "failed to read ldap-bind-password-file again; keeping the old password");
            None
        }
    })
}
