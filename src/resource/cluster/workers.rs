//! The background workers of every node and gateway.

use std::time::Duration;

use futures::future::{join, join_all};
use holdfast_replica::protocol::WORKERS;
use holdfast_wire::encryption::key_report::KeyReport;
use holdfast_wire::error::CallError;
use holdfast_wire::worker::WorkerStatus;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::{Cluster, OperationError, READ_TIMEOUT};
use crate::command::table::table;

const COLUMNS: [&str; 7] = ["WORKER", "STATE", "LAST RUN", "INTERVAL", "THROTTLE", "ERRORS", "PROGRESS"];
const OLDER_RELEASE: &str = "runs an older release that does not report its workers";
const INCOMPLETE: &str =
    "gateways may be missing: too many voters of the root group are down, slow, just started, or on an older release";

/// The background workers of all nodes and gateways.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterWorkers {
    pub nodes: Vec<NodeWorkers>,
    /// The gateways that have reported in the last 30 seconds, including those in a node's process. Sorted by name.
    #[serde(default)]
    pub gateways: Vec<GatewayWorkers>,
    /// Whether a majority of the root group has listed its gateways. If not, some may be missing.
    #[serde(default)]
    pub gateways_complete: bool,
}

/// The background workers of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeWorkers {
    pub node: String,
    pub state: WorkersAvailability,
    /// Why the node did not list its workers. Null if `state` is `up`.
    pub error: Option<String>,
    /// Sorted by name. Empty unless `state` is `up`.
    pub workers: Vec<WorkerReport>,
}

/// The background workers of one gateway, as of its last report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GatewayWorkers {
    /// The gateway's node name, or else its host name.
    pub gateway: String,
    /// Distinguishes gateways of the same name. It begins with the S3 listen address.
    pub instance: String,
    /// Milliseconds since the report, which is repeated every 10 seconds. The ages in `workers` exclude this time.
    pub report_age_ms: u64,
    /// Sorted by name. Null if the gateway runs a release that does not report its workers.
    pub workers: Option<Vec<WorkerReport>>,
}

/// Whether a node has listed its workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WorkersAvailability {
    /// The node has responded.
    Up,
    /// The node is unreachable or is not running yet.
    Down,
    /// The node runs a release that does not report its workers.
    OlderRelease,
}

/// The status of one background worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WorkerReport {
    pub name: String,
    /// Whether the worker is running a round. Otherwise it is idle.
    pub busy: bool,
    /// What the running round is doing, if the worker reports that.
    pub progress: Option<String>,
    /// Milliseconds since the last round ended. Null until the first one has.
    pub last_run_age_ms: Option<u64>,
    /// The time between rounds in milliseconds. Null if only events start a round.
    pub interval_ms: Option<u64>,
    /// How the worker limits its load. Null if it does not.
    pub throttle: Option<String>,
    /// The number of errors since the process started.
    pub errors: u64,
    /// The most recent error, even if later rounds have succeeded.
    pub last_error: Option<String>,
    /// Milliseconds since that error.
    pub last_error_age_ms: Option<u64>,
}

impl From<WorkerStatus> for WorkerReport {
    fn from(status: WorkerStatus) -> Self {
        let WorkerStatus { name, busy, progress, last_run_age_ms, errors, last_error, interval_ms, throttle } = status;
        let (last_error, last_error_age_ms) = last_error.map(|error| (error.message, error.age_ms)).unzip();
        Self { name, busy, progress, last_run_age_ms, interval_ms, throttle, errors, last_error, last_error_age_ms }
    }
}

impl NodeWorkers {
    fn of(node: String, response: Result<Vec<WorkerStatus>, CallError>) -> Self {
        let (state, error) = match &response {
            Ok(_) => (WorkersAvailability::Up, None),
            Err(error) => (WorkersAvailability::Down, Some(format!("is down: {error}"))),
        };
        Self { node, state, error, workers: response.unwrap_or_default().into_iter().map(Into::into).collect() }
    }
}

impl GatewayWorkers {
    fn of((report, age): (KeyReport, Duration)) -> Self {
        let workers = report.workers.map(|workers| workers.into_iter().map(Into::into).collect());
        Self { gateway: report.gateway, instance: report.listen, report_age_ms: age.as_millis() as u64, workers }
    }
}

/// Queries every node concurrently. This needs no quorum.
pub async fn collect(cluster: &Cluster) -> Result<ClusterWorkers, OperationError> {
    let view = cluster.known_view()?;
    let requests = view.layout().nodes.iter().map(|info| async {
        NodeWorkers::of(info.name.clone(), cluster.call(info.id, WORKERS, &(), READ_TIMEOUT).await)
    });
    let (nodes, found) = join(join_all(requests), cluster.gateway_workers()).await;
    let gateways = found.reports.into_iter().map(GatewayWorkers::of).collect();
    Ok(ClusterWorkers { nodes, gateways, gateways_complete: found.complete })
}

/// Formats the workers of the nodes, and then those of the gateways.
pub fn text(all: &ClusterWorkers) -> String {
    nodes_text(&all.nodes) + &gateways_text(&all.gateways, all.gateways_complete)
}

/// A table, followed by a line for each last error and each node that did not list its workers.
fn nodes_text(nodes: &[NodeWorkers]) -> String {
    let workers = || nodes.iter().flat_map(|node| node.workers.iter().map(|worker| (&node.node, worker)));
    let rows = workers().map(|(node, worker)| row(vec![node.clone()], worker, "ago"));
    let table = table(["NODE"].into_iter().chain(COLUMNS), rows);
    let errors = workers().filter_map(|(node, worker)| last_error(node, worker, "ago"));
    let missing = nodes.iter().filter_map(|node| Some(format!("{} {}\n", node.node, node.error.as_ref()?)));
    table + &paragraph(errors.chain(missing).collect())
}

