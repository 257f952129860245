//! Scrubs, in which every node verifies and repairs all its data, and their results for the whole cluster.

pub mod command;
pub mod routes;

use std::collections::BTreeSet;

use futures::future::join_all;
use holdfast_replica::protocol::{SCRUB, SCRUB_LOST};
use holdfast_wire::error::CallError;
use holdfast_wire::scrub::{NAMED_PER_SHARD, ScrubCommand, ScrubReport, ScrubState};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::{Cluster, OperationError, READ_TIMEOUT};
use crate::text::timestamp;

/// The scrubs of all nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterScrub {
    /// `running` if any node is scrubbing, or else `unknown` if a node is unreachable, or else `idle`.
    pub state: String,
    /// The number of nodes that are scrubbing.
    pub running: u64,
    /// The number of nodes that responded.
    pub reached: u64,
    /// The progress of the running scrubs, or 100 if there are none.
    pub percent: u64,
    /// The combined read rate of the running scrubs.
    pub bytes_per_second: u64,
    /// The corrupt or missing copies that the running scrubs have found, or the last ones if none is running.
    pub bad: u64,
    /// The blobs that were repaired during the scrub.
    pub repaired: u64,
    /// The number of damaged logs and index files. Their nodes should be replaced.
    pub damaged: u64,
    /// The earliest end of any node's last scrub, in Unix milliseconds. It is 0 if some node has not finished one.
    pub all_read_ms: u64,
    /// Some of the objects whose data no node can supply or rebuild, as `s3://BUCKET/KEY`.
    #[serde(default)]
    pub lost: BTreeSet<String>,
    pub nodes: Vec<NodeScrub>,
}

impl ClusterScrub {
    /// Aggregates the results of all nodes.
    pub fn of(nodes: Vec<NodeScrub>, now_ms: u64) -> Self {
        let running: Vec<&ScrubFindings> = nodes.iter().filter_map(|node| node.running.as_ref()).collect();
        let told: Vec<&ScrubFindings> = match running.is_empty() {
            false => running.clone(),
            true => nodes.iter().filter_map(|node| node.last.as_ref()).collect(),
        };
        let sum = |of: fn(&ScrubFindings) -> u64| told.iter().map(|found| of(found)).sum::<u64>();
        let rate = |found: &&ScrubFindings| found.bytes * 1000 / now_ms.saturating_sub(found.started_ms).max(1);
        let (read, total) = running
            .iter()
            .fold((0, 0), |(read, total), found| (read + found.bytes, total + found.total_bytes.max(found.bytes)));
        let reached = nodes.iter().filter(|node| node.reached).count() as u64;
        let state = match (running.len(), reached == nodes.len() as u64) {
            (0, true) => "idle",
            (0, false) => "unknown",
            _ => "running",
        };
        let finished = nodes.iter().map(|node| node.last.as_ref().map_or(0, |last| last.finished_ms));
        Self {
            state: state.to_owned(),
            running: running.len() as u64,
            reached,
            percent: if running.is_empty() { 100 } else { (100 * read).checked_div(total).unwrap_or(0) },
            bytes_per_second: running.iter().map(rate).sum(),
            bad: sum(|found| found.corrupt + found.missing),
            repaired: sum(|found| found.repaired),
            damaged: sum(|found| found.log_damaged + found.index_damaged),
            all_read_ms: finished.min().unwrap_or(0),
            lost: nodes.iter().flat_map(|node| node.lost.iter().cloned()).collect(),
            nodes,
        }
    }
}

impl std::fmt::Display for ClusterScrub {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { state, running, percent, bytes_per_second, bad, repaired, damaged, all_read_ms, .. } = self;
        write!(f, "scrub {state}")?;
        if *running > 0 {
            let rate = *bytes_per_second as f64 / f64::from(1 << 20);
            write!(f, " on {running} of {} nodes, {percent} %, {rate:.1} MiB/s", self.nodes.len())?;
        }
        if self.nodes.iter().any(|node| node.running.is_some() || node.last.is_some()) {
            write!(f, "; {bad} bad copies found, {repaired} repaired")?;
        }
        if *damaged > 0 {
            write!(f, "; {damaged} DAMAGED logs or index files: replace those nodes, one at a time")?;
        }
        match all_read_ms {
            0 if self.nodes.iter().any(|node| node.reached && node.last.is_none()) => {
                f.write_str("; some nodes have never finished a scrub")?
            }
            0 => f.write_str("; the last scrub of some nodes is unknown")?,
            ms => write!(f, "; all nodes have finished a scrub since {}", timestamp::format(*ms))?,
        }
        self.nodes.iter().try_for_each(|node| write!(f, "\n{node}"))?;
        self.lost
            .iter()
            .try_for_each(|object| write!(f, "\nLOST: no node can supply or rebuild the data of {object}"))?;
        if self.lost.len() >= NAMED_PER_SHARD {
            write!(f, "\nMore objects may be lost: a node names at most {NAMED_PER_SHARD} of each shard at a time.")?;
        }
        Ok(())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeScrub {
    pub node: String,
    pub reached: bool,
    /// The findings of the running scrub so far.
    pub running: Option<ScrubFindings>,
    /// The findings of the last finished scrub.
    pub last: Option<ScrubFindings>,
    /// Some of the objects whose data this node needs and no node can supply or rebuild.
    #[serde(default)]
    pub lost: Vec<String>,
}

impl std::fmt::Display for NodeScrub {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { node, reached, running, last, .. } = self;
        if !reached {
            return write!(f, "{node}: does not respond");
        }
        let tell = |f: &mut std::fmt::Formatter<'_>, found: &ScrubFindings| {
            let ScrubFindings { blobs, bytes, corrupt, missing, repaired, log_entries, index_files, .. } = found;
            write!(f, "{blobs} blobs, {bytes} bytes, {corrupt} corrupt, {missing} missing, {repaired} repaired")?;
            write!(f, ", {log_entries} log entries, {index_files} index files")?;
            match (found.log_damaged, found.index_damaged) {
                (0, 0) => Ok(()),
                (log, index) => write!(f, ", DAMAGED: {log} logs, {index} index files"),
            }
        };
        write!(f, "{node}: ")?;
        if let Some(running) = running {
            f.write_str("running: ")?;
            tell(f, running)?;
            f.write_str("; ")?;
        }
        match last {
            Some(last) => {
                let took = last.finished_ms.saturating_sub(last.started_ms);
                f.write_str("last: ")?;
                tell(f, last)?;
                write!(f, ", took {:.1} s", took as f64 / 1000.0)
            }
            None => f.write_str("no scrub has finished yet"),
        }
    }
}

