//! Two real clusters, `east` and `west`, each of which is a remote of the other through a [`Relay`].
//!
//! ```text
//! east ──▶ west.relay ──▶ west's gateways        east's gateways ◀── east.relay ◀── west
//! ```

use std::path::Path;
use std::time::Duration;

use http::Method;
use serde_json::{Value, json};

use crate::client::plain;
use crate::client::raw::{Call, Raw};
use crate::client::sign::Keys;
use crate::cluster::{Cluster, Options};
use crate::failure::Failure;
use crate::proxy::{LinkConditions, Relay};
use crate::wait;

/// The timeout of a command or a wait. A sender may pause for 30 s after failures.
pub const SETTLES_WITHIN: Duration = Duration::from_secs(120);
/// The user as whom the other site calls.
pub const PARTNER_USER: &str = "replication";

pub struct Sites {
    pub east: Site,
    pub west: Site,
}

pub struct Site {
    /// The name of this site's remote at the other site.
    pub name: &'static str,
    pub cluster: Cluster,
    /// The link over which the other site calls this one.
    pub relay: Relay,
    /// The key of this cluster that the other site uses. It may do everything with all buckets.
    pub partner_keys: Keys,
}

impl Sites {
    /// Starts both clusters. They do not know each other until [`connect`](Self::connect).
    pub async fn start(east: Options, west: Options) -> Result<Self, Failure> {
        let mut sites = Self::start_empty(east, west).await?;
        tokio::try_join!(sites.east.add_partner_user(), sites.west.add_partner_user())?;
        Ok(sites)
    }

    /// Starts two clusters that have no users. Their `partner_keys` are the root keys.
    pub async fn start_empty(east: Options, west: Options) -> Result<Self, Failure> {
        let (east, west) = tokio::try_join!(Site::start("east", east), Site::start("west", west))?;
        Ok(Self { east, west })
    }

    /// Like [`start_empty`](Self::start_empty), with another binary.
    pub async fn start_of(binary: &Path, east: Options, west: Options) -> Result<Self, Failure> {
        let east = Site::of("east", Cluster::start_of(binary.to_owned(), east).await?).await?;
        Ok(Self { east, west: Site::of("west", Cluster::start_of(binary.to_owned(), west).await?).await? })
    }

    /// Adds each site as a remote of the other. `buckets` is east's `--for` list; west gets its mirror image.
    pub async fn connect(&self, buckets: &str) -> Result<(), Failure> {
        let mirror = |entry: &str| entry.rsplit('=').collect::<Vec<_>>().join("=");
        let mirrored = buckets.split(',').map(mirror).collect::<Vec<_>>().join(",");
        self.east.add_remote(&self.west, &self.west.relay.endpoint(), &format!("--for {buckets}")).await?;
        self.west.add_remote(&self.east, &self.east.relay.endpoint(), &format!("--for {mirrored}")).await
    }

    /// Creates `standby` at west and starts replication from east's existing `bucket`, without waiting for it.
    pub async fn pair(&self, bucket: &str, standby: &str) -> Result<(), Failure> {
        let key = &self.west.partner_keys.access;
        self.west.run(&format!("bucket create {standby} --standby-of east/{bucket} --key {key}")).await?;
        self.east.run(&format!("replicate start {bucket} --to west")).await.map(drop)
    }

    /// Makes every call between the sites fail at once.
    pub fn cut(&self) {
        self.relays().into_iter().for_each(Relay::cut);
    }

    /// Delays every byte between the sites, so that a round trip takes twice as long.
    pub fn delay(&self, latency: Duration) {
        self.relays().into_iter().for_each(|relay| relay.set(LinkConditions { latency, ..LinkConditions::FINE }));
    }

    pub fn heal(&self) {
        self.relays().into_iter().for_each(Relay::heal);
    }

    fn relays(&self) -> [&Relay; 2] {
        [&self.east.relay, &self.west.relay]
    }
}

impl Site {
    /// Starts an empty cluster.
    pub async fn start(name: &'static str, options: Options) -> Result<Self, Failure> {
        Self::of(name, Cluster::start_with(options).await?).await
    }

    /// Puts a relay in front of an existing cluster.
    pub async fn of(name: &'static str, cluster: Cluster) -> Result<Self, Failure> {
        let relay = Relay::start(cluster.gateways()).await?;
        Ok(Self { name, relay, partner_keys: cluster.keys().clone(), cluster })
    }

    async fn add_partner_user(&mut self) -> Result<(), Failure> {
        let statement = json!({ "Effect": "Allow", "Action": "s3:*", "Resource": "*" });
        let policy = json!({ "Version": "2012-10-17", "Statement": [statement] });
        std::fs::write(self.cluster.dir().join("partner.json"), policy.to_string())?;
        self.run(&format!("policy set {PARTNER_USER} partner.json")).await?;
        self.run(&format!("user set {PARTNER_USER} --policies {PARTNER_USER}")).await?;
        self.partner_keys = self.create_key(PARTNER_USER).await?;
        Ok(())
    }

