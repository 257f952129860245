//! The configuration is read in layers and validated once at startup. Every error is one line that names the key as the
//! user wrote it.

mod cache;
pub mod cgroup;
mod claims;
mod client;
pub mod console;
mod disks;
mod error;
mod example;
pub mod key;
mod kms;
pub mod layer;
mod ldap;
mod ldap_table;
mod log;
mod memory;
mod minio;
mod node;
pub mod oidc;
pub mod peers;
mod reader;
pub mod reference;
mod restore;
mod secret;
mod table;
mod tls;
mod website;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

pub use cache::{CacheConfigError, CacheTier};
pub use claims::ClaimsConfig;
pub use client::{ClientConfig, ImportConfig, ProbeAddress, WatchConfig, ops};
pub use console::{ConsoleConfig, WebAddress};
pub use disks::{Disk, DiskCheck, DiskListError, DisksConfig, check_apart};
pub use error::ConfigError;
pub use example::example;
use holdfast_gateway::access_log::AccessLog;
use holdfast_gateway::ldap::LdapConfig;
use holdfast_gateway::region::OtherRegions;
use holdfast_gateway::sampling::Sampling;
use holdfast_gateway::sts::oidc::OidcConfig;
use holdfast_gateway_iam::ownership::Ownership;
use holdfast_gateway_iam::policy::value::IpNetwork;
use holdfast_gateway_protocol::limits::Limits;
use holdfast_gateway_store::encryption::KeyRing;
use holdfast_gateway_store::encryption::kms::KmsConfig;
use holdfast_replica::node::Bootstrap;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::id::BucketName;
use key::{CommandRole, ConfigKey};
use layer::{Layer, Setting, Value};
pub use log::LogConfig;
pub use memory::MemoryBudget;
pub use minio::{DefaultBucket, MinioConfig, Webhook};
pub use node::node_config;
pub use peers::ConfiguredPeer;
use reader::ConfigReader;
pub use restore::RestoreSettings;
pub use secret::{RootCredentials, Secret};
pub use website::WebsiteConfig;

use crate::release::Release;
use crate::text::{self, Markup, ReadFile};
use crate::tls::TlsConfig;

const SECRET_MIN: usize = 16;
/// The default of `changes-max` with a Redis index, which keeps the changes in memory.
const CHANGES_MAX_IN_REDIS: u64 = 256 << 20;

/// Raft timeouts, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftTimes {
    pub heartbeat_ms: u64,
    /// Shortest election timeout.
    pub election_min_ms: u64,
    /// Longest election timeout.
    pub election_max_ms: u64,
}