/// The same for gateways, whose ages count from their reports.
fn gateways_text(gateways: &[GatewayWorkers], complete: bool) -> String {
    let (mut rows, mut errors, mut missing) = (Vec::new(), String::new(), String::new());
    for GatewayWorkers { gateway, instance, report_age_ms, workers } in gateways {
        let is_ambiguous = gateways.iter().any(|other| other.gateway == *gateway && other.instance != *instance);
        let name = if is_ambiguous { format!("{gateway} ({instance})") } else { gateway.clone() };
        for worker in workers.iter().flatten() {
            rows.push(row(vec![name.clone(), format!("{} ago", duration(*report_age_ms))], worker, "before"));
            errors.extend(last_error(&format!("gateway {name}"), worker, "before the report"));
        }
        missing.extend(workers.is_none().then(|| format!("gateway {name} {OLDER_RELEASE}\n")));
    }
    missing.extend((!complete).then(|| format!("{INCOMPLETE}\n")));
    let table = (!rows.is_empty()).then(|| table(["GATEWAY", "REPORTED"].into_iter().chain(COLUMNS), rows));
    paragraph(table.unwrap_or_default()) + &paragraph(errors + &missing)
}

/// Appends the [`COLUMNS`] of a worker to `cells`. `suffix` follows an age.
fn row(mut cells: Vec<String>, worker: &WorkerReport, suffix: &str) -> Vec<String> {
    cells.extend([
        worker.name.clone(),
        if worker.busy { "busy" } else { "idle" }.to_owned(),
        worker.last_run_age_ms.map_or("never".to_owned(), |ms| format!("{} {suffix}", duration(ms))),
        worker.interval_ms.map_or("-".to_owned(), duration),
        worker.throttle.clone().unwrap_or("-".to_owned()),
        worker.errors.to_string(),
        worker.progress.clone().unwrap_or_default(),
    ]);
    cells
}

fn last_error(process: &str, worker: &WorkerReport, suffix: &str) -> Option<String> {
    let (error, age) = (worker.last_error.as_ref()?, duration(worker.last_error_age_ms?));
    Some(format!("{process} {}: last error {age} {suffix}: {error}\n", worker.name))
}

/// Puts an empty line before a text that is not empty.
fn paragraph(text: String) -> String {
    if text.is_empty() { text } else { format!("\n{text}") }
}

/// Formats milliseconds in a unit that suits their size.
pub fn duration(ms: u64) -> String {
    match ms {
        0..1000 => format!("{ms} ms"),
        1000..120_000 => format!("{} s", ms / 1000),
        120_000..7_200_000 => format!("{} min", ms / 60_000),
        _ => format!("{} h", ms / 3_600_000),
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::worker::WorkerError;

    use super::*;

    #[test]
    fn the_text_shows_last_errors_and_names_a_node_that_is_down() {
        let gc = WorkerStatus {
            name: "gc".to_owned(),
            busy: true,
            progress: Some("group 2".to_owned()),
            last_run_age_ms: Some(14_200),
            errors: 3,
            last_error: Some(WorkerError { message: "group 1: no quorum".to_owned(), age_ms: 300_000 }),
            interval_ms: Some(15_000),
            throttle: None,
        };
        let nodes = vec![
            NodeWorkers::of("n1".to_owned(), Ok(vec![gc])),
            NodeWorkers::of("n3".to_owned(), Err(CallError::Unreachable { reason: "refused".to_owned() })),
        ];
        let text = text(&ClusterWorkers { nodes, gateways: Vec::new(), gateways_complete: true });
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines[1].split_whitespace().collect::<Vec<_>>().join(" "), "n1 gc busy 14 s ago 15 s - 3 group 2");
        assert_eq!(lines[3], "n1 gc: last error 5 min ago: group 1: no quorum");
        assert!(lines[4].starts_with("n3 is down"), "{text}");
    }

    #[test]
    fn the_text_gives_the_age_of_each_report_and_names_what_is_unknown_about_gateways() {
        let kms = WorkerStatus {
            name: "kms".to_owned(),
            busy: false,
            progress: None,
            last_run_age_ms: Some(300),
            errors: 2,
            last_error: Some(WorkerError { message: "sealed".to_owned(), age_ms: 300 }),
            interval_ms: Some(5000),
            throttle: None,
        };
        let gateway = |name: &str, listen: &str, workers| {
            let report = KeyReport { gateway: name.into(), listen: listen.into(), workers, ..KeyReport::default() };
            GatewayWorkers::of((report, Duration::from_secs(7)))
        };
        let gateways =
            vec![gateway("a", ":1", Some(vec![kms])), gateway("b", ":1", None), gateway("b", ":2", Some(Vec::new()))];
        let text = text(&ClusterWorkers { nodes: Vec::new(), gateways, gateways_complete: false });
        let lines: Vec<_> = text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        let expected = [
            "GATEWAY REPORTED WORKER STATE LAST RUN INTERVAL THROTTLE ERRORS PROGRESS",
            "a 7 s ago kms idle 300 ms before 5 s - 2",
            "",
            "gateway a kms: last error 300 ms before the report: sealed",
            "gateway b (:1) runs an older release that does not report its workers",
            INCOMPLETE,
        ];
        assert_eq!(lines[2..], expected, "{text}");
    }
}
