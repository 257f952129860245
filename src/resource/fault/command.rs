//! `holdfast fault`.

use clap::{Args, Subcommand};

use super::model::{FaultKind, FaultRequest, NodeFaults, NodeVersion};
use crate::command::api::{ApiArgs, ApiConnection, encode};
use crate::command::{CommandResult, Program, Run};

/// Inject faults into nodes that were started with --enable-faults
#[derive(Debug, Args)]
pub struct FaultArgs {
    #[command(subcommand)]
    action: FaultAction,
    #[command(flatten)]
    api: ApiArgs,
}

#[derive(Debug, Subcommand)]
enum FaultAction {
    /// Show the active faults of all nodes
    Status,
    /// Simulate a crash: the node fails all requests and changes nothing until it is restored
    Crash {
        /// Node name or id
        node: String,
    },
    /// Clear all faults of a node
    Restore {
        /// Node name or id
        node: String,
    },
    /// Simulate a network partition between a node and other nodes, in both directions
    Partition {
        /// Node name or id
        node: String,
        /// Nodes on the other side of the partition [default: all other nodes]
        #[arg(long, value_name = "NODE,…", value_delimiter = ',')]
        from: Vec<String>,
    },
    /// Delay every fsync of a node
    SlowDisk {
        /// Node name or id
        node: String,
        /// Delay in milliseconds
        #[arg(long, visible_alias = "delay-ms", default_value_t = 200)]
        ms: u32,
    },
    /// Show which version of an object a crashed node has
    Version {
        /// Node name or id
        node: String,
        /// Object, as s3://BUCKET/KEY
        #[arg(value_parser = object)]
        object: (String, String),
    },
}

impl Run for FaultArgs {
    fn run(self, _: &Program) -> CommandResult {
        self.api.run(async |ApiConnection { client, output }| {
            let (node, fault) = match self.action {
                FaultAction::Status => (None, FaultKind::Status {}),
                FaultAction::Crash { node } => (Some(node), FaultKind::Crash {}),
                FaultAction::Restore { node } => (Some(node), FaultKind::Restore {}),
                FaultAction::Partition { node, from } => (Some(node), FaultKind::Partition { from }),
                FaultAction::SlowDisk { node, ms } => (Some(node), FaultKind::SlowDisk { ms }),
                FaultAction::Version { node, object: (bucket, key) } => {
                    let path =
                        format!("/v1/fault/{}/version?bucket={}&key={}", encode(&node), encode(&bucket), encode(&key));
                    return output.print(&client.get(&path).await?, NodeVersion::to_string);
                }
            };
            let nodes: Vec<NodeFaults> = client.request("/v1/fault", &FaultRequest { node, fault }).await?;
            output.print(&nodes, |nodes| nodes.iter().map(|node| format!("{node}\n")).collect())
        })
    }
}

/// Parses `s3://BUCKET/KEY` into the bucket and the key.
fn object(text: &str) -> Result<(String, String), &'static str> {
    let named = text.strip_prefix("s3://").and_then(|place| place.split_once('/'));
    let named = named.filter(|(bucket, key)| !bucket.is_empty() && !key.is_empty());
    named.map(|(bucket, key)| (bucket.to_owned(), key.to_owned())).ok_or("expected s3://BUCKET/KEY")
}