/// The validated configuration of a process.
#[derive(Clone, Debug)]
pub struct Config {
    pub release: Release,
    /// Which requests are traced; by the standard `OTEL_…` variables.
    pub sampling: Sampling,
    pub role: CommandRole,
    /// This node's name; empty for a gateway.
    pub name: String,
    pub data: PathBuf,
    /// The directory of blob files, if it is outside `data`.
    pub blobs: Option<PathBuf>,
    /// Set if the process supervises one node for each disk. `name` and `peers` then name machines.
    pub disks: Option<DisksConfig>,
    /// Whether this is the process of one of those nodes. No setting sets it.
    pub is_supervised: bool,
    /// The initial nodes of the cluster.
    pub peers: Vec<ConfiguredPeer>,
    /// Whether this node may create a new cluster.
    pub bootstrap: Bootstrap,
    /// How long to wait for an existing cluster before bootstrapping a new one.
    pub bootstrap_wait: Duration,
    pub restore: RestoreSettings,
    /// Listen address of the peer port.
    pub peer_listen: String,
    /// Address advertised to other nodes.
    pub peer_address: String,
    pub s3_listen: String,
    pub admin_listen: String,
    pub ops_listen: String,
    pub console: ConsoleConfig,
    pub website: WebsiteConfig,
    /// Shards of a new cluster.
    pub shards: u32,
    /// Replication factor: copies of each shard.
    pub replicas: u8,
    /// Failure domain of this node.
    pub zone: String,
    /// The machine of this node; empty if it shares none with other nodes.
    pub machine: String,
    /// Capacity relative to other nodes, in percent.
    pub weight: u32,
    /// Cooldown between two moves of a shard, in seconds.
    pub rebalance_rest: u64,
    /// How long a node may be down before it is replaced; zero if never.
    pub replace_after: Duration,
    /// A shard with more rows splits.
    pub split_rows: u64,
    /// The cluster's secret; empty if every address is loopback and none is set.
    pub cluster_secret: Secret,
    /// A second secret that is accepted during rotation of the cluster secret.
    pub other_cluster_secret: Option<Secret>,
    /// The root user; `None` for `replica`, and for `dev` when it generates the key.
    pub root: Option<RootCredentials>,
    /// Token of the admin API.
    pub admin_token: Option<Secret>,
    /// Master keys that wrap the data keys of encrypted objects.
    pub encryption_keys: Option<Arc<KeyRing>>,
    /// The KMS that holds master keys; `None` in a process without a gateway.
    pub kms: Option<KmsConfig>,
    /// CA bundle for verifying the KMS; `None` uses the system's trust store.
    pub kms_ca: Option<PathBuf>,
    /// Whether SSE-C keys are accepted over plain HTTP.
    pub customer_keys_over_http: bool,
    /// Buckets to create at start.
    pub default_buckets: Vec<BucketName>,
    pub region: String,
    pub other_regions: OtherRegions,
    /// Whether presigned URLs and forms may use Signature Version 2.
    pub signature_v2: bool,
    /// Domains of virtual-host addressing.
    pub s3_domains: Vec<String>,
    pub oidc: Vec<OidcConfig>,
    /// CA bundle for verifying identity providers; `None` uses the system's trust store.
    pub oidc_ca: Option<PathBuf>,
    /// The LDAP directory; `None` in a process without a gateway.
    pub ldap: Option<LdapConfig>,
    /// CA bundles for verifying its servers; with none, the system's trust store is used.
    pub ldap_ca: Vec<PathBuf>,
    /// Provisioning file to apply at startup.
    pub provision: Option<PathBuf>,
    /// Audit log file; `None` writes the records to the process log.
    pub audit_log: Option<PathBuf>,
    /// Proxies whose forwarding headers are trusted.
    pub trusted_proxies: Vec<IpNetwork>,
    /// Largest body inside a log entry, bytes.
    pub inline_max: u64,
    /// Length of a day in lifecycle rules, in milliseconds.
    pub lifecycle_day_ms: u64,
    /// Object ownership of a new bucket, if the request does not specify it.
    pub default_ownership: Ownership,
    /// URL of the Redis that holds the index; `None` for the embedded engine.
    pub index: Option<Secret>,
    /// Cache tiers for large bodies, in lookup order.
    pub cache: Vec<CacheTier>,
    pub memory: MemoryBudget,
    pub raft: RaftTimes,
    pub tls: TlsConfig,
    /// How long to keep serving S3 after SIGTERM.
    pub linger: Duration,
    /// Worker threads; `None` for one per CPU.
    pub threads: Option<usize>,
    /// Concurrency limits and client timeouts of the gateway.
    pub limits: Limits,
    /// Minutes for which deleted or overwritten objects can be restored.
    pub undelete_minutes: u64,
    /// Space for change feeds on each node, in bytes; `None` for a share of the disk.
    pub changes_max: Option<u64>,
    /// Whether the gateway runs migrations and delivers events.
    pub background: bool,
    /// Hours between scrubs.
    pub scrub_hours: u64,
    /// Read rate of a scrub, in bytes per second.
    pub scrub_bytes: u64,
    /// The age at which a blob is erasure coded.
    pub erasure_delay: Duration,
    /// Whether the fault injection API is enabled.
    pub enable_faults: bool,
    /// Whether profiles are served.
    pub profiles: bool,
    /// Which requests are logged.
    pub access_log: AccessLog,
    /// Set only if the program was started under the name `minio`. No setting sets it.
    pub minio: Option<MinioConfig>,
    /// Set only by `holdfast claims`.
    pub claims: Option<ClaimsConfig>,
}

