//! `holdfast cluster drain`, `drained`, `rebuild`, `fit` and `remove`.

mod removal;

use std::process::ExitCode;
use std::time::Duration;

use clap::{Subcommand, value_parser};
use tokio::time::{Instant, sleep};

use super::machine::SelectionError;
use super::{DrainNode, RemoveNode, machine, ordinal};
use crate::admin::client::AdminClient;
use crate::cluster::status::drain::DrainProgress;
use crate::cluster::status::{ClusterStatus, NodeView, drain};
use crate::command::api::encode;
use crate::command::print::Stream::Stdout;
use crate::command::progress::ReportThrottle;
use crate::command::{CommandError, CommandResult, failed, progress};

const DRAIN_PATH: &str = "/v1/cluster/drain-node";
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long the responding process may take to see a drain that has just been started.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the root leader and then the responding process may take to learn a node's machine.
const REPORT_TIMEOUT: Duration = Duration::from_secs(25);

#[derive(Debug, Subcommand)]
pub enum NodeAction {
    /// Move all replicas and leaderships off a node, and wait for completion
    Drain {
        /// Node name or id, or a machine for all its nodes
        node: String,
        /// Return immediately; use `cluster drained --wait` to wait later
        #[arg(long)]
        no_wait: bool,
        /// Cancel the drain, so that the node receives replicas again
        #[arg(long)]
        cancel: bool,
        /// Go ahead even if one zone or machine then holds more voters of a group than may fail
        #[arg(long)]
        allow_shared_zones: bool,
    },
    /// Check whether the drain of a node is complete; fails if the node is not being drained
    Drained {
        /// Node name or id, or a machine for all its nodes [default: the `name` setting]
        node: Option<String>,
        /// Wait for the drain to complete, as a pod's stop hook; succeeds at once if the node is not being drained, so
        /// its success does not allow giving up the disk
        #[arg(long)]
        wait: bool,
        /// Then wait this long, so that load balancers can notice that the process is stopping
        #[arg(long, visible_alias = "grace-period", value_name = "SECONDS", default_value_t = 0)]
        #[arg(value_parser = value_parser!(u64).range(0..=600))]
        linger: u64,
    },
    /// Rebuild the copies of a dead disk on the other nodes now, without waiting for `replace-after`
    Rebuild {
        /// Name or id of a node that is down, or a machine for all its nodes that are down
        node: String,
        /// Go ahead even if one zone or machine then holds more voters of a group than may fail
        #[arg(long)]
        allow_shared_zones: bool,
    },
    /// Prepare to scale down a StatefulSet: drain the nodes numbered COUNT and above
    #[command(visible_alias = "scale-down")]
    Fit {
        /// Number of nodes, or of machines with several disks, to keep: NAME-0 to NAME-(COUNT-1)
        #[arg(value_parser = value_parser!(u64).range(1..=1000))]
        count: u64,
        /// After the drain: remove each of these nodes from the cluster as soon as it has stopped
        #[arg(long)]
        remove: bool,
        /// Go ahead even if one zone or machine then holds more voters of a group than may fail
        #[arg(long)]
        allow_shared_zones: bool,
    },
    /// Decommission a node: drain it, and remove it from the cluster once other nodes have all its data
    #[command(visible_alias = "decommission")]
    Remove {
        /// Node name or id
        node: String,
        /// Do not ask for confirmation, even if a group could not tolerate another failure afterwards
        #[arg(long)]
        yes: bool,
        /// Do not drain the node or verify the other copies; objects whose only copy is on it are lost
        #[arg(long, visible_alias = "allow-data-loss")]
        lose_data: bool,
        /// Continue an interrupted removal of a node that is no longer listed; NODE is the id that the removal printed
        #[arg(long)]
        resume: bool,
        /// Go ahead even if one zone or machine then holds more voters of a group than may fail
        #[arg(long)]
        allow_shared_zones: bool,
    },
}

