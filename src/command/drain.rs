//! `holdfast cluster drain` and `drained`: starts a drain, and reports its progress until it is done.

use std::time::Duration;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::time::{Instant, sleep};

use crate::admin::cluster::DrainNode;
use crate::backup::progress;
use crate::command::client::{AdminClient, ClientError};
use crate::status::{ClusterStatus, NodeView, drain, removal};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// After a drain was ordered, the process asked may take this long to hear of it.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(10);

const ASKED_NODE_IS_OLDER: &str = "the node that was asked runs an older release that can lose objects during drains, removals \
    and splits: upgrade all nodes first";

/// The least time between two reports of a wait, which may take hours.
const REPORT_INTERVAL: Duration = Duration::from_secs(3);

/// Decides which progress reports are printed.
#[derive(Default)]
pub struct Reporter(Option<(String, Instant)>);

impl Reporter {
    /// Whether `text` is news, and the last report was a while ago.
    pub fn is_due(&mut self, text: &str) -> bool {
        let due = self.0.as_ref().is_none_or(|(last, at)| last != text && at.elapsed() >= REPORT_INTERVAL);
        if due {
            self.0 = Some((text.to_owned(), Instant::now()));
        }
        due
    }
}

/// What a look is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DrainMode {
    /// A drain was ordered just now: until the node holds nothing.
    Ordered,
    /// Until the node holds nothing, if it is being drained at all.
    Wait,
    /// Once: what it holds still is an error.
    Once,
}

/// Finds a node that is to be drained or removed. Nodes of an older release would go ahead although that is not safe, so
/// the client refuses too.
pub fn leaving<'a>(status: &'a ClusterStatus, node: &str) -> Result<&'a NodeView, ClientError> {
    let found = status.node(node).ok_or_else(|| ClientError::Refused(format!("there is no node {node}")))?;
    // An older node does not say which of the others are upgraded.
    if status.nodes.iter().all(|node| !node.custody) {
        return Err(ClientError::Refused(ASKED_NODE_IS_OLDER.to_owned()));
    }
    removal::upgraded(status, found).map_err(|pending| ClientError::Refused(pending.to_string()))?;
    Ok(found)
}

/// Starts draining `node`, or cancels that.
pub async fn order(client: &AdminClient, node: &str, drain: bool) -> Result<(), ClientError> {
    if drain {
        leaving(&client.status().await?, node)?;
    }
    client.post("/v1/cluster/drain-node", &DrainNode { node: node.to_owned(), drain }).await
}

/// Says how far `node` is.
pub async fn watch(client: &AdminClient, node: &str, look: DrainMode) -> Result<(), ClientError> {
    let (mut reporter, since) = (Reporter::default(), Instant::now());
    let bar = progress::steps("drain", 0);
    loop {
        let status: ClusterStatus = client.status().await?;
        let missing = || ClientError::Refused(format!("there is no node {node}"));
        let mut progress = drain::progress(&status, node).ok_or_else(missing)?;
        let is_draining = |progress: &drain::DrainProgress| !matches!(progress, drain::DrainProgress::Stays { .. });
        // Only then, so that the preStop hook of a pod that is merely restarted works against every release.
        if is_draining(&progress) {
            let node = utf8_percent_encode(node, NON_ALPHANUMERIC);
            progress = client.get(&format!("/v1/cluster/drained?node={node}")).await?;
        }
        let heard = is_draining(&progress);
        if look == DrainMode::Ordered && !heard && since.elapsed() < PROPAGATION_TIMEOUT {
            sleep(POLL_INTERVAL).await;
            continue;
        }
        let text = progress.to_string();
        let left = match progress {
            drain::DrainProgress::Holds { leads, votes, hosts, .. } => (leads + votes + hosts) as u64,
            drain::DrainProgress::Unconfirmed { .. } | drain::DrainProgress::Leaving { .. } => 1,
            drain::DrainProgress::Stays { .. }
            | drain::DrainProgress::Empty { .. }
            | drain::DrainProgress::Removed { .. } => 0,
        };
        if look == DrainMode::Once && left > 0 {
            return Err(ClientError::NotDrained(text));
        }
        bar.set_length(bar.length().unwrap_or(0).max(left));
        bar.set_position(bar.length().unwrap_or(0) - left);
        if left == 0 || reporter.is_due(&text) {
            // Above the bar, where there is one.
            bar.suspend(|| println!("{text}"));
        }
        if left == 0 {
            bar.finish_and_clear();
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    }
}