/// All layers as one: flags over environment over the file (that `config` names, or `./holdfast.toml`) over defaults.
pub fn settings(
    flags: impl IntoIterator<Item = (String, String)>,
    environment: impl IntoIterator<Item = (String, String)>,
    read: ReadFile<'_>,
) -> Result<Layer, ConfigError> {
    let flags = layer::flags(flags)?;
    let environment = layer::environment(environment)?;
    let config = ConfigKey::of("config").expect("a key of the table");
    let named = flags.get("config").or(environment.get("config"));
    let path = named.map_or_else(|| PathBuf::from("holdfast.toml"), |setting| PathBuf::from(text(setting)));
    let file = match text::markup(&path, Markup::Toml, read) {
        Ok(text) => layer::file(&path, &text)?,
        Err(error) if named.is_none() && error.is_absence() => Layer::new(),
        Err(error) => {
            return Err(match named {
                Some(setting) => ConfigError::File { name: setting.name(config), error },
                None => ConfigError::Settings(error),
            });
        }
    };
    Ok(layer::merge([layer::defaults(), file, environment, flags]))
}

/// The value of a setting; empty if the value is in a file.
pub fn text(setting: &Setting) -> &str {
    match &setting.value {
        Value::Text(text) => text,
        Value::InFile(_) => "",
    }
}

fn required(flag: &str, why: &'static str) -> ConfigError {
    let key = ConfigKey::of(flag).expect("a key of the table");
    let suffix = if key.secret { "-file" } else { "" };
    ConfigError::Required { field: key.field(), flag: format!("{flag}{suffix}"), variable: key.variable(), why }
}

impl Config {
    /// The shared secret that authenticates nodes and gateways, with the other secret during a rotation.
    pub fn shared_secret(&self) -> ClusterSecret {
        let other = self.other_cluster_secret.as_ref().map(Secret::reveal);
        ClusterSecret::new(self.cluster_secret.reveal()).or(other).speaking(self.release.protocol)
    }

    /// The configuration of a process of this role.
    pub fn new(role: CommandRole, layer: &Layer, read: ReadFile<'_>) -> Result<Config, ConfigError> {
        Self::with_root(role, layer, read, None)
    }

