//! `holdfast scrub`.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::json;
use tokio::time::sleep;

use super::{ClusterScrub, NodeScrub};
use crate::admin::client::{AdminClient, ClientError};
use crate::command::api::{ApiArgs, ApiConnection};
use crate::command::{CommandResult, Program, Run, progress};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Verify and repair the data on all nodes, or show the results
#[derive(Debug, Args)]
pub struct ScrubArgs {
    #[command(subcommand)]
    action: ScrubAction,
    #[command(flatten)]
    api: ApiArgs,
}

#[derive(Debug, Subcommand)]
enum ScrubAction {
    /// Show the results of each node's running or last scrub
    Status {
        /// Wait until no node is scrubbing
        #[arg(long)]
        wait: bool,
    },
    /// Start a scrub on every node now
    Start {
        /// Wait until every node has finished, and show the results
        #[arg(long)]
        wait: bool,
    },
}

impl Run for ScrubArgs {
    fn run(self, _: &Program) -> CommandResult {
        self.api.run(async |ApiConnection { client, output }| {
            let start = async || client.request::<ClusterScrub>("/v1/scrub", &json!({})).await;
            let scrub = match self.action {
                ScrubAction::Status { wait: false } => client.get("/v1/scrub").await?,
                ScrubAction::Status { wait: true } => wait(client, None).await?,
                ScrubAction::Start { wait: false } => start().await?,
                ScrubAction::Start { wait: true } => {
                    let before = finished(client).await?;
                    start().await?;
                    wait(client, Some(&before)).await?
                }
            };
            output.print(&scrub, |scrub| format!("{scrub}\n"))
        })
    }
}

/// The start time of each node's last finished scrub, in Unix milliseconds.
type LastScrubs = BTreeMap<String, u64>;

async fn finished(client: &AdminClient) -> Result<LastScrubs, ClientError> {
    let cluster: ClusterScrub = client.get("/v1/scrub").await?;
    Ok(cluster.nodes.into_iter().filter_map(|node| Some((node.node, node.last?.started_ms))).collect())
}

/// Waits until no reachable node is scrubbing. With `before`, each of them must also have finished a newer scrub.
async fn wait(client: &AdminClient, before: Option<&LastScrubs>) -> Result<ClusterScrub, ClientError> {
    let bar = progress::bar("scrub", 0);
    loop {
        let cluster: ClusterScrub = client.get("/v1/scrub").await?;
        let (done, total) = progress_of(&cluster.nodes, before);
        bar.set_length(total.max(done));
        bar.set_position(done);
        if cluster.nodes.iter().all(|node| is_over(node, before)) {
            bar.finish_and_clear();
            return Ok(cluster);
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn is_over(node: &NodeScrub, before: Option<&LastScrubs>) -> bool {
    let another = match before {
        None => true,
        Some(before) => node.last.as_ref().map(|last| last.started_ms) != before.get(&node.node).copied(),
    };
    !node.reached || (node.running.is_none() && another)
}

/// The bytes read so far, and an estimate of the total from the previous scrub.
fn progress_of(nodes: &[NodeScrub], before: Option<&LastScrubs>) -> (u64, u64) {
    let done = nodes.iter().map(|node| match (&node.running, &node.last) {
        (Some(running), _) => running.bytes,
        (None, Some(last)) if is_over(node, before) => last.bytes,
        (None, _) => 0,
    });
    let total = nodes.iter().map(|node| node.last.as_ref().map_or(0, |last| last.bytes));
    (done.sum(), total.sum())
}

#[cfg(test)]
mod tests {
    use holdfast_wire::scrub::ScrubReport;

    use super::*;
    use crate::resource::scrub::ScrubFindings;

    fn findings(started_ms: u64, bytes: u64) -> Option<ScrubFindings> {
        let report = ScrubReport { started_ms, blobs: 1, bytes, ..ScrubReport::default() };
        Some(ScrubFindings::from(report))
    }

    #[test]
    fn waiting_ends_when_a_newer_scrub_has_finished() {
        let node = |running, last| NodeScrub { node: "n1".to_owned(), reached: true, running, last, lost: Vec::new() };
        let before = LastScrubs::from([("n1".to_owned(), 5)]);
        for (running, last, over) in
            [(None, findings(5, 9), false), (findings(7, 4), findings(5, 9), false), (None, findings(7, 9), true)]
        {
            let node = node(running, last);
            assert_eq!(is_over(&node, Some(&before)), over, "{node:?}");
        }
        assert!(is_over(&node(None, None), None) && !is_over(&node(findings(1, 0), None), None));
        assert!(!is_over(&node(None, None), Some(&LastScrubs::new())), "begun, and not heard of yet");
        assert!(
            is_over(&NodeScrub { reached: false, ..node(findings(1, 0), None) }, None),
            "nobody waits for the dead"
        );
        assert_eq!(progress_of(&[node(findings(7, 4), findings(5, 9))], Some(&before)), (4, 9));
    }
}
