//! `holdfast cluster`.

use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use tokio::time::{Instant, sleep};

use super::erasure::{self, ErasureState};
use super::finalize::FinalizeArgs;
use super::leader::TransferLeader;
use super::plan::{ClusterPlan, Rebalance, ShardSplit, SplitShard};
use super::{report, workers};
use crate::admin::client::{AdminClient, ClientError};
use crate::cluster::status::ClusterStatus;
use crate::command::api::{ApiArgs, ApiConnection};
use crate::command::print::Stream::Stderr;
use crate::command::{CommandResult, Program, Run, examples};
use crate::resource::node::command::NodeAction;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long the responding process may take to see the new shard after the split has finished.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(10);

/// Check cluster health, rebalance, and drain or decommission nodes
#[derive(Debug, Args)]
#[command(after_help = examples(&[
    "holdfast cluster status --admin http://host1:9001",
    "holdfast cluster erasure on   # store large objects in half the space",
    "holdfast cluster drain n3     # move its data to other nodes",
    "holdfast cluster remove n3    # decommission it",
]))]
pub struct ClusterCommand {
    #[command(subcommand)]
    action: ClusterAction,
    #[command(flatten)]
    api: ApiArgs,
}

#[derive(Debug, Subcommand)]
enum ClusterAction {
    /// Show the health of nodes, groups, events and replication; exits with 0 if ok, 3 if degraded, 4 if unavailable
    Status {
        /// Print JSON, like `-o json`
        #[arg(long)]
        json: bool,
    },
    /// Show whether erasure coding is on, or turn it on or off for all objects
    Erasure {
        /// The new state; `off` needs room for whole copies
        state: Option<ErasureState>,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
        /// Print JSON, like `-o json`
        #[arg(long)]
        json: bool,
        /// Go ahead even if one zone or machine then holds more voters of a group than may fail
        #[arg(long)]
        allow_shared_zones: bool,
    },
    /// Raise the replication factor; it cannot be lowered
    Replicas {
        /// Number of voters of each shard, at most 7
        count: u8,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
        /// Go ahead even if one zone or machine then holds more voters of a group than may fail
        #[arg(long)]
        allow_shared_zones: bool,
    },
    Finalize(FinalizeArgs),
    /// Show node utilization, and the moves that rebalancing plans next
    Plan,
    /// List the background workers of every node and gateway, with their progress and last error
    Workers,
    /// Pause or resume automatic rebalancing
    #[command(subcommand)]
    Rebalance(RebalanceAction),
    /// Transfer the leadership of a Raft group to another voter
    TransferLeader {
        /// Group id
        group: u32,
        /// Name or id of the new leader
        node: String,
    },
    /// Split a shard in two without downtime, and wait for completion
    Split {
        /// Shard id
        group: u32,
        /// Return immediately; `cluster plan` shows the progress
        #[arg(long)]
        no_wait: bool,
        /// Show how the shard would be divided, without changing anything
        #[arg(long)]
        dry_run: bool,
    },
    #[command(flatten)]
    Node(NodeAction),
}

#[derive(Debug, Subcommand)]
enum RebalanceAction {
    /// Start no further moves or automatic splits; moves in progress complete
    Pause,
    /// Resume rebalancing
    Resume,
}

impl Run for ClusterCommand {
    fn run(self, _: &Program) -> CommandResult {
        self.api.run(async |api| match self.action {
            ClusterAction::Status { json } => {
                let status: ClusterStatus = api.client.get("/v1/cluster?clusters=true&feeds=true").await?;
                api.output.or_json(json).write(&status, report::text)?;
                Ok(report::exit_code(status.health))
            }
            ClusterAction::Erasure { state, yes, json, allow_shared_zones } => {
                erasure::run_erasure(api, api.output.or_json(json), state, yes, allow_shared_zones).await
            }
            ClusterAction::Replicas { count, yes, allow_shared_zones } => {
                erasure::run_replicas(api, count, yes, allow_shared_zones).await
            }
            ClusterAction::Finalize(arguments) => arguments.run(api).await,
            ClusterAction::Plan => api.output.print(&api.client.get("/v1/cluster/plan").await?, ClusterPlan::to_string),
            ClusterAction::Workers => api.output.print(&api.client.get("/v1/cluster/workers").await?, workers::text),
            ClusterAction::Rebalance(action) => {
                let request = Rebalance { pause: matches!(action, RebalanceAction::Pause) };
                api.output.print(&api.client.request("/v1/cluster/rebalance", &request).await?, ClusterPlan::to_string)
            }
            ClusterAction::TransferLeader { group, node } => {
                api.client.post("/v1/cluster/transfer-leader", &TransferLeader { group, node }).await?;
                Ok(ExitCode::SUCCESS)
            }
            ClusterAction::Split { group, no_wait, dry_run } => split(api, group, !no_wait && !dry_run, dry_run).await,
            ClusterAction::Node(action) => action.run(&api.client).await,
        })
    }
}

async fn split(api: &ApiConnection, group: u32, wait: bool, dry_run: bool) -> CommandResult {
    let started: ShardSplit = api.client.request("/v1/cluster/split", &SplitShard { group, dry_run }).await?;
    if wait {
        wait_for_split(&api.client, &started).await?;
    }
    api.output.print(&started, |split @ ShardSplit { shard, new, halves, .. }| match halves {
        Some([kept, given]) if dry_run => {
            format!(
                "shard {shard} would keep about {kept} objects and versions, and move {given} to a new shard {new}\n"
            )
        }
        _ if wait => format!("shard {shard} was split; the new shard {new} has half of its objects\n"),
        _ => format!("{split}\n"),
    })
}

/// Reports the progress until the new shard appears in the status.
async fn wait_for_split(client: &AdminClient, begun: &ShardSplit) -> Result<(), ClientError> {
    let (mut said, mut over) = (None, None);
    loop {
        let plan: ClusterPlan = client.get("/v1/cluster/plan").await?;
        match plan.split.into_iter().chain(plan.further_splits).find(|split| split.new == begun.new) {
            Some(split) if said.as_ref() != Some(&split) => {
                Stderr.line(&split);
                said = Some(split);
            }
            Some(_) => {}
            None => {
                let status: ClusterStatus = client.status().await?;
                if status.groups.iter().any(|group| group.id == begun.new) {
                    return Ok(());
                }
                if over.get_or_insert_with(Instant::now).elapsed() > PROPAGATION_TIMEOUT {
                    return Err(ClientError::Refused(format!("shard {} was not split", begun.shard)));
                }
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}