    /// Creates an access key, and waits until every gateway knows it.
    pub async fn create_key(&self, user: &str) -> Result<Keys, Failure> {
        let key = self.json(&format!("key create {user}")).await?;
        let half = |name: &str| key[name].as_str().unwrap_or_default().to_owned();
        let keys = Keys { access: half("access_key"), secret: half("secret_key") };
        for gateway in self.cluster.gateways() {
            let mut s3 = Raw::new(gateway, keys.clone(), SETTLES_WITHIN);
            let probe = async || match s3.call(Call::bucket(Method::GET, "no-such-bucket")).await {
                Ok(reply) if ["NoSuchBucket", "AccessDenied"].iter().any(|code| reply.text().contains(code)) => Ok(()),
                other => Err(format!("{other:?}")),
            };
            wait::until("the gateway to know the key", SETTLES_WITHIN, probe).await?;
        }
        Ok(keys)
    }

    /// Adds or replaces the remote for `other`. Its secret is kept in this cluster's directory as `NAME.secret`.
    pub async fn add_remote(&self, other: &Self, endpoint: &str, flags: &str) -> Result<(), Failure> {
        let (name, Keys { access, secret }) = (other.name, &other.partner_keys);
        std::fs::write(self.cluster.dir().join(format!("{name}.secret")), secret)?;
        let credentials = format!("--access-key {access} --secret-key-file {name}.secret");
        self.run(&format!("remote add {name} --endpoint {endpoint} {credentials} {flags}")).await.map(drop)
    }

    /// A client of the first gateway with the root user's key.
    pub fn client(&self) -> Raw {
        self.client_with(self.cluster.keys())
    }

    pub fn client_with(&self, keys: &Keys) -> Raw {
        Raw::new(&self.cluster.gateways()[0], keys.clone(), SETTLES_WITHIN)
    }

    /// Runs `holdfast COMMAND` in the cluster's directory; no argument may contain a space. Returns the exit code, and
    /// the standard output followed by the standard error.
    pub async fn attempt(&self, command: &str) -> Result<(Option<i32>, String), Failure> {
        let arguments: Vec<&str> = command.split_whitespace().collect();
        let ended = tokio::time::timeout(SETTLES_WITHIN, self.cluster.holdfast(0, &arguments)).await;
        Ok(ended.map_err(|_| Failure::new(format!("`{command}` did not end at {}", self.name)))??)
    }

    /// Runs a command that must succeed, and returns its output.
    pub async fn run(&self, command: &str) -> Result<String, Failure> {
        match self.attempt(command).await? {
            (Some(0), output) => Ok(output),
            (code, output) => Err(Failure::new(format!("`{command}` exited with {code:?} at {}: {output}", self.name))),
        }
    }

    /// Runs a command that must succeed, and returns its JSON output.
    pub async fn json(&self, command: &str) -> Result<Value, Failure> {
        let output = self.run(&format!("{command} -o json")).await?;
        let first = serde_json::Deserializer::from_str(&output).into_iter().next().and_then(Result::ok);
        first.ok_or_else(|| Failure::new(format!("`{command}` printed no JSON: {output}")))
    }

    /// The replication status of a bucket. It comes from the admin API, which is cheaper to poll than the command.
    pub async fn replication(&self, bucket: &str) -> Result<Value, String> {
        let statuses = self.admin("/v1/replication").await?;
        let found = statuses.as_array().into_iter().flatten().find(|status| status["bucket"] == bucket);
        found.cloned().ok_or_else(|| statuses.to_string())
    }

    /// Reads a path of the first node's admin API.
    pub async fn admin(&self, path: &str) -> Result<Value, String> {
        self.admin_request(Method::GET, path, "").await
    }

    /// Like [`admin`](Self::admin), with any method and a body.
    pub async fn admin_request(&self, method: Method, path: &str, body: &'static str) -> Result<Value, String> {
        let node = self.cluster.nodes().next().ok_or("the cluster has no node")?;
        let token = node.env.iter().find(|(name, _)| name == "HOLDFAST_ADMIN_TOKEN").map(|(_, token)| token.as_str());
        let response = plain::request(method, &node.at(node.ports.admin), path, token, body).await;
        let (_, body) = response.map_err(|error| error.to_string())?;
        serde_json::from_str(&body).map_err(|_| body)
    }

    /// Waits until the replication status of a bucket satisfies `holds`, and returns it.
    pub async fn until(&self, bucket: &str, what: &str, holds: impl Fn(&Value) -> bool) -> Result<Value, Failure> {
        let probe = async || {
            let status = self.replication(bucket).await?;
            if holds(&status) { Ok(status) } else { Err(status.to_string()) }
        };
        Ok(wait::until(&format!("{what} in {}/{bucket}", self.name), SETTLES_WITHIN, probe).await?)
    }

    /// Waits until the status says that everything that was written to the bucket has arrived, and returns it.
    pub async fn drained(&self, bucket: &str) -> Result<Value, Failure> {
        let is_idle = |status: &Value| {
            let is_empty = status["backlog"] == 0 && status["parked"] == 0;
            is_empty && status["complete"] == true && status["lag_seconds"].as_f64().is_some_and(|lag| lag < 1.0)
        };
        self.until(bucket, "an empty backlog", is_idle).await
    }
}
