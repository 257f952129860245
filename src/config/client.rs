//! Settings of the commands that connect to a running process.

use std::path::{Path, PathBuf};

use super::key::CommandRole;
use super::layer::{self, Layer};
use super::{ConfigError, ConfigReader, RootCredentials, SECRET_MIN, Secret, required};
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
    /// The part of the settings that `holdfast import` needs.
    pub fn new(layer: &Layer, read: ReadFile<'_>) -> Result<Self, ConfigError> {
        let from = ConfigReader { layer, read };
        let key = from.root(CommandRole::Gateway)?.expect("a gateway without a root key is refused");
        Ok(Self { key, region: from.text("region"), ca: configured_ca(&from)? })
    }
}

/// Settings of `holdfast watch`.
#[derive(Debug)]
pub struct WatchConfig {
    /// Base URL of the S3 endpoint.
    pub endpoint: String,
    pub access_key: String,
    pub secret_key: Secret,
    pub session_token: Option<Secret>,
    /// Region used in request signatures.
    pub region: String,
    /// CA bundle (PEM) for verifying HTTPS.
    pub ca: Option<Vec<u8>>,
}

impl WatchConfig {
    const DEFAULT_ENDPOINT: &str = "http://127.0.0.1:9000";

    /// Holdfast's own settings and `endpoint` take precedence over the variables of AWS's tools. With a key in those
    /// settings the variables are ignored altogether, because they may then describe another store.
    pub fn new(
        layer: &Layer,
        endpoint: Option<String>,
        read: ReadFile<'_>,
        variable: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, ConfigError> {
        let from = ConfigReader { layer, read };
        let has_own_key = ["root-access-key", "root-secret-key"].iter().any(|key| !layer::is_default(layer, key));
        let aws = |name: &str| variable(name).filter(|_| !has_own_key);
        let needs = |name: &str, needed: &str| ConfigError::Needs { name: name.to_owned(), needed: needed.to_owned() };

        let (access_key, secret_key) = match (aws("AWS_ACCESS_KEY_ID"), aws("AWS_SECRET_ACCESS_KEY")) {
            (Some(access), Some(secret)) => (access, Secret::new(secret)),
            (Some(_), None) => return Err(needs("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")),
            (None, Some(_)) => return Err(needs("AWS_SECRET_ACCESS_KEY", "AWS_ACCESS_KEY_ID")),
            (None, None) if has_own_key => {
                let key = from.root(CommandRole::Gateway)?.expect("a gateway without a root key is refused");
                (key.access, key.secret)
            }
            (None, None) => {
                return Err(required("root-access-key", "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are not set"));
            }
        };

        let endpoint = endpoint.or_else(|| aws("AWS_ENDPOINT_URL_S3")).or_else(|| aws("AWS_ENDPOINT_URL"));
        let aws_region = aws("AWS_REGION").or_else(|| aws("AWS_DEFAULT_REGION"));
        let region = aws_region.filter(|_| layer::is_default(layer, "region"));
        let ca = match (configured_ca(&from)?, aws("AWS_CA_BUNDLE")) {
            (None, Some(path)) => Some(read_ca("AWS_CA_BUNDLE", Path::new(&path), read)?),
            (configured, _) => configured,
        };

        Ok(Self {
            endpoint: endpoint.unwrap_or_else(|| Self::DEFAULT_ENDPOINT.to_owned()),
            access_key,
            secret_key,
            session_token: aws("AWS_SESSION_TOKEN").map(Secret::new),
            region: region.unwrap_or_else(|| from.text("region")),
            ca,
        })
    }
}

fn configured_ca(from: &ConfigReader<'_>) -> Result<Option<Vec<u8>>, ConfigError> {
    from.path("ca").map(|path| read_ca("ca", &path, from.read)).transpose()
}

/// `name` is the setting or variable that names the file.
fn read_ca(name: &str, path: &Path, read: ReadFile<'_>) -> Result<Vec<u8>, ConfigError> {
    let bundle = pem::certificates(path, read).map_err(|error| ConfigError::File { name: name.to_owned(), error })?;
    Ok(bundle.into_bytes())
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

    const AWS: [(&str, &str); 5] = [
        ("AWS_ACCESS_KEY_ID", "ann"),
        ("AWS_SECRET_ACCESS_KEY", "anns-secret"),
        ("AWS_SESSION_TOKEN", "token"),
        ("AWS_DEFAULT_REGION", "west"),
        ("AWS_ENDPOINT_URL", "https://s3.example"),
    ];

    fn watch(endpoint: Option<&str>, variables: &[(&str, &str)]) -> Result<WatchConfig, ConfigError> {
        let owned = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let settings = layer::merge([layer::defaults(), layer::environment(owned)?]);
        let variable = |name: &str| variables.iter().find(|pair| pair.0 == name).map(|pair| pair.1.to_owned());
        WatchConfig::new(&settings, endpoint.map(str::to_owned), &|_| Ok(None), &variable)
    }

    #[test]
    fn watch_reads_the_variables_of_aws_unless_it_has_its_own_settings() {
        let config = watch(None, &AWS).unwrap();
        assert_eq!([config.access_key.as_str(), config.secret_key.reveal()], ["ann", "anns-secret"]);
        assert_eq!([config.endpoint, config.region], ["https://s3.example", "west"]);
        assert_eq!(config.session_token, Some(Secret::new("token")));

        let config = watch(Some("http://flag"), &[&AWS[..], &[("HOLDFAST_REGION", "east")]].concat()).unwrap();
        assert_eq!([config.access_key, config.endpoint, config.region], ["ann", "http://flag", "east"]);

        let own_key = [("HOLDFAST_ROOT_ACCESS_KEY", "bob"), ("HOLDFAST_ROOT_SECRET_KEY", "bobs-secret")];
        let config = watch(None, &[&AWS[..], &own_key[..]].concat()).unwrap();
        assert_eq!([config.access_key, config.endpoint, config.region], ["bob", "http://127.0.0.1:9000", "us-east-1"]);
        assert_eq!(config.session_token, None);
    }

    #[test]
    fn watch_names_the_missing_variable() {
        let refusal = |variables: &[(&str, &str)]| watch(None, variables).unwrap_err().to_string();
        assert!(refusal(&[]).contains("AWS_ACCESS_KEY_ID"));
        assert_eq!(refusal(&AWS[..1]), "AWS_ACCESS_KEY_ID requires AWS_SECRET_ACCESS_KEY");
        assert!(refusal(&[&AWS[..], &[("AWS_CA_BUNDLE", "/missing")]].concat()).starts_with("AWS_CA_BUNDLE"));
    }
}
