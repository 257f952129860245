//! Typed access to settings, with validation.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use holdfast_gateway::access_log::AccessLog;
use holdfast_gateway::guard::host::Domains;
use holdfast_gateway::http::{REGION_RULE, is_valid_region};
use holdfast_gateway::region::OtherRegions;
use holdfast_gateway_iam::ownership::Ownership;
use holdfast_gateway_iam::policy::value::IpNetwork;
use holdfast_gateway_store::encryption::KeyRing;
use holdfast_replica::index::engine::check_url;
use holdfast_replica::node::Bootstrap;
use holdfast_text::TextPosition;

use super::key::{CommandRole, ConfigKey};
use super::layer::{self, Layer, Value};
use super::peers::ParsePeersError;
use super::{
    CacheTier, ConfigError, ConfiguredPeer, RootCredentials, SECRET_MIN, Secret, cache, peers, required, text,
};
use crate::text::timestamp::parse_duration;
use crate::text::{self as texts, ReadFile, secret, size};

pub(super) struct ConfigReader<'a> {
    pub(super) layer: &'a Layer,
    pub(super) read: ReadFile<'a>,
}

impl ConfigReader<'_> {
    pub(super) fn set(&self, key: &str) -> Option<(String, &str)> {
        let setting = self.layer.get(key)?;
        Some((setting.name(ConfigKey::of(key)?), text(setting)))
    }

    pub(super) fn text(&self, key: &str) -> String {
        self.set(key).map_or(String::new(), |(_, text)| text.to_owned())
    }

    pub(super) fn path(&self, key: &str) -> Option<PathBuf> {
        self.set(key).map(|(_, text)| PathBuf::from(text))
    }

    /// Fails if `key` is set, but none of `any_of` is.
    pub(super) fn needs(&self, key: &str, any_of: &[&str]) -> Result<(), ConfigError> {
        let is_set = |key: &str| !layer::is_default(self.layer, key);
        match self.set(key) {
            Some((name, _)) if is_set(key) && !any_of.iter().any(|other| is_set(other)) => {
                Err(ConfigError::Needs { name, needed: any_of.join(" or ") })
            }
            _ => Ok(()),
        }
    }

    /// The file that contains a secret setting, if it has one.
    pub(super) fn file_of(&self, key: &str) -> Option<PathBuf> {
        match &self.layer.get(key)?.value {
            Value::InFile(path) => Some(path.clone()),
            Value::Text(_) => None,
        }
    }

    pub(super) fn number(&self, key: &str, min: u64, max: u64) -> Result<u64, ConfigError> {
        let (name, text) = self.set(key).unwrap_or_else(|| (key.to_owned(), ""));
        match text.parse() {
            Ok(number) if (min..=max).contains(&number) => Ok(number),
            _ => Err(ConfigError::Number { name, min, max, found: text.to_owned() }),
        }
    }

    /// A duration with its unit. Only zero needs none.
    pub(super) fn duration(&self, key: &str) -> Result<Duration, ConfigError> {
        let (name, found) = self.set(key).unwrap_or_else(|| (key.to_owned(), ""));
        let expected = "a duration like 90s, 30m or 2h, or 0";
        let ms = if found == "0" { Some(0) } else { parse_duration(found) };
        ms.map(Duration::from_millis).ok_or_else(|| ConfigError::Choice { name, expected, found: found.to_owned() })
    }

    /// A size in bytes, which must not be zero.
    pub(super) fn size(&self, key: &str) -> Result<Option<u64>, ConfigError> {
        let Some((name, found)) = self.set(key) else { return Ok(None) };
        match size::quantity(found) {
            Some(bytes @ 1..) => Ok(Some(bytes)),
            _ => Err(ConfigError::Choice { name, expected: "a size above 0, like 10GiB", found: found.to_owned() }),
        }
    }

    pub(super) fn switch(&self, key: &str) -> Result<bool, ConfigError> {
        match self.set(key) {
            None | Some((_, "false")) => Ok(false),
            Some((_, "true")) => Ok(true),
            Some((name, found)) => {
                Err(ConfigError::Choice { name, expected: "true or false", found: found.to_owned() })
            }
        }
    }

    pub(super) fn address(&self, key: &str) -> Result<Option<String>, ConfigError> {
        let Some((name, text)) = self.set(key) else { return Ok(None) };
        if peers::is_address(text) {
            Ok(Some(text.to_owned()))
        } else {
            Err(ConfigError::Address { name, found: text.to_owned() })
        }
    }

    pub(super) fn list(&self, key: &str) -> Vec<String> {
        self.text(key).split(',').map(str::trim).filter(|text| !text.is_empty()).map(str::to_owned).collect()
    }

    pub(super) fn region(&self, role: CommandRole) -> Result<String, ConfigError> {
        let (name, found) = self.set("region").unwrap_or_else(|| ("region".to_owned(), ""));
        match !role.has_gateway() || is_valid_region(found) {
            true => Ok(found.to_owned()),
            false => Err(ConfigError::Choice { name, expected: REGION_RULE, found: found.to_owned() }),
        }
    }

    pub(super) fn other_regions(&self, role: CommandRole) -> Result<OtherRegions, ConfigError> {
        let regions = self.list("other-regions");
        let invalid = regions.iter().find(|region| *region != OtherRegions::WILDCARD && !is_valid_region(region));
        if let (Some((name, _)), Some(found)) = (self.set("other-regions").filter(|_| role.has_gateway()), invalid) {
            let expected = "region names of lowercase letters, digits and hyphens, or *";
            return Err(ConfigError::Choice { name, expected, found: found.clone() });
        }
        Ok(OtherRegions(regions))
    }

    pub(super) fn s3_domains(&self, role: CommandRole) -> Result<Vec<String>, ConfigError> {
        let domains = self.list("s3-domains");
        if let Some((name, _)) = self.set("s3-domains").filter(|_| role.has_gateway()) {
            Domains::new(&domains).map_err(|error| ConfigError::Domains { name, error })?;
        }
        Ok(domains)
    }

    pub(super) fn networks(&self, key: &str) -> Result<Vec<IpNetwork>, ConfigError> {
        let name = self.set(key).map_or(String::new(), |(name, _)| name);
        let parsed =
            |found: String| IpNetwork::parse(&found).ok_or_else(|| ConfigError::Network { name: name.clone(), found });
        self.list(key).into_iter().map(parsed).collect()
    }

    pub(super) fn secret(&self, key: &str, min: usize, max: usize) -> Result<Option<Secret>, ConfigError> {
        let Some((name, text)) = self.secret_text(key)? else { return Ok(None) };
        secret_of(name, text, min, max).map(Some)
    }

    /// Reads a secret that nodes share. An existing node keeps using the literal file content, including quotes or a
    /// `NAME=` prefix, because its stored data is encrypted with it. A new node rejects such ambiguous content.
    pub(super) fn shared_secret(&self, key: &str, role: CommandRole) -> Result<Option<Secret>, ConfigError> {
        let meant = self.secret(key, SECRET_MIN, 1024);
        let Some(Value::InFile(path)) = self.layer.get(key).map(|setting| &setting.value) else { return meant };
        let Ok(text) = texts::read(path, self.read) else { return meant };
        let (name, literal) = (self.set(key).unwrap_or_default().0, text.trim_end_matches(['\r', '\n']));
        match secret_of(name.clone(), literal.to_owned(), SECRET_MIN, 1024) {
            Ok(secret) if !matches!(&meant, Ok(Some(meant)) if *meant == secret) => {
                let identity = PathBuf::from(self.text("data")).join("identity");
                let fresh = matches!(role, CommandRole::Server | CommandRole::Replica)
                    && matches!((self.read)(&identity), Ok(None));
                if fresh { Err(ConfigError::Surrounded { name }) } else { Ok(Some(secret)) }
            }
            _ => meant,
        }
    }

    pub(super) fn index(&self) -> Result<Option<Secret>, ConfigError> {
        let Some((name, text)) = self.secret_text("index")? else { return Ok(None) };
        if text == "embedded" {
            return Ok(None);
        }
        check_url(&text).map_err(|error| ConfigError::Index { name, error })?;
        Ok(Some(Secret::new(text)))
    }

    pub(super) fn cache(&self, index: Option<&Secret>) -> Result<Vec<CacheTier>, ConfigError> {
        let Some((name, text)) = self.secret_text("cache")? else { return Ok(Vec::new()) };
        cache::parse(&text, index).map_err(|error| ConfigError::Cache { name, error })
    }

    pub(super) fn encryption_keys(&self) -> Result<Option<Arc<KeyRing>>, ConfigError> {
        let Some((name, text)) = self.secret_text("encryption-keys")? else { return Ok(None) };
        let ring = KeyRing::parse(&text).map_err(|error| ConfigError::EncryptionKeys { name, error })?;
        Ok(Some(Arc::new(ring)))
    }

    pub(super) fn default_ownership(&self) -> Result<Ownership, ConfigError> {
        let expected = "BucketOwnerEnforced, BucketOwnerPreferred or ObjectWriter";
        let Some((name, found)) = self.set("default-object-ownership") else { return Ok(Ownership::Enforced) };
        found.parse().map_err(|_| ConfigError::Choice { name, expected, found: found.to_owned() })
    }

    pub(super) fn customer_keys_over_http(&self) -> Result<bool, ConfigError> {
        match self.set("customer-keys-over") {
            None | Some((_, "https")) => Ok(false),
            Some((_, "any")) => Ok(true),
            Some((name, found)) => Err(ConfigError::Choice { name, expected: "https or any", found: found.to_owned() }),
        }
    }

    /// The name of a secret setting as the user wrote it, and its unvalidated value.
    pub(super) fn secret_text(&self, key: &str) -> Result<Option<(String, String)>, ConfigError> {
        let (Some(setting), Some(key)) = (self.layer.get(key), ConfigKey::of(key)) else { return Ok(None) };
        let name = setting.name(key);
        let text = match &setting.value {
            Value::Text(text) => text.clone(),
            Value::InFile(path) => {
                let text = texts::read(path, self.read);
                let text = text.map_err(|error| ConfigError::File { name: name.clone(), error })?;
                secret::meant(&text, &key.names_in_file()).to_owned()
            }
        };
        Ok(Some((name, text)))
    }

    pub(super) fn bootstrap(&self) -> Result<Bootstrap, ConfigError> {
        match self.set("bootstrap") {
            None | Some((_, "auto")) => Ok(Bootstrap::Auto),
            Some((_, "never")) => Ok(Bootstrap::Never),
            Some((name, found)) => {
                Err(ConfigError::Choice { name, expected: "auto or never", found: found.to_owned() })
            }
        }
    }

    pub(super) fn access_log(&self) -> Result<AccessLog, ConfigError> {
        let Some((name, found)) = self.set("access-log") else { return Ok(AccessLog::default()) };
        let choice = |_| ConfigError::Choice { name, expected: "off, failures or all", found: found.to_owned() };
        found.parse().map_err(choice)
    }

    pub(super) fn root(&self, role: CommandRole) -> Result<Option<RootCredentials>, ConfigError> {
        if !role.has_gateway() {
            return Ok(None);
        }
        let access = self.secret("root-access-key", 3, 128)?;
        let secret = self.secret("root-secret-key", 8, 128)?;
        match (access, secret) {
            (Some(access), Some(secret)) => Ok(Some(RootCredentials { access: access.reveal().to_owned(), secret })),
            (None, None) if role == CommandRole::Dev => Ok(None),
            (None, _) => Err(required("root-access-key", "there are no default credentials")),
            (_, None) => Err(required("root-secret-key", "there are no default credentials")),
        }
    }

    /// The default name of a machine with `disks`: its host name, without the domain unless `peers` has it so.
    fn host_name(&self, peers: &[ConfiguredPeer]) -> Option<String> {
        self.set("disks")?;
        let full = String::from_utf8((self.read)("/proc/sys/kernel/hostname".as_ref()).ok()??).ok()?;
        let is_listed = |name: &str| peers.iter().any(|peer| peer.name == name);
        let name = if is_listed(full.trim()) { full.trim() } else { full.trim().split('.').next()? };
        (is_listed(name) || self.set("peer-address").is_some() && peers::is_name(name)).then(|| name.to_owned())
    }

    /// The node's name, its peers, its peer listen address and its advertised address.
    pub(super) fn place(
        &self,
        role: CommandRole,
    ) -> Result<(String, Vec<ConfiguredPeer>, String, String), ConfigError> {
        let list = self.set("peers");
        let peers = match &list {
            Some((name, text)) => {
                peers::parse(text).map_err(|error| ConfigError::Peers { name: name.clone(), error })?
            }
            None => Vec::new(),
        };
        match role {
            CommandRole::Dev | CommandRole::Client => {
                return Ok((String::new(), Vec::new(), String::new(), String::new()));
            }
            CommandRole::Gateway if peers.is_empty() => {
                return Err(required("peers", "a gateway stores no data and needs the addresses of the storage nodes"));
            }
            CommandRole::Claims if peers.is_empty() => {
                return Err(required("peers", "the provisioner needs the addresses of the storage nodes"));
            }
            CommandRole::Gateway | CommandRole::Claims => {
                return Ok((String::new(), peers, String::new(), String::new()));
            }
            CommandRole::Server | CommandRole::Replica => {}
        }
        let name = match self.set("name") {
            Some((_, text)) if peers::is_name(text) => text.to_owned(),
            Some((name, text)) => {
                let error = ParsePeersError::Name(text.to_owned());
                return Err(ConfigError::Peers { name, error });
            }
            None if peers.is_empty() => "n1".to_owned(),
            None => self
                .host_name(&peers)
                .ok_or_else(|| required("name", "it identifies this node in the list of peers"))?,
        };
        let own = peers.iter().find(|peer| peer.name == name).map(|peer| peer.address.clone());
        let listen = self.address("peer-listen")?;
        let address = match (self.address("peer-address")?, own, &listen) {
            (Some(address), _, _) | (None, Some(address), _) => address,
            (None, None, Some(listen)) if peers.is_empty() && peers::is_loopback(listen) => listen.clone(),
            (None, None, _) if peers.is_empty() => "127.0.0.1:9003".to_owned(),
            (None, None, _) => return Err(required("peer-address", "this node's name is not in the list of peers")),
        };
        let listen = listen.unwrap_or_else(|| {
            let port = peers::port(&address).unwrap_or_default();
            if peers::is_loopback(&address) { address.clone() } else { format!("[::]:{port}") }
        });
        let peers = if peers.is_empty() {
            vec![ConfiguredPeer { name: name.clone(), address: address.clone() }]
        } else {
            peers
        };
        Ok((name, peers, listen, address))
    }
}

/// Validates the length and characters of a secret.
fn secret_of(name: String, text: String, min: usize, max: usize) -> Result<Secret, ConfigError> {
    let odd = text.char_indices().find(|(_, c)| !c.is_ascii_graphic());
    if odd.is_none() && (min..=max).contains(&text.len()) {
        return Ok(Secret::new(text));
    }
    let odd = odd
        .map(|(at, c)| format!("; found U+{:04X} at {}", u32::from(c), TextPosition::of(&text, at)))
        .unwrap_or_default();
    Err(ConfigError::SecretForm { name, min, max, odd })
}
