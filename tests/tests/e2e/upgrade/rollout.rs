//! Replaces the programs of nodes and gateways as the documentation describes it, and checks the resulting format.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use holdfast_replica::node::format::NEWEST;
use holdfast_tests::client::plain;
use holdfast_tests::cluster::node::Node;
use holdfast_tests::cluster::{Cluster, Options, READY_WITHIN, binary};
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::{SETTLES_WITHIN, Site};
use holdfast_tests::wait;
use serde_json::{Value, json};

use crate::remote::{Test, must};

/// The newest format of the previous release, which an upgraded cluster has until it is finalized.
pub const OLD_FORMAT: u32 = NEWEST - 1;
pub const NEW_FORMAT: u32 = NEWEST;
/// The format of a cluster that was upgraded to the previous release and never finalized.
pub const UNFINALIZED_FORMAT: u32 = OLD_FORMAT - 1;

pub struct Programs {
    pub previous: PathBuf,
    pub current: PathBuf,
}

impl Programs {
    pub fn find() -> Result<Self, Failure> {
        Ok(Self { previous: binary::previous()?, current: binary::find()? })
    }

    /// Starts a cluster of the previous release. Commands use the current program.
    pub async fn start_previous(&self, name: &'static str, options: Options) -> Result<Site, Failure> {
        start_with(&self.previous, name, options).await
    }

    /// Checks that an upgraded cluster still has the previous release's format, and that its status says so.
    pub async fn can_roll_back(&self, site: &Site) -> Test {
        has_format(&site.cluster, OLD_FORMAT).await?;

        let previous = version_of(&self.previous)?;
        let expected = json!({ "current": OLD_FORMAT, "newest": NEW_FORMAT, "rollback_to": previous });
        reports_format(site, &expected).await?;

        let line = format!("format {OLD_FORMAT}; rollback to {previous} is possible");
        let (_, status) = site.attempt("cluster status").await?;
        must(status.contains(&line), status)
    }

    /// Checks on one node after the other that the previous release refuses the directory and changes nothing in it.
    pub async fn cannot_roll_back(&self, site: &mut Site) -> Test {
        let refusal = format!("wrote it (format {NEW_FORMAT}, this version supports up to {OLD_FORMAT})");
        for at in 0..site.cluster.len() {
            let node = site.cluster.node(at);
            stop(node).await?;
            let files = node.files();

            node.becomes(&self.previous);
            node.start()?;
            let ended = node.ended(READY_WITHIN).await?;
            must(ended.code() == Some(2) && node.log_tail(1).contains(&refusal), node.log_tail(5))?;
            must(node.files() == files, format!("the previous release has changed the files of {}", node.name))?;

            replace_node(site, at, &self.current).await?;
        }
        Ok(())
    }
}

/// Starts a cluster whose nodes run `program`. Commands use the current program.
pub async fn start_with(program: &Path, name: &'static str, options: Options) -> Result<Site, Failure> {
    let mut cluster = Cluster::lay_out(options)?;
    for at in 0..cluster.len() {
        cluster.node(at).becomes(program);
        cluster.node(at).start()?;
    }

    cluster.ready().await?;
    Site::of(name, cluster).await
}

/// The `MAJOR.MINOR.PATCH` of a program.
pub fn version_of(program: &Path) -> Result<String, Failure> {
    let printed = String::from_utf8(Command::new(program).arg("--version").env_clear().output()?.stdout)?;
    printed.split_whitespace().nth(1).map(str::to_owned).ok_or_else(|| Failure::harness(&printed))
}

/// Stops a process gracefully, if it runs.
pub async fn stop(process: &mut Node) -> Test {
    if !process.is_running() {
        return Ok(());
    }
    let ended = process.terminate(Duration::from_secs(60)).await?;
    must(ended.success(), format!("{} has ended with {ended}: {}", process.name, process.log_tail(20)))
}

pub async fn replace_nodes(site: &mut Site, program: &Path) -> Test {
    for at in 0..site.cluster.len() {
        replace_node(site, at, program).await?;
    }
    Ok(())
}

/// Restarts a node with `program`, and waits until the next one may be stopped.
pub async fn replace_node(site: &mut Site, at: usize, program: &Path) -> Test {
    let node = site.cluster.node(at);
    stop(node).await?;
    node.becomes(program);
    node.start()?;

    let name = node.name.clone();
    let version = version_of(program)?;
    site.cluster.node_ready(at).await?;

    let has_settled = async || {
        let status = site.cluster.status(at).await.map_err(|error| error.to_string())?;
        let is_replaced = status.nodes.iter().any(|node| node.name == name && node.version == version);
        let has_leaders = status.groups.iter().all(|group| group.leader.is_some());
        let only_versions_differ = status.problems.iter().all(|problem| problem.contains("run different versions"));
        if is_replaced && has_leaders && only_versions_differ { Ok(()) } else { Err(format!("{status:?}")) }
    };
    Ok(wait::until(&format!("{name} to run {version} without problems"), SETTLES_WITHIN, has_settled).await?)
}

/// Starts or restarts a separate gateway with `program`, and waits until it is ready.
pub async fn replace_gateway(gateway: &mut Node, program: &Path) -> Test {
    stop(gateway).await?;
    gateway.becomes(program);
    gateway.start()?;

    let ops = gateway.at(gateway.ports.ops);
    let is_ready = async || match plain::get(&ops, "/health/ready", None).await {
        Ok((status, _)) if status.is_success() => Ok(()),
        other => Err(format!("{other:?}: {}", gateway.log_tail(5))),
    };
    Ok(wait::until("the gateway to be ready", SETTLES_WITHIN, is_ready).await?)
}

/// The number in the file `format` of a data directory.
pub fn format_of(data: &Path) -> Option<u32> {
    std::fs::read_to_string(data.join("format")).ok()?.trim().parse().ok()
}

/// Waits until every data directory of the cluster has this format.
pub async fn has_format(cluster: &Cluster, format: u32) -> Test {
    let probe = async || {
        let formats: Vec<_> = cluster.nodes().flat_map(Node::stores).map(|(_, data)| format_of(&data)).collect();
        if formats.iter().all(|found| *found == Some(format)) { Ok(()) } else { Err(format!("{formats:?}")) }
    };
    Ok(wait::until(&format!("format {format} in every directory"), READY_WITHIN, probe).await?)
}

/// Waits until the cluster is healthy, and its status and its metric report the `expected` format.
pub async fn reports_format(site: &Site, expected: &Value) -> Test {
    let probe = async || {
        let status = site.admin("/v1/cluster").await?;
        let samples = site.cluster.metric(0, "holdfast_cluster_format").await.map_err(|error| error.to_string())?;
        if status["format"] == *expected && status["health"] == "ok" && samples == expected["current"].as_f64() {
            return Ok(());
        }
        Err(format!("{}, the metric {samples:?}, and the problems {}", status["format"], status["problems"]))
    };
    Ok(wait::until(&format!("{} to report {expected}", site.name), SETTLES_WITHIN, probe).await?)
}
