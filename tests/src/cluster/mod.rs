//! A cluster of real `holdfast` processes on loopback, with a temporary directory and its own ports. Dropping it kills
//! its processes and, after a failed test, prints the tails of their logs.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use holdfast_wire::id::Seq;
use http::Method;
use tempfile::TempDir;

use crate::client::plain::{self, HttpError};
use crate::client::raw::Reply;
use crate::client::sign::Keys;
use crate::wait::{self, TimedOut};

pub mod balancer;
pub mod binary;
pub mod blocklog;
pub mod cgroup;
pub mod clock;
pub mod disk;
pub mod erasure;
pub mod netns;
pub mod node;
pub mod options;
pub mod ports;
pub mod status;
pub mod strace;
pub mod throttle;
pub mod tool;
pub mod verify;

use node::Node;
pub use options::Options;
use ports::Ports;
use status::Status;

/// How long a node may take until it is ready, in a debug build on a busy machine.
pub const READY_WITHIN: Duration = Duration::from_secs(30);

/// The timeout of a membership change.
pub const CHANGE_WITHIN: Duration = Duration::from_secs(60);
const BOOTSTRAP_WAIT: &str = "HOLDFAST_BOOTSTRAP_WAIT_SECONDS";
/// The cluster secret of every node.
pub const SECRET: &str = "a-cluster-secret-for-tests";
const TOKEN: &str = "an-admin-token-for-tests";