impl NodeAction {
    pub async fn run(self, client: &AdminClient) -> CommandResult {
        match self {
            Self::Drain { node, cancel: true, .. } => {
                for node in select(client, &node).await? {
                    client.post(DRAIN_PATH, &drain_request(&node.name, false)).await?;
                }
            }
            Self::Drain { node, no_wait, allow_shared_zones, .. } => {
                let nodes = select(client, &node).await?;
                start_drains(client, nodes.iter().collect(), allow_shared_zones).await?;
                for node in nodes.iter().filter(|_| !no_wait) {
                    watch(client, &node.name, WaitMode::JustStarted).await?;
                }
            }
            Self::Rebuild { node, allow_shared_zones } => rebuild(client, &node, allow_shared_zones).await?,
            Self::Drained { node, wait, linger } => {
                let node = node.as_deref().or(client.name());
                let node = node.ok_or_else(|| failed("specify a node, or set HOLDFAST_NAME"))?;
                for node in if wait { select_stopping(client, node).await? } else { select(client, node).await? } {
                    watch(client, &node.name, if wait { WaitMode::Wait } else { WaitMode::Once }).await?;
                }
                sleep(Duration::from_secs(linger)).await;
            }
            Self::Fit { count, remove: false, allow_shared_zones } => {
                drain_from(client, count, allow_shared_zones).await?
            }
            Self::Fit { count, remove: true, .. } => remove_from(client, count).await?,
            Self::Remove { node, resume: true, lose_data, .. } => removal::resume(client, &node, lose_data).await?,
            Self::Remove { node, yes, lose_data, allow_shared_zones, .. } => {
                let request = RemoveNode { node, last_spare: yes, lose_data, no_wait: true, allow_shared_zones };
                removal::run(client, request).await?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// How long [`watch`] waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WaitMode {
    /// Until the node is drained. The status may not show the drain yet. A cancelled drain is an error.
    JustStarted,
    /// Until the node is drained, or not at all if it is not being drained.
    Wait,
    /// Not at all: anything but a complete drain is an error.
    Once,
}

fn drain_request(node: &str, drain: bool) -> DrainNode {
    DrainNode { node: node.to_owned(), drain, together_with: Vec::new(), allow_shared_zones: false }
}

/// The node with this name or id, or all nodes of the machine with this name.
async fn select(client: &AdminClient, text: &str) -> Result<Vec<NodeView>, CommandError> {
    select_by(machine::select_all, client, text).await
}

/// As [`select`], for a stop hook.
async fn select_stopping(client: &AdminClient, text: &str) -> Result<Vec<NodeView>, CommandError> {
    select_by(machine::select, client, text).await
}

/// Applies `selection` to the status, once the machine of a node that has just joined is known.
async fn select_by(
    selection: machine::Selection,
    client: &AdminClient,
    text: &str,
) -> Result<Vec<NodeView>, CommandError> {
    let since = Instant::now();
    loop {
        let status = client.status().await?;
        match selection(&status, text) {
            Err(SelectionError::Unreported { .. }) if since.elapsed() < REPORT_TIMEOUT => sleep(POLL_INTERVAL).await,
            selected => return Ok(selected.map_err(failed)?.into_iter().cloned().collect()),
        }
    }
}

/// Drains the selected nodes that are down. Their copies can then only be rebuilt.
async fn rebuild(client: &AdminClient, text: &str, allow_shared_zones: bool) -> Result<(), CommandError> {
    let mut nodes = select(client, text).await?;
    nodes.retain(|node| !node.alive);
    if nodes.is_empty() {
        return Err(failed(format!("{text} is not down: run `holdfast cluster drain {text}` to move its copies")));
    }
    start_drains(client, nodes.iter().collect(), allow_shared_zones).await?;
    for NodeView { name, .. } in nodes {
        Stdout.line(format!(
            "{name} is being drained: `holdfast cluster status` shows the progress of the rebuild, or what it waits for"
        ));
    }
    Ok(())
}

/// Starts draining all `nodes`, or none.
async fn start_drains(
    client: &AdminClient,
    mut nodes: Vec<&NodeView>,
    allow_shared_zones: bool,
) -> Result<(), CommandError> {
    // Nodes that are down come first, because they can block the drain of a live node until they are draining.
    nodes.sort_by_key(|node| node.alive);
    let names: Vec<String> = nodes.iter().map(|node| node.name.clone()).collect();
    let Some((node, others)) = names.split_first() else { return Ok(()) };
    let request = DrainNode { together_with: others.to_vec(), allow_shared_zones, ..drain_request(node, true) };
    Ok(client.post(DRAIN_PATH, &request).await?)
}

/// Reports the progress of the drain of `node`.
async fn watch(client: &AdminClient, node: &str, mode: WaitMode) -> Result<(), CommandError> {
    let (mut reporter, since, mut has_begun) = (ReportThrottle::default(), Instant::now(), false);
    let bar = progress::steps("drain", 0);
    loop {
        let status: ClusterStatus = client.status().await?;
        let missing = || failed(format!("node {node} does not exist"));
        let mut progress = drain::progress(&status, node).ok_or_else(missing)?;
        let is_draining = |progress: &DrainProgress| !matches!(progress, DrainProgress::Stays { .. });
        // Older releases lack this route. It is used only during a drain, so that the preStop hook of a pod that merely
        // restarts works with every release.
        if is_draining(&progress) {
            let node = encode(node);
            progress = client.get(&format!("/v1/cluster/drained?node={node}")).await?;
        }
        let heard = is_draining(&progress);
        has_begun |= heard;
        if mode == WaitMode::JustStarted && !has_begun && since.elapsed() < PROPAGATION_TIMEOUT {
            sleep(POLL_INTERVAL).await;
            continue;
        }
        let text = progress.to_string();
        let in_one_line = text.replace("\n  ", "; ");
        if !heard && mode != WaitMode::Wait {
            return Err(failed(format!(
                "{in_one_line}: keep its disk, and run `holdfast cluster drain {node}` to drain it"
            )));
        }
        let left = match progress {
            DrainProgress::Holds { leads, votes, hosts, .. } => (leads + votes + hosts) as u64,
            DrainProgress::Unconfirmed { .. } | DrainProgress::Leaving { .. } => 1,
            DrainProgress::Stays { .. } | DrainProgress::Empty { .. } | DrainProgress::Removed { .. } => 0,
        };
        if mode == WaitMode::Once && left > 0 {
            return Err(failed(in_one_line));
        }
        bar.set_length(bar.length().unwrap_or(0).max(left));
        bar.set_position(bar.length().unwrap_or(0) - left);
        if left == 0 || reporter.is_due(&text) {
            // Print above the progress bar, if there is one.
            bar.suspend(|| Stdout.lines(&format!("{text}\n")));
        }
        if left == 0 {
            bar.finish_and_clear();
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Drains all nodes numbered `count` and above, and waits for completion.
async fn drain_from(client: &AdminClient, count: u64, allow_shared_zones: bool) -> Result<(), CommandError> {
    let status = client.status().await?;
    let beyond = ordinal::beyond(&status, count).map_err(failed)?;
    // Start all drains before waiting, so that no replicas move to a node that is also leaving.
    // A drain that has lost its target may be waiting for the consent to shared zones.
    let starting = beyond.iter().copied().filter(|node| !node.draining || allow_shared_zones).collect();
    start_drains(client, starting, allow_shared_zones).await?;
    for node in &beyond {
        watch(client, &node.name, WaitMode::JustStarted).await?;
    }
    if beyond.is_empty() {
        Stdout.line(format!("no node is numbered {count} or above"));
    }
    Ok(())
}

/// Removes the drained nodes numbered `count` and above as they stop. A node that is not being drained is an error. One
/// that has stopped too early is removed only when other nodes have all its data.
async fn remove_from(client: &AdminClient, count: u64) -> Result<(), CommandError> {
    let mut removed = Vec::new();
    loop {
        let status = client.status().await?;
        let beyond = ordinal::beyond(&status, count).map_err(failed)?;
        if beyond.is_empty() {
            return Ok(());
        }
        for node in beyond {
            if !node.draining {
                let text = format!("{} is not being drained: run `holdfast cluster fit {count}` first", node.name);
                return Err(failed(text));
            }
            // The status may list a node for a moment after its removal.
            if !node.alive && !removed.contains(&node.id) {
                let request = RemoveNode { node: node.name.clone(), no_wait: true, ..RemoveNode::default() };
                removal::run(client, request).await?;
                removed.push(node.id);
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}