    /// Like [`new`](Self::new), but `root`, if given, replaces the settings of the root key.
    pub fn with_root(
        role: CommandRole,
        layer: &Layer,
        read: ReadFile<'_>,
        root: Option<RootCredentials>,
    ) -> Result<Config, ConfigError> {
        let from = ConfigReader { layer, read };
        let (name, peers, peer_listen, peer_address) = from.place(role)?;
        let listen = |key: &str, in_dev: &str| {
            if role == CommandRole::Dev && layer::is_default(layer, key) {
                return Ok(in_dev.to_owned());
            }
            Ok(from.address(key)?.unwrap_or_default())
        };
        let admin_listen = listen("admin-listen", "127.0.0.1:9001")?;
        let admin_token = from.secret("admin-token", SECRET_MIN, 1024)?;
        if admin_token.is_none() && !peers::is_loopback(&admin_listen) {
            return Err(ConfigError::NoAdminToken { address: admin_listen });
        }
        let profiles = from.switch("profiles")?;
        if profiles && admin_token.is_none() {
            return Err(required(
                "admin-token",
                "profiles is enabled, and the profile endpoints are protected by the admin token",
            ));
        }
        let cluster_secret = from.shared_secret("cluster-secret", role)?;
        let exposed = {
            let mut reachable = peers.iter().map(|peer| &peer.address).chain([&peer_address, &peer_listen]);
            reachable.find(|address| !address.is_empty() && !peers::is_loopback(address)).cloned()
        };
        if let (None, Some(address)) = (&cluster_secret, exposed) {
            return Err(ConfigError::NoClusterSecret { address });
        }
        let mut default_buckets = Vec::new();
        for bucket in from.list("default-buckets") {
            let name = from.set("default-buckets").map_or(String::new(), |(name, _)| name);
            let parsed = bucket.parse().map_err(|error| ConfigError::Bucket { name, found: bucket, error })?;
            default_buckets.push(parsed);
        }
        let raft = RaftTimes {
            heartbeat_ms: from.number("heartbeat-ms", 10, 10_000)?,
            election_min_ms: from.number("election-min-ms", 20, 60_000)?,
            election_max_ms: from.number("election-max-ms", 30, 120_000)?,
        };
        if raft.election_min_ms < 2 * raft.heartbeat_ms || raft.election_max_ms <= raft.election_min_ms {
            return Err(ConfigError::RaftTimes);
        }
        let index = from.index()?;
        let cache = if role.has_gateway() { from.cache(index.as_ref())? } else { Vec::new() };
        let (memory, disks) = match disks::list(&from, role, &name)? {
            None => (MemoryBudget::read(&from, &cache)?, None),
            Some(disks) => {
                let (own, of_node) = MemoryBudget::read_shares(&from, &cache, disks.len() as u64)?;
                (own, Some(disks::config(&from, role, disks, of_node)?))
            }
        };
        let machine =
            if disks.is_some() && from.set("machine").is_none() { name.clone() } else { from.text("machine") };
        let changes_max = from.size("changes-max")?.or(index.as_ref().map(|_| CHANGES_MAX_IN_REDIS));
        let threads = from.set("threads").is_some();
        let balanced = role != CommandRole::Dev && role.has_gateway();
        let linger = if balanced { from.number("linger-seconds", 0, 3600)? } else { 0 };
        let (s3_listen, console) = (listen("s3-listen", "127.0.0.1:9000")?, console::config(&from, role)?);
        let website = website::config(&from, role, &s3_listen, &console)?;
        Ok(Config {
            release: Release::CURRENT,
            sampling: Sampling::default(),
            role,
            name,
            data: PathBuf::from(from.text("data")),
            blobs: from.path("blobs"),
            disks,
            is_supervised: false,
            peers,
            peer_listen,
            peer_address,
            s3_listen,
            admin_listen,
            ops_listen: listen("ops-listen", "127.0.0.1:9002")?,
            console,
            website,
            bootstrap: from.bootstrap()?,
            bootstrap_wait: Duration::from_secs(from.number("bootstrap-wait-seconds", 0, 3600)?),
            restore: RestoreSettings::read(&from)?,
            shards: from.number("shards", 1, 256)? as u32,
            replicas: from.number("replicas", 1, 7)? as u8,
            zone: from.text("zone"),
            machine,
            weight: from.number("weight", 1, 1000)? as u32,
            rebalance_rest: from.number("rebalance-rest-seconds", 1, 86_400)?,
            replace_after: from.duration("replace-after")?,
            split_rows: from.number("split-rows", 0, u64::MAX)?,
            cluster_secret: cluster_secret.unwrap_or_else(|| Secret::new("")),
            other_cluster_secret: from.shared_secret("other-cluster-secret", role)?,
            root: if root.is_some() { root } else { from.root(role)? },
            admin_token,
            encryption_keys: if role.has_gateway() { from.encryption_keys()? } else { None },
            kms: if role.has_gateway() { kms::config(&from)? } else { None },
            kms_ca: from.path("kms-ca"),
            customer_keys_over_http: from.customer_keys_over_http()?,
            default_buckets,
            region: from.region(role)?,
            other_regions: from.other_regions(role)?,
            signature_v2: from.switch("signature-v2")?,
            s3_domains: from.s3_domains(role)?,
            oidc: oidc::providers(&from)?,
            oidc_ca: from.path("oidc-ca"),
            ldap: if role.has_gateway() { ldap::config(&from)? } else { None },
            ldap_ca: from.list("ldap-ca").into_iter().map(PathBuf::from).collect(),
            provision: from.path("provision"),
            audit_log: from.path("audit-log"),
            trusted_proxies: from.networks("trusted-proxies")?,
            inline_max: from.number("inline-max", 0, 1 << 20)?,
            default_ownership: from.default_ownership()?,
            lifecycle_day_ms: from.number("lifecycle-day-seconds", 1, 86_400)? * 1000,
            index,
            limits: memory.limits(&from)?,
            memory,
            cache,
            raft,
            undelete_minutes: from.number("undelete-minutes", 0, 60 * 24 * 365)?,
            changes_max,
            background: from.switch("background")?,
            scrub_hours: from.number("scrub-hours", 1, 24 * 365)?,
            scrub_bytes: from.number("scrub-bytes", 1 << 16, 1 << 40)?,
            erasure_delay: Duration::from_secs(from.number("erasure-delay", 0, 3600)?),
            enable_faults: from.switch("enable-faults")?,
            profiles,
            tls: tls::config(&from, role)?,
            access_log: from.access_log()?,
            minio: None,
            claims: None,
            linger: Duration::from_secs(linger),
            threads: if threads { Some(from.number("threads", 1, 256)? as usize) } else { None },
        })
    }
}

#[cfg(test)]
mod tests;
