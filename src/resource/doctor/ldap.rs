//! Connects to the LDAP directory as a gateway would, signs in with the service account, and reads the bases.

use holdfast_gateway::ldap::probe;

use super::{Check, CheckStatus, check};
use crate::config::Config;
use crate::ldap_client;
use crate::tls::Sources;

/// An unavailable directory is only a warning, because a gateway starts without it.
pub(super) async fn examine(config: &Config, sources: &Sources) -> Option<Check> {
    let settings = config.ldap.as_ref()?;
    let directory = match ldap_client::open(config, sources) {
        Ok(directory) => directory?,
        Err(error) => return Some(check("ldap", CheckStatus::Fail, error.to_string())),
    };
    Some(match probe(&*directory, settings).await {
        Ok(()) => check("ldap", CheckStatus::Ok, "connected, and read the bases of users and groups"),
        Err(error) => check("ldap", CheckStatus::Warn, error.to_string()),
    })
}