#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    #[error(transparent)]
    Binary(#[from] binary::NoBinary),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    TimedOut(#[from] TimedOut),
    /// The admin API did not respond.
    #[error(transparent)]
    Http(#[from] HttpError),
    /// The admin API returned an error.
    #[error("the admin API answers {status}: {body}")]
    Refused { status: u16, body: String },
    /// `holdfast verify` could not read a data directory.
    #[error("the data of {node} cannot be checked: {said}")]
    Unchecked {
        node: String,
        /// The command's output.
        said: String,
    },
    /// The response has an unexpected format.
    #[error("the admin API's answer is no status: {0}")]
    Status(#[from] serde_json::Error),
}

pub struct Cluster {
    nodes: Vec<Node>,
    options: Options,
    keys: Keys,
    binary: PathBuf,
    ports: Ports,
    dir: TempDir,
}

impl Cluster {
    /// Starts a cluster of three and waits until all of it is ready.
    pub async fn start() -> Result<Self, ClusterError> {
        Self::start_with(Options::default()).await
    }

    /// Starts a cluster and waits until all of it is ready.
    pub async fn start_with(options: Options) -> Result<Self, ClusterError> {
        Self::start_of(binary::find()?, options).await
    }

    /// Starts a cluster of another binary.
    pub async fn start_of(binary: PathBuf, options: Options) -> Result<Self, ClusterError> {
        let mut cluster = Self::prepared(options, binary)?;
        cluster.nodes.iter_mut().try_for_each(Node::start)?;
        cluster.ready().await?;
        Ok(cluster)
    }

    /// Prepares everything, starting nothing.
    pub fn lay_out(options: Options) -> Result<Self, ClusterError> {
        Self::prepared(options, binary::find()?)
    }

    /// Prepares a cluster of another binary, starting nothing.
    pub fn prepared(options: Options, binary: PathBuf) -> Result<Self, ClusterError> {
        let dir = TempDir::with_prefix("holdfast-test-")?;
        let keys = Keys { access: "holdfastroot".into(), secret: "a-root-secret-for-tests".into() };
        let ports = Ports::take_for(options.nodes)?;
        let mut cluster = Self { nodes: Vec::new(), options, keys, binary, ports, dir };
        // No cluster can exist before the first start, so there is nothing to listen for. Later starts keep the
        // default.
        let no_wait =
            binary::has_setting(&cluster.binary, BOOTSTRAP_WAIT)?.then(|| (BOOTSTRAP_WAIT.into(), "0".into()));
        for at in 0..cluster.options.nodes {
            let mut node = cluster.make(at, &cluster.name(at));
            node.env_once.extend(no_wait.clone());
            cluster.nodes.push(node);
        }
        Ok(cluster)
    }

    /// Node number `at`, from 0.
    pub fn node(&mut self, at: usize) -> &mut Node {
        &mut self.nodes[at]
    }

    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter()
    }

    /// How many nodes there are, running or not.
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// The indexes of the running nodes.
    pub fn running(&mut self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|&at| self.nodes[at].is_running()).collect()
    }

    /// Credentials of the root user.
    pub fn keys(&self) -> &Keys {
        &self.keys
    }

    pub fn binary(&self) -> &Path {
        &self.binary
    }

    /// The directory of data and logs.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// `host:port` of every gateway.
    pub fn gateways(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.at(node.ports.s3)).collect()
    }

    /// `http://host:port` of node `at`.
    pub fn endpoint(&self, at: usize) -> String {
        format!("http://{}", self.nodes[at].at(self.nodes[at].ports.s3))
    }

    /// Waits until every running node is ready and every group has a leader and all its voters alive and caught up.
    pub async fn ready(&mut self) -> Result<(), ClusterError> {
        for at in self.running() {
            self.node_ready(at).await?;
        }
        let running = self.running();
        let probe = || async {
            for &at in &running {
                let status = self.status(at).await.map_err(|error| error.to_string())?;
                if !status.problems.is_empty() || status.groups.iter().any(|group| group.leader.is_none()) {
                    return Err(format!("{}: {:?}", self.nodes[at].name, status.problems));
                }
            }
            Ok(())
        };
        Ok(wait::until("a cluster without problems", READY_WITHIN, probe).await?)
    }

    /// Waits until every voter has applied the writes with these responses and has their blobs. A response proves that
    /// only for a majority, and [`ready`](Self::ready) relies on heartbeats that may be older.
    pub async fn everywhere(&self, answers: &[Reply]) -> Result<(), ClusterError> {
        for answer in answers {
            let seq = answer.header("x-holdfast-seq").and_then(|seq| seq.parse::<Seq>().ok());
            let seq = seq.ok_or_else(|| io::Error::other(format!("no write: {} {}", answer.status, answer.text())))?;
            let probe = || async {
                let status = self.status(0).await.map_err(|error| error.to_string())?;
                let group = status.groups.iter().find(|group| group.id == seq.group.0).ok_or("no such group")?;
                let whole = || group.members.iter().filter(|it| it.applied >= seq.index && it.missing_blobs == 0);
                match group.voters.iter().all(|voter| whole().any(|it| it.node == *voter)) {
                    true => Ok(()),
                    false => Err(format!("{:?}", group.members)),
                }
            };
            wait::until(&format!("write {seq} to be on every voter"), READY_WITHIN, probe).await?;
        }
        Ok(())
    }

    /// Waits until node `at` reports ready, or fails as soon as its process exits.
    pub async fn node_ready(&mut self, at: usize) -> Result<(), ClusterError> {
        let ops = self.nodes[at].at(self.nodes[at].ports.ops);
        let start = std::time::Instant::now();
        let mut last = String::new();
        while start.elapsed() < READY_WITHIN {
            if !self.nodes[at].is_running() {
                let what = format!("{} has ended: {}", self.nodes[at].name, self.nodes[at].log_tail(20));
                return Err(io::Error::other(what).into());
            }
            match plain::get(&ops, "/health/ready", None).await {
                Ok((status, _)) if status.is_success() => return Ok(()),
                Ok((status, body)) => last = format!("{status} {body}"),
                Err(error) => last = error.to_string(),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let what = format!("{} is not ready after {READY_WITHIN:?}: {last}", self.nodes[at].name);
        Err(io::Error::other(what).into())
    }

    /// The cluster as node `at` sees it.
    pub async fn status(&self, at: usize) -> Result<Status, ClusterError> {
        let admin = self.nodes[at].at(self.nodes[at].ports.admin);
        let (status, body) = plain::get(&admin, "/v1/cluster", Some(TOKEN)).await?;
        match status.is_success() {
            true => Ok(serde_json::from_str(&body)?),
            false => Err(ClusterError::Refused { status: status.as_u16(), body }),
        }
    }

    /// Waits until a running node knows a running leader of `group`, and returns the leader's index.
    pub async fn leader(&mut self, group: u32, limit: Duration) -> Result<usize, ClusterError> {
        let running = self.running();
        let probe = || async {
            let mut best: Option<(u64, usize)> = None;
            for &at in &running {
                let Ok(status) = self.status(at).await else { continue };
                let Some(entry) = status.groups.iter().find(|entry| entry.id == group) else { continue };
                let leader = entry.leader.and_then(|id| status.nodes.iter().find(|node| node.id == id));
                let number = leader.and_then(|leader| self.nodes.iter().position(|node| node.name == leader.name));
                if let Some(number) = number.filter(|number| running.contains(number)) {
                    best = best.max(Some((entry.term, number)));
                }
            }
            best.map(|(_, number)| number).ok_or_else(|| "nobody knows one".to_owned())
        };
        Ok(wait::until(&format!("a leader of group {group}"), limit, probe).await?)
    }

    /// How many groups each node leads, by its number, as node `at` sees it.
    pub async fn leaderships(&self, at: usize) -> Result<Vec<usize>, ClusterError> {
        let status = self.status(at).await?;
        let mut count = vec![0; self.nodes.len()];
        for leader in status.groups.iter().filter_map(|group| group.leader) {
            let name = status.nodes.iter().find(|node| node.id == leader).map(|node| &node.name);
            if let Some(number) = self.nodes.iter().position(|node| Some(&node.name) == name) {
                count[number] += 1;
            }
        }
        Ok(count)
    }

    /// Prepares another node without starting it, and returns its index.
    pub fn prepare(&mut self, name: &str) -> usize {
        let at = self.nodes.len();
        let node = self.make(at, name);
        self.nodes.push(node);
        at
    }

    /// Starts another node, waits until it is ready, and returns its index.
    pub async fn add(&mut self, name: &str) -> Result<usize, ClusterError> {
        let at = self.prepare(name);
        self.nodes[at].start()?;
        self.node_ready(at).await?;
        Ok(at)
    }

    /// The id of the node called `name`, as node `at` sees it.
    pub async fn id_of(&self, name: &str, at: usize) -> Result<u64, ClusterError> {
        let status = self.status(at).await?;
        let node = status.nodes.iter().find(|node| node.name == name);
        node.map(|node| node.id).ok_or_else(|| io::Error::other(format!("no node {name}: {:?}", status.nodes)).into())
    }

    /// Waits until each group has three voters, including `name` under a new id and excluding `old`. Returns the number
    /// of groups, as node `at` sees it.
    pub async fn joined(&self, name: &str, old: u64, at: usize) -> Result<u64, ClusterError> {
        let probe = || async {
            let status = self.status(at).await.map_err(|error| error.to_string())?;
            let id = status.nodes.iter().find(|node| node.name == name && node.id != old).map(|node| node.id);
            let id = id.ok_or_else(|| format!("no {name} with a new id: {:?}", status.nodes))?;
            let whole = |voters: &[u64]| voters.len() == 3 && voters.contains(&id) && !voters.contains(&old);
            match status.groups.iter().find(|group| !whole(&group.voters)) {
                None => Ok(status.groups.len() as u64),
                Some(group) => Err(format!("group {} has voters {:?}; {name} is {id}", group.id, group.voters)),
            }
        };
        Ok(wait::until("the new voters", CHANGE_WITHIN, probe).await?)
    }

    /// Hands a group's leadership to a node.
    pub async fn transfer(&self, group: u32, to: &str, through: usize) -> Result<(), ClusterError> {
        let body = format!("{{\"group\":{group},\"node\":\"{to}\"}}");
        self.admin(through, "/v1/cluster/transfer-leader", body).await
    }

    async fn admin(&self, through: usize, path: &str, body: String) -> Result<(), ClusterError> {
        self.request(through, Method::POST, path, body).await
    }

    /// Sends a request that must succeed to the admin API of node `through`.
    pub async fn request(&self, through: usize, method: Method, path: &str, body: String) -> Result<(), ClusterError> {
        let admin = self.nodes[through].at(self.nodes[through].ports.admin);
        let (status, body) = plain::request(method, &admin, path, Some(TOKEN), body).await?;
        match status.is_success() {
            true => Ok(()),
            false => Err(ClusterError::Refused { status: status.as_u16(), body }),
        }
    }

    /// Runs `holdfast ARGS…` against the admin API of node `at`: its exit code, and all that it printed.
    pub async fn holdfast(&self, at: usize, args: &[&str]) -> io::Result<(Option<i32>, String)> {
        let output = tokio::process::Command::new(&self.binary)
            .args(args)
            .env_clear()
            .env("HOLDFAST_ADMIN", format!("http://{}", self.nodes[at].at(self.nodes[at].ports.admin)))
            .env("HOLDFAST_ADMIN_TOKEN", TOKEN)
            .current_dir(self.dir.path())
            .kill_on_drop(true)
            .output()
            .await?;
        let printed = [output.stdout, output.stderr].concat();
        Ok((output.status.code(), String::from_utf8_lossy(&printed).into_owned()))
    }

    /// For each split, the milliseconds from proposing its entry until the shard map shows it. This bounds how long
    /// requests to the moving half wait.
    pub fn cuts(&self) -> Vec<u64> {
        let logs: String = self.nodes().map(|node| node.log_tail(usize::MAX)).collect();
        let numbers = logs.lines().filter_map(|line| line.split_once("finished splitting a shard")?.1.split_once("ms"));
        numbers.filter_map(|(_, rest)| rest.split(|c: char| !c.is_ascii_digit()).find_map(|n| n.parse().ok())).collect()
    }

    /// The sum of the samples of a metric on node `at`; `None` if it has none.
    pub async fn metric(&self, at: usize, name: &str) -> Result<Option<f64>, ClusterError> {
        self.metrics(at, |metric| metric == name).await
    }

    /// The sum of the samples of all metrics whose names are chosen; `None` if there are none.
    pub async fn metrics(&self, at: usize, choose: impl Fn(&str) -> bool) -> Result<Option<f64>, ClusterError> {
        self.samples(at, |sample| sample.split('{').next().is_some_and(&choose)).await
    }

    /// The sum of the samples that are chosen by their name with labels; `None` if there are none.
    pub async fn samples(&self, at: usize, choose: impl Fn(&str) -> bool) -> Result<Option<f64>, ClusterError> {
        let ops = self.nodes[at].at(self.nodes[at].ports.ops);
        let (_, page) = plain::get(&ops, "/metrics", None).await?;
        let samples = page.lines().filter(|line| !line.starts_with('#')).filter_map(|line| {
            let (metric, value) = line.rsplit_once(' ')?;
            choose(metric).then(|| value.parse::<f64>().ok())?
        });
        Ok(samples.fold(None, |sum, value| Some(sum.unwrap_or(0.0) + value)))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            node.kill();
            if std::thread::panicking() {
                eprintln!("---- end of the log of {} ----\n{}", node.name, node.log_tail(40));
            }
        }
        if let Some(keep) = std::env::var_os("HOLDFAST_TEST_KEEP").filter(|_| std::thread::panicking()) {
            let to = PathBuf::from(keep).join(self.dir.path().file_name().unwrap_or_default());
            let _ = std::process::Command::new("cp").arg("-r").arg(self.dir.path()).arg(&to).status();
            eprintln!("data and logs are kept in {}", to.display());
        }
    }
}
