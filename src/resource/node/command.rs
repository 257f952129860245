//! `holdfast cluster drain`, `drained`, `fit` and `remove`.

use std::process::ExitCode;
use std::time::Duration;

use clap::{Subcommand, value_parser};
use tokio::time::{Instant, sleep};

use super::{DrainNode, RemoveNode, ordinal, safety};
use crate::admin::client::AdminClient;
use crate::cluster::RemovalRisk;
use crate::cluster::status::drain::DrainProgress;
use crate::cluster::status::{ClusterStatus, NodeView, drain};
use crate::command::api::encode;
use crate::command::confirm::confirm;
use crate::command::progress::ReportThrottle;
use crate::command::{CommandError, CommandResult, failed, progress};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long the responding process may take to see a drain that has just been started.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(10);
const NODE_IS_OLDER: &str = "the responding node runs an older release that can lose objects during drains, removals \
    and splits: upgrade all nodes first";

#[derive(Debug, Subcommand)]
pub enum NodeAction {
    /// Move all replicas and leaderships off a node, and wait for completion
    Drain {
        /// Node name or id
        node: String,
        /// Return immediately; use `cluster drained --wait` to wait later
        #[arg(long)]
        no_wait: bool,
        /// Cancel the drain, so that the node receives replicas again
        #[arg(long)]
        cancel: bool,
    },
    /// Check whether the drain of a node is complete
    Drained {
        /// Node name or id [default: the `name` setting]
        node: Option<String>,
        /// Wait for the drain to complete; returns immediately if the node is not being drained
        #[arg(long)]
        wait: bool,
        /// Then wait this long, so that load balancers can notice that the process is stopping
        #[arg(long, visible_alias = "grace-period", value_name = "SECONDS", default_value_t = 0)]
        #[arg(value_parser = value_parser!(u64).range(0..=600))]
        linger: u64,
    },
    /// Prepare to scale down a StatefulSet: drain the nodes numbered COUNT and above
    #[command(visible_alias = "scale-down")]
    Fit {
        /// Number of nodes to keep: NAME-0 to NAME-(COUNT-1)
        #[arg(value_parser = value_parser!(u64).range(1..=1000))]
        count: u64,
        /// After the drain: remove each of these nodes from the cluster as soon as it has stopped
        #[arg(long)]
        remove: bool,
    },
    /// Decommission a node: drain it, and remove it from the cluster once other nodes have all its data
    #[command(visible_alias = "decommission")]
    Remove {
        /// Node name or id
        node: String,
        /// Do not ask for confirmation, even if a group could not tolerate another failure afterwards
        #[arg(long)]
        yes: bool,
        /// Remove the node immediately; objects whose only copy is on it are lost
        #[arg(long, visible_alias = "allow-data-loss")]
        lose_data: bool,
    },
}

impl NodeAction {
    pub async fn run(self, client: &AdminClient) -> CommandResult {
        match self {
            Self::Drain { node, no_wait, cancel } => {
                set_draining(client, &node, !cancel).await?;
                if !no_wait && !cancel {
                    watch(client, &node, WaitMode::JustStarted).await?;
                }
            }
            Self::Drained { node, wait, linger } => {
                let node = node.as_deref().or(client.name());
                let node = node.ok_or_else(|| failed("specify a node, or set HOLDFAST_NAME"))?;
                watch(client, node, if wait { WaitMode::Wait } else { WaitMode::Once }).await?;
                sleep(Duration::from_secs(linger)).await;
            }
            Self::Fit { count, remove: false } => drain_from(client, count).await?,
            Self::Fit { count, remove: true } => remove_from(client, count).await?,
            Self::Remove { node, yes, lose_data } => remove(client, &node, yes, lose_data).await?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// How long [`watch`] waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WaitMode {
    /// Until the node is drained. The status may not show the drain yet.
    JustStarted,
    /// Until the node is drained, or not at all if it is not being drained.
    Wait,
    /// Not at all: an incomplete drain is an error.
    Once,
}

/// Finds a node that is to be drained or removed. Nodes of an older release would go ahead although that is not safe,
/// so the client refuses too.
fn leaving<'a>(status: &'a ClusterStatus, node: &str) -> Result<&'a NodeView, CommandError> {
    let found = status.node(node).ok_or_else(|| failed(format!("node {node} does not exist")))?;
    // An older node does not report which of the others are upgraded.
    if status.nodes.iter().all(|node| !node.custody) {
        return Err(failed(NODE_IS_OLDER));
    }
    safety::upgraded(status, found).map_err(failed)?;
    Ok(found)
}

