//! Settings of the commands that connect to a running process.

use std::path::PathBuf;

use super::key::CommandRole;
use super::layer::Layer;
use super::{ConfigError, ConfigReader, RootCredentials, SECRET_MIN, Secret};
use crate::text::{ReadFile, pem};

/// The address at which a local client reaches a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProbeAddress {
    /// `host:port`, never a wildcard.
    pub address: String,
    /// Whether the listener uses TLS.
    pub secure: bool,
}

impl ProbeAddress {
    /// The address of a listener that is configured as `listen`.
    pub fn of(listen: &str, secure: bool) -> Self {
        let address = match listen.rsplit_once(':') {
            Some(("0.0.0.0" | "[::]", port)) => format!("127.0.0.1:{port}"),
            _ => listen.to_owned(),
        };
        Self { address, secure }
    }
}

/// The address of the ops listener in this configuration.
pub fn ops(layer: &Layer) -> Result<ProbeAddress, ConfigError> {
    let from = ConfigReader { layer, read: &|_| Ok(None) };
    let secure = from.path("tls-cert").is_some() && !from.list("tls-plain").iter().any(|name| name == "ops");
    Ok(ProbeAddress::of(&from.address("ops-listen")?.unwrap_or_default(), secure))
}

/// Settings of `holdfast import` for the destination cluster.
pub struct ImportConfig {
    /// Credentials used for writing.
    pub key: RootCredentials,
    /// Region used in request signatures.
    pub region: String,
    /// CA bundle (PEM) for verifying HTTPS.
    pub ca: Option<Vec<u8>>,
}

impl ImportConfig {
    /// The part of the settings that `holdfast import` and `holdfast watch` need.
    pub fn new(layer: &Layer, read: ReadFile<'_>) -> Result<Self, ConfigError> {
        let from = ConfigReader { layer, read };
        let key = from.root(CommandRole::Gateway)?.expect("a gateway without a root key is refused");
        let ca = from.path("ca").map(|path| {
            pem::certificates(&path, read)
                .map(String::into_bytes)
                .map_err(|error| ConfigError::File { name: "ca".to_owned(), error })
        });
        Ok(Self { key, region: from.text("region"), ca: ca.transpose()? })
    }
}

/// Settings of `holdfast cluster`.
#[derive(Clone, Debug)]
pub struct ClientConfig {
    /// Base URL of the admin API.
    pub admin: String,
    pub token: Option<Secret>,
    /// The node name, if this configuration is also a node's.
    pub name: Option<String>,
    /// CA bundle for verifying HTTPS.
    pub ca: Option<PathBuf>,
}

impl ClientConfig {
    /// The part of the settings that `holdfast cluster` needs.
    pub fn new(layer: &Layer, read: ReadFile<'_>) -> Result<ClientConfig, ConfigError> {
        let from = ConfigReader { layer, read };
        let token = from.secret("admin-token", SECRET_MIN, 1024)?;
        let name = from.set("name").map(|(_, name)| name.to_owned());
        Ok(ClientConfig { name, admin: from.text("admin"), token, ca: from.path("ca") })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_is_reached_on_loopback() {
        assert_eq!(ProbeAddress::of("0.0.0.0:9002", false).address, "127.0.0.1:9002");
        assert_eq!(ProbeAddress::of("[::]:9002", true).address, "127.0.0.1:9002");
        assert_eq!(ProbeAddress::of("10.0.0.7:9002", true).address, "10.0.0.7:9002");
    }
}