/// What a scrub has found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScrubFindings {
    /// The start time, in Unix milliseconds.
    pub started_ms: u64,
    /// The end time in Unix milliseconds, or 0 while the scrub is running.
    pub finished_ms: u64,
    pub blobs: u64,
    pub bytes: u64,
    /// Corrupt copies, which were queued for repair.
    pub corrupt: u64,
    /// Missing copies, which were queued for repair.
    pub missing: u64,
    /// The blobs that were repaired during the scrub.
    pub repaired: u64,
    /// The total size of the blobs to verify.
    pub total_bytes: u64,
    /// The number of log entries verified.
    pub log_entries: u64,
    /// The number of groups whose log is damaged.
    pub log_damaged: u64,
    /// The number of index files verified.
    pub index_files: u64,
    /// The number of damaged index files.
    pub index_damaged: u64,
}

impl From<ScrubReport> for ScrubFindings {
    fn from(report: ScrubReport) -> Self {
        let ScrubReport { started_ms, finished_ms, blobs, bytes, corrupt, missing, .. } = report;
        let ScrubReport { repaired, total_bytes, log_entries, log_damaged, index_files, index_damaged, .. } = report;
        Self {
            started_ms,
            finished_ms,
            blobs,
            bytes,
            corrupt,
            missing,
            repaired,
            total_bytes,
            log_entries,
            log_damaged,
            index_files,
            index_damaged,
        }
    }
}

/// Queries or starts the scrub of every node.
pub async fn on_all_nodes(cluster: &Cluster, order: ScrubCommand) -> Result<Vec<NodeScrub>, OperationError> {
    let view = cluster.known_view()?;
    let asks = view.layout().nodes.iter().map(|info| async {
        let state: Result<ScrubState, CallError> = cluster.call(info.id, SCRUB, &order, READ_TIMEOUT).await;
        let (reached, ScrubState { running, last }) = (state.is_ok(), state.unwrap_or_default());
        let ScrubState { running, last } = ScrubState::new(running, last);
        let lost: Vec<String> = match reached {
            true => cluster.call(info.id, SCRUB_LOST, &(), READ_TIMEOUT).await.unwrap_or_default(),
            false => Vec::new(),
        };
        let (running, last) = (running.map(Into::into), last.map(Into::into));
        NodeScrub { node: info.name.clone(), reached, running, last, lost }
    });
    Ok(join_all(asks).await)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(running: Option<ScrubFindings>, last: Option<ScrubFindings>) -> NodeScrub {
        NodeScrub { node: "n".to_owned(), reached: true, running, last, lost: Vec::new() }
    }

    #[test]
    fn a_lost_object_is_named_once() {
        let lacking = NodeScrub { lost: vec!["s3://photos/cat".to_owned()], ..node(None, None) };
        let text = ClusterScrub::of(vec![lacking.clone(), lacking, node(None, None)], 1).to_string();
        assert_eq!(text.matches("s3://photos/cat").count(), 1, "{text}");
    }

    #[test]
    fn a_scrub_that_never_ran_has_no_findings() {
        let last = ScrubState::new(None, Some(ScrubReport::schedule_start(500))).last.map(Into::into);
        let text = ClusterScrub::of(vec![node(None, last)], 900).to_string();
        assert_eq!(text, "scrub idle; some nodes have never finished a scrub\nn: no scrub has finished yet");
    }

    #[test]
    fn the_cluster_is_the_sum_of_its_nodes() {
        let report = |started_ms, finished_ms, bytes| {
            let report = ScrubReport { started_ms, finished_ms, bytes, total_bytes: 4000, ..ScrubReport::default() };
            ScrubFindings::from(ScrubReport { corrupt: 1, missing: 2, repaired: 3, index_damaged: 1, ..report })
        };
        let (old, newer) = (report(0, 500, 4000), report(0, 900, 4000));
        let idle = ClusterScrub::of(vec![node(None, Some(old.clone())), node(None, Some(newer))], 9999);
        assert_eq!((idle.state.as_str(), idle.percent, idle.all_read_ms), ("idle", 100, 500));
        assert_eq!((idle.bad, idle.repaired, idle.damaged), (6, 6, 2));
        let mut silent = node(None, None);
        silent.reached = false;
        let busy = ClusterScrub::of(vec![node(Some(report(1000, 0, 1000)), Some(old)), silent.clone()], 3000);
        assert_eq!((busy.state.as_str(), busy.running, busy.reached, busy.percent), ("running", 1, 1, 25));
        assert_eq!((busy.bytes_per_second, busy.bad, busy.all_read_ms), (500, 3, 0));
        let text = busy.to_string();
        assert!(text.contains("running on 1 of 2 nodes, 25 %") && text.contains("DAMAGED"), "{text}");
        assert_eq!(ClusterScrub::of(vec![silent], 1).state, "unknown");
    }
}
