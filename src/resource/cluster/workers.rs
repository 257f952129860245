//! The background workers of every node.

use futures::future::join_all;
use holdfast_wire::error::CallError;
use holdfast_wire::worker::{WORKERS, WorkerStatus};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::{Cluster, OperationError, READ_TIMEOUT};
use crate::command::table::table;

/// The background workers of all nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterWorkers {
    pub nodes: Vec<NodeWorkers>,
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
    /// The number of errors since the node started.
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
            // That is how a node refuses a path that it does not know.
            Err(CallError::Malformed { .. }) => (
                WorkersAvailability::OlderRelease,
                Some("runs an older release that does not report its workers".to_owned()),
            ),
            Err(error) => (WorkersAvailability::Down, Some(format!("is down: {error}"))),
        };
        Self { node, state, error, workers: response.unwrap_or_default().into_iter().map(Into::into).collect() }
    }
}

/// Queries every node concurrently. This needs no quorum.
pub async fn of_all_nodes(cluster: &Cluster) -> Result<ClusterWorkers, OperationError> {
    let view = cluster.known_view()?;
    let requests = view.layout().nodes.iter().map(|info| async {
        NodeWorkers::of(info.name.clone(), cluster.call_node(info.id, WORKERS, &(), READ_TIMEOUT).await)
    });
    Ok(ClusterWorkers { nodes: join_all(requests).await })
}

/// Formats a table of workers, followed by a line for each last error and each node that did not list its workers.
pub fn text(all: &ClusterWorkers) -> String {
    let workers = || all.nodes.iter().flat_map(|node| node.workers.iter().map(|worker| (&node.node, worker)));
    let rows = workers().map(|(node, worker)| {
        vec![
            node.clone(),
            worker.name.clone(),
            if worker.busy { "busy" } else { "idle" }.to_owned(),
            worker.last_run_age_ms.map_or("never".to_owned(), |ms| format!("{} ago", duration(ms))),
            worker.interval_ms.map_or("-".to_owned(), duration),
            worker.throttle.clone().unwrap_or("-".to_owned()),
            worker.errors.to_string(),
            worker.progress.clone().unwrap_or_default(),
        ]
    });
    let table = table(["NODE", "WORKER", "STATE", "LAST RUN", "INTERVAL", "THROTTLE", "ERRORS", "PROGRESS"], rows);
    let errors = workers().filter_map(|(node, worker)| {
        let (error, age) = (worker.last_error.as_ref()?, duration(worker.last_error_age_ms?));
        Some(format!("{node} {}: last error {age} ago: {error}\n", worker.name))
    });
    let missing = all.nodes.iter().filter_map(|node| Some(format!("{} {}\n", node.node, node.error.as_ref()?)));
    let notes: String = errors.chain(missing).collect();
    if notes.is_empty() { table } else { format!("{table}\n{notes}") }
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
    fn the_text_shows_last_errors_and_tells_an_older_node_from_one_that_is_down() {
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
            NodeWorkers::of("n2".to_owned(), Err(CallError::Malformed { reason: "no such path: /workers".to_owned() })),
            NodeWorkers::of("n3".to_owned(), Err(CallError::Unreachable { reason: "refused".to_owned() })),
        ];
        let text = text(&ClusterWorkers { nodes });
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines[1].split_whitespace().collect::<Vec<_>>().join(" "), "n1 gc busy 14 s ago 15 s - 3 group 2");
        assert_eq!(lines[3], "n1 gc: last error 5 min ago: group 1: no quorum");
        assert!(lines[4].starts_with("n2 runs an older release") && lines[5].starts_with("n3 is down"), "{text}");
    }
}