/// Starts draining `node`, or cancels that.
async fn set_draining(client: &AdminClient, node: &str, drain: bool) -> Result<(), CommandError> {
    if drain {
        leaving(&client.status().await?, node)?;
    }
    Ok(client.post("/v1/cluster/drain-node", &DrainNode { node: node.to_owned(), drain }).await?)
}

/// Reports the progress of the drain of `node`.
async fn watch(client: &AdminClient, node: &str, mode: WaitMode) -> Result<(), CommandError> {
    let (mut reporter, since) = (ReportThrottle::default(), Instant::now());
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
        if mode == WaitMode::JustStarted && !heard && since.elapsed() < PROPAGATION_TIMEOUT {
            sleep(POLL_INTERVAL).await;
            continue;
        }
        let text = progress.to_string();
        let left = match progress {
            DrainProgress::Holds { leads, votes, hosts, .. } => (leads + votes + hosts) as u64,
            DrainProgress::Unconfirmed { .. } | DrainProgress::Leaving { .. } => 1,
            DrainProgress::Stays { .. } | DrainProgress::Empty { .. } | DrainProgress::Removed { .. } => 0,
        };
        if mode == WaitMode::Once && left > 0 {
            return Err(failed(text));
        }
        bar.set_length(bar.length().unwrap_or(0).max(left));
        bar.set_position(bar.length().unwrap_or(0) - left);
        if left == 0 || reporter.is_due(&text) {
            // Print above the progress bar, if there is one.
            bar.suspend(|| println!("{text}"));
        }
        if left == 0 {
            bar.finish_and_clear();
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Drains all nodes numbered `count` and above, and waits for completion.
async fn drain_from(client: &AdminClient, count: u64) -> Result<(), CommandError> {
    let status = client.status().await?;
    let beyond = ordinal::beyond(&status, count).map_err(failed)?;
    // Start all drains before waiting, so that no replicas move to a node that is also leaving.
    let mut starting: Vec<_> = beyond.iter().filter(|node| !node.draining).collect();
    // Nodes that are down come first, because they can block the drain of a live node until they are draining.
    starting.sort_by_key(|node| node.alive);
    for node in starting {
        set_draining(client, &node.name, true).await?;
    }
    for node in &beyond {
        watch(client, &node.name, WaitMode::JustStarted).await?;
    }
    if beyond.is_empty() {
        println!("no node is numbered {count} or above");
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
                remove(client, &node.name, false, false).await?;
                removed.push(node.id);
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Removes `node`, a name or an id. `yes` confirms a loss of fault tolerance, and `lose_data` skips the drain.
async fn remove(client: &AdminClient, node: &str, yes: bool, lose_data: bool) -> Result<(), CommandError> {
    let status = client.status().await?;
    let leaving = leaving(&status, node)?;
    let mut last_spare = yes;
    if let Err(costs @ RemovalRisk::LastSpare { .. }) = safety::check(&status, leaving)
        && !yes
        // The server refuses that removal in any case.
        && safety::fragments(&status, leaving, lose_data).is_ok()
    {
        last_spare = confirm(&format!("{costs}.\nRemove {} anyway?", leaving.name));
    }
    let request = RemoveNode { node: node.to_owned(), last_spare, lose_data, no_wait: true };
    let mut progress = client.request("/v1/cluster/remove-node", &request).await?;
    let mut reporter = ReportThrottle::default();
    while !matches!(progress, DrainProgress::Removed { .. }) {
        let text = progress.to_string();
        if reporter.is_due(&text) {
            eprintln!("{text}");
        }
        sleep(POLL_INTERVAL).await;
        progress = match progress {
            DrainProgress::Leaving { id, .. } => client.get(&format!("/v1/cluster/drained?removed={id}")).await?,
            _ => client.request("/v1/cluster/remove-node", &request).await?,
        };
    }
    println!("{} is removed", leaving.name);
    Ok(())
}
