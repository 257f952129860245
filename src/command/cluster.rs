//! `holdfast cluster …`, `holdfast scrub …` and `holdfast fault …`: what is asked of a running cluster.

use std::process::ExitCode;
use std::time::Duration;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::client::{AdminClient, ClientError};
use super::{CommandResult, admin, drain, failed, fit, on_one_thread, print, remove, scrub, split};
use crate::admin::cluster::{Rebalance, SplitShard, TransferLeader};
use crate::admin::fault::{NodeFaults, NodeVersion};
use crate::admin::scrub::ClusterScrub;
use crate::cli::{ClusterAction, Flags};
use crate::status::balance::{ClusterPlan, ShardSplit};
use crate::status::{self, ClusterStatus, Health};

/// What a script is told of a cluster that needs care, and of one that takes no writes.
const DEGRADED: u8 = 3;
const UNAVAILABLE: u8 = 4;

/// Asks, and prints the answer.
pub fn run(action: &ClusterAction, json: bool, flags: Flags) -> CommandResult {
    let client = admin(flags)?;
    on_one_thread(async { ask(&client, action, json).await.map_err(failed) })
}

/// The exit code that tells a cluster's health.
pub fn exit_code(health: Health) -> ExitCode {
    match health {
        Health::Ok => ExitCode::SUCCESS,
        Health::Degraded => ExitCode::from(DEGRADED),
        Health::Unavailable => ExitCode::from(UNAVAILABLE),
    }
}

async fn ask(client: &AdminClient, action: &ClusterAction, json: bool) -> Result<ExitCode, ClientError> {
    match action {
        ClusterAction::Status => {
            let status: ClusterStatus = client.get("/v1/cluster?clusters=true").await?;
            print(json, &status, status::table);
            return Ok(exit_code(status.health));
        }
        ClusterAction::Plan => {
            let plan: ClusterPlan = client.get("/v1/cluster/plan").await?;
            print(json, &plan, |plan| plan.to_string());
        }
        ClusterAction::Rebalance { pause } => {
            let plan: ClusterPlan = client.ask("/v1/cluster/rebalance", &Rebalance { pause: *pause }).await?;
            print(json, &plan, |plan| plan.to_string());
        }
        ClusterAction::Split { group, wait, dry_run } => {
            let begun: ShardSplit =
                client.ask("/v1/cluster/split", &SplitShard { group: *group, dry_run: *dry_run }).await?;
            if *wait {
                split::watch(client, &begun).await?;
            }
            print(json, &begun, |split| match split.halves {
                Some([kept, given]) if *dry_run => format!(
                    "shard {} would keep about {kept} objects and versions, and give {given} to a new shard {}\n",
                    split.shard, split.new
                ),
                _ if *wait => format!("shard {} has half of what shard {} had\n", split.new, split.shard),
                _ => format!("{split}\n"),
            });
        }
        ClusterAction::TransferLeader { group, node } => {
            let body = TransferLeader { group: *group, node: node.clone() };
            client.post("/v1/cluster/transfer-leader", &body).await?;
        }
        ClusterAction::Remove { node, yes, lose_data } => remove::remove(client, node, *yes, *lose_data).await?,
        ClusterAction::Drain { node, cancel, wait } => {
            drain::order(client, node, !cancel).await?;
            if *wait {
                drain::watch(client, node, drain::DrainMode::Ordered).await?;
            }
        }
        ClusterAction::Drained { node, wait, linger } => {
            let node = node.clone().or_else(|| client.name().map(str::to_owned));
            let look = if *wait { drain::DrainMode::Wait } else { drain::DrainMode::Once };
            drain::watch(client, &node.ok_or(ClientError::NoNode)?, look).await?;
            tokio::time::sleep(Duration::from_secs(*linger)).await;
        }
        ClusterAction::Fit { count, remove: false } => fit::shrink(client, *count).await?,
        ClusterAction::Fit { count, remove: true } => fit::forget(client, *count).await?,
        ClusterAction::Scrub { start, wait } => {
            let before = if *start && *wait { Some(scrub::finished(client).await?) } else { None };
            let mut cluster: ClusterScrub = match start {
                true => client.ask("/v1/scrub", &serde_json::json!({})).await?,
                false => client.get("/v1/scrub").await?,
            };
            if *wait {
                cluster = scrub::wait(client, before.as_ref()).await?;
            }
            print(json, &cluster, |cluster| format!("{cluster}\n"));
        }
        ClusterAction::Fault(request) => {
            let faults: Vec<NodeFaults> = client.ask("/v1/fault", request).await?;
            print(json, &faults, |faults| faults.iter().map(|faults| format!("{faults}\n")).collect());
        }
        ClusterAction::FaultVersion { node, object: (bucket, key) } => {
            let [node, bucket, key] = [node, bucket, key].map(|text| utf8_percent_encode(text, NON_ALPHANUMERIC));
            let path = format!("/v1/fault/{node}/version?bucket={bucket}&key={key}");
            let version: NodeVersion = client.get(&path).await?;
            print(json, &version, ToString::to_string);
        }
    }
    Ok(ExitCode::SUCCESS)
}
