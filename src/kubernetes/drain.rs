//! `holdfast kubernetes drain`, the hook before a rollback or a sync, which was rendered without the running release.
//!
//! A cluster that responds says itself which members would be removed. One that does not respond is awaited only if
//! there is a sign of surplus pods, so that the hook blocks neither a first sync nor the rollback that ends an outage.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, value_parser};
use holdfast_wire::seam::TcpNet;
use serde_json::Value;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep};

use super::StatefulSet;
use super::pods::Pods;
use crate::admin::client::{AdminClient, ClientError};
use crate::cluster::status::ClusterStatus;
use crate::command::print::Stream::Stdout;
use crate::command::progress::ReportThrottle;
use crate::command::{CommandError, CommandResult, failed, usage_error};
use crate::config::{self, ClientConfig};
use crate::host;
use crate::resource::node::command::NodeAction;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long the cluster is awaited without a sign of surplus pods.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
pub struct DrainArgs {
    #[command(flatten)]
    set: StatefulSet,
    /// Number of pods to keep
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..=1000))]
    keep: u64,
    /// File with the number of replicas of the installed release; it is missing before the first sync
    #[arg(long, value_name = "FILE")]
    size_file: PathBuf,
    /// Go ahead even if one zone or machine then holds more voters of a group than may fail
    #[arg(long)]
    allow_shared_zones: bool,
}

impl DrainArgs {
    pub async fn run(self) -> CommandResult {
        let recorded = self.recorded_size()?;
        if Pods::find(&self.set, self.keep).await.is_first_sync(recorded) {
            return nothing_to_drain("the release is not installed yet");
        }

        let client = gateway_client()?;
        let mut gateway = start_gateway()?;
        let started = Instant::now();
        let mut reporter = ReportThrottle::default();
        loop {
            sleep(POLL_INTERVAL).await;
            let error = match status_with_quorum(&client).await {
                Ok(status) => return self.drain(&client, &status).await,
                Err(error) => error,
            };

            let gateway_exit = gateway.try_wait().map_err(failed)?;
            if gateway_exit.is_none() && started.elapsed() < RESPONSE_TIMEOUT {
                continue;
            }

            let pods = Pods::find(&self.set, self.keep).await;
            let Some(reason) = pods.reason_to_drain(recorded, self.keep) else {
                return nothing_to_drain("the cluster does not respond, and no pod will be removed");
            };
            if let Some(exit) = gateway_exit {
                return Err(failed(format!("{reason}, but the gateway for the drain has stopped ({exit})")));
            }

            let report = format!("waiting for the cluster, because {reason}: {error}");
            if reporter.is_due(&report) {
                Stdout.line(report);
            }
        }
    }

    fn recorded_size(&self) -> Result<Option<u64>, CommandError> {
        let Some(bytes) = host::read(&self.size_file).map_err(failed)? else { return Ok(None) };
        match String::from_utf8_lossy(&bytes).trim().parse::<u64>() {
            Ok(size) => Ok(Some(size)),
            Err(_) => Err(usage_error(format!("{} does not contain a number", self.size_file.display()))),
        }
    }

    async fn drain(&self, client: &AdminClient, status: &ClusterStatus) -> CommandResult {
        let mut ordinals = status.nodes.iter().filter_map(|node| ordinal(&self.set.name, &node.name));
        if ordinals.all(|number| number < self.keep) {
            return nothing_to_drain("no member of the cluster will be removed");
        }

        let fit = NodeAction::Fit { count: self.keep, remove: false, allow_shared_zones: self.allow_shared_zones };
        fit.run(client).await
    }
}

fn nothing_to_drain(reason: &str) -> CommandResult {
    Stdout.line(format!("nothing to drain: {reason}"));
    Ok(ExitCode::SUCCESS)
}

/// The admin API listens only on loopback, so the pod needs a gateway of its own. As a sidecar, a gateway that cannot
/// start would block the Job.
fn start_gateway() -> Result<Child, CommandError> {
    let mut command = Command::new(std::env::current_exe().map_err(failed)?);
    command.args(["gateway", "--background=false", "--s3-listen", "127.0.0.1:9000", "--linger-seconds", "0"]);
    command.kill_on_drop(true).spawn().map_err(failed)
}

/// This ignores the environment, which is the gateway's and may name Secrets that the sync has yet to create.
fn gateway_client() -> Result<AdminClient, CommandError> {
    let defaults = config::settings(Vec::new(), Vec::new(), &host::read).map_err(usage_error)?;
    let client = ClientConfig::new(&defaults, &host::read).map_err(usage_error)?;
    AdminClient::new(Arc::new(TcpNet), client, &host::sources()).map_err(usage_error)
}

/// A gateway has a status before the cluster has a quorum. The list of buckets needs one.
async fn status_with_quorum(client: &AdminClient) -> Result<ClusterStatus, ClientError> {
    client.get_pages::<Value>("/v1/buckets").await?;
    client.status().await
}

/// The ordinal of the pod that runs a node, which is named after the pod, or after the pod and a disk.
fn ordinal(set: &str, node: &str) -> Option<u64> {
    node.strip_prefix(set)?.strip_prefix('-')?.split('-').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_the_ordinal_of_its_pod() {
        assert_eq!(ordinal("db-1", "db-1-4"), Some(4));
        assert_eq!(ordinal("db", "db-12-disk2"), Some(12));
        assert_eq!(ordinal("db", "db2-3"), None);
        assert_eq!(ordinal("db", "n1"), None);
    }
}
