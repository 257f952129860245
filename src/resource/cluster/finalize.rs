//! `holdfast cluster finalize`: raises the cluster's [format](holdfast_wire::format) once every process reads the new one.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use futures::future::join_all;
use holdfast_replica::protocol::FORMAT_REPORT;
use holdfast_wire::error::CallError;
use holdfast_wire::format::{FormatReport, NEWEST, PREVIOUS_BASELINE};
use holdfast_wire::heartbeat::NodeInfo;
use holdfast_wire::id::GroupId;
use holdfast_wire::request::RootRequest;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::admin::AdminError;
use crate::admin::client::{AdminClient, ClientError};
use crate::cluster::status::format::FormatView;
use crate::cluster::{Cluster, OperationError};
use crate::command::api::ApiConnection;
use crate::command::confirm::confirm;
use crate::command::print::Stream::Stderr;
use crate::command::{CommandError, CommandResult, failed};

pub const FINALIZE_PATH: &str = "/v1/cluster/finalize";

const UNKNOWN_OUTCOME: &str = "the cluster may have been finalized, so repeat the command and do not roll back";

const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// A request to finalize an upgrade.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FinalizeRequest {
    /// The format that the cluster must have at least. By default it is the newest of the responding release.
    #[serde(default)]
    pub format: Option<u8>,
    /// Only check that the cluster can be finalized.
    #[serde(default)]
    pub dry_run: bool,
}

/// The result of finalizing.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Finalized {
    /// The cluster's format before the request.
    pub previous: u8,
    /// Its format afterwards, or the one that it would have after a dry run.
    pub format: u8,
    pub dry_run: bool,
}

/// A node, and its response to [`FORMAT_REPORT`].
type NodeReport<'a> = (&'a NodeInfo, Result<FormatReport, CallError>);

/// Raises the cluster's format. It can be repeated, also after a failure.
pub async fn finalize(cluster: &Cluster, request: FinalizeRequest) -> Result<Finalized, AdminError> {
    let FinalizeRequest { format, dry_run } = request;
    let format = format.unwrap_or(NEWEST);
    if format > NEWEST {
        return Err(AdminError::conflict(format!(
            "cannot finalize format {format}: the responding process reads formats up to {NEWEST}; upgrade it first"
        )));
    }

    let view = cluster.view().ok_or(OperationError::NoView)?;
    let previous = known_format(cluster);
    if previous >= format {
        return Ok(Finalized { previous, format: previous, dry_run });
    }

    let nodes = &view.layout.nodes;
    let mut obstacles = obstacles(&ask_nodes(cluster, nodes, previous).await, format);
    // A copy-on-write file system needs space even to overwrite the directory's format.
    let full =
        view.heartbeats.iter().map(|(it, _)| it).filter(|it| it.full && nodes.iter().any(|node| node.id == it.node.id));
    obstacles.extend(full.map(|heartbeat| format!("node {} has a full disk", heartbeat.node.name)));
    if !obstacles.is_empty() {
        return Err(AdminError::conflict(format!("cannot finalize format {format}: {}", obstacles.join("; "))));
    }

    if !dry_run {
        commit(cluster, nodes, format).await?;
    }
    Ok(Finalized { previous, format, dry_run })
}

async fn commit(cluster: &Cluster, nodes: &[NodeInfo], format: u8) -> Result<(), AdminError> {
    cluster.require_quorum(GroupId::ROOT)?;
    let checked = nodes.iter().map(|node| node.id).collect();
    cluster.change_root(RootRequest::Finalize { format, checked }).await.map_err(|error| match error {
        OperationError::Refused(_) => AdminError::conflict(error.to_string()),
        error => AdminError::from(OperationError::Unanswered(format!("{error}; {UNKNOWN_OUTCOME}"))),
    })?;

    // Heartbeats bring the new format to a node that misses this message.
    ask_nodes(cluster, nodes, format).await;

    // The status of this process must not go on promising a rollback.
    let deadline = Instant::now() + REPORT_TIMEOUT;
    while known_format(cluster) < format && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// The format that the cluster is known to have, or to be getting without a command, whichever release leads it.
pub fn known_format(cluster: &Cluster) -> u8 {
    let reported = cluster.view().and_then(|view| FormatView::of(&view));
    reported.map_or(PREVIOUS_BASELINE, |format| format.current.max(PREVIOUS_BASELINE))
}

/// Tells the nodes the cluster's committed format, and collects their reports.
async fn ask_nodes<'a>(cluster: &Cluster, nodes: &'a [NodeInfo], cluster_format: u8) -> Vec<NodeReport<'a>> {
    let calls = nodes.iter().map(|node| cluster.call(node.id, FORMAT_REPORT, &cluster_format, REPORT_TIMEOUT));
    nodes.iter().zip(join_all(calls).await).collect()
}

/// Names every node and gateway that may not read `format`.
fn obstacles(reports: &[NodeReport<'_>], format: u8) -> Vec<String> {
    let mut obstacles = Vec::new();
    let mut callers = BTreeSet::new();
    let mut gateways = BTreeSet::new();
    for (NodeInfo { name, .. }, report) in reports {
        match report {
            // The node's older callers are one release behind it, so they read the format too.
            Ok(report) if report.newest > format => {}
            Ok(report) if report.newest == format => {
                callers.extend(report.older_callers.iter().map(ToString::to_string));
                gateways.extend(&report.older_gateways);
            }
            Ok(_) => obstacles.push(format!("node {name} runs an older release")),
            Err(error) => obstacles.push(format!("node {name} is down ({error})")),
        }
    }

    // A gateway's report outlives it, so only a connection shows that an older process still runs.
    if !callers.is_empty() {
        obstacles.extend(gateways.iter().map(|gateway| format!("gateway {gateway} runs an older release")));
        obstacles.push(format!("an older release is connected from {}", Vec::from_iter(callers).join(", ")));
    }
    obstacles
}

/// Finalize an upgrade by raising the data format; afterwards you cannot roll back
#[derive(Debug, Args)]
pub struct FinalizeArgs {
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
    /// Check that every node and gateway is upgraded, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Data format that the cluster must have at least [default: the newest]
    #[arg(long = "format", value_name = "N", value_parser = clap::value_parser!(u8).range(1..))]
    data_format: Option<u8>,
    /// Keep trying for this many seconds while a process is older or a node is down
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    wait: u32,
}

impl FinalizeArgs {
    pub async fn run(self, api: &ApiConnection) -> CommandResult {
        let deadline = Instant::now() + Duration::from_secs(self.wait.into());
        // Without a number, a process of the previous release would report success for its own newest format.
        let format = self.data_format.unwrap_or(NEWEST);
        let request = FinalizeRequest { format: Some(format), dry_run: self.dry_run };

        if !self.yes && !self.dry_run {
            let planned = send(&api.client, FinalizeRequest { dry_run: true, ..request }, deadline).await?;
            let Finalized { previous, format, .. } = planned;
            let release = if format < NEWEST { "a release with an older format" } else { "the previous release" };
            let effect = format!("You cannot roll back to {release} afterwards");
            if format > previous && !confirm(&format!("{effect}.\nRaise the data format from {previous} to {format}?"))
            {
                return Err(failed(format!("nothing was changed. {effect}; confirm it with --yes")));
            }
        }

        api.output.print(&send(&api.client, request, deadline).await?, text)
    }
}

/// Repeats the request until it succeeds or `deadline` has passed. During a rollout, any error may be temporary.
async fn send(client: &AdminClient, request: FinalizeRequest, deadline: Instant) -> Result<Finalized, CommandError> {
    let mut last_reason = String::new();
    let mut may_have_committed = false;
    loop {
        let error = match client.request(FINALIZE_PATH, &request).await {
            Ok(finalized) => return Ok(finalized),
            Err(error) => error,
        };

        let reason = error.to_string();
        let is_unanswered = matches!(error, ClientError::Unreachable { .. } | ClientError::UnexpectedResponse { .. });
        may_have_committed |= !request.dry_run && (is_unanswered || reason.contains(UNKNOWN_OUTCOME));

        if Instant::now() + RETRY_DELAY >= deadline {
            if may_have_committed && !reason.contains(UNKNOWN_OUTCOME) {
                return Err(failed(format!("{reason}; {UNKNOWN_OUTCOME}")));
            }
            return Err(error.into());
        }

        if reason != last_reason {
            Stderr.line(format!("waiting: {reason}"));
        }
        last_reason = reason;
        sleep(RETRY_DELAY).await;
    }
}

fn text(&Finalized { previous, format, dry_run }: &Finalized) -> String {
    if format == previous {
        format!("the cluster already has format {format}\n")
    } else if dry_run {
        format!("every node and gateway is upgraded; finalizing would raise the format from {previous} to {format}\n")
    } else if format < NEWEST {
        format!("the cluster has format {format}; a rollback to a release with an older format is no longer possible\n")
    } else {
        format!("the cluster has format {format}; a rollback is no longer possible\n")
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::format::BASELINE;

    use super::*;
    use crate::cluster::status::tests::healthy;
    use crate::cluster::tests::cluster;

    fn upgraded(callers: &[&str], gateways: &[&str]) -> Result<FormatReport, CallError> {
        Ok(FormatReport {
            newest: NEWEST,
            older_callers: callers.iter().map(|address| address.parse().unwrap()).collect(),
            older_gateways: gateways.iter().map(ToString::to_string).collect(),
        })
    }

    fn obstacles_of(responses: [Result<FormatReport, CallError>; 3]) -> Vec<String> {
        obstacles(&healthy().layout.nodes.iter().zip(responses).collect::<Vec<_>>(), NEWEST)
    }

    #[test]
    fn every_older_process_and_every_silent_node_is_named() {
        let older = upgraded(&[], &[]).map(|report| FormatReport { newest: BASELINE, ..report });
        let down = CallError::Unreachable { reason: "connection refused".to_owned() };
        assert_eq!(
            obstacles_of([upgraded(&["10.0.0.9"], &["g1 (0.0.0.0:9000)"]), older, Err(down.clone())]),
            [
                "node n2 runs an older release",
                &format!("node n3 is down ({down})"),
                "gateway g1 (0.0.0.0:9000) runs an older release",
                "an older release is connected from 10.0.0.9",
            ]
        );
    }

    #[test]
    fn the_report_of_a_gateway_that_has_stopped_is_no_obstacle() {
        assert_eq!(obstacles_of([upgraded(&[], &["g1"]), upgraded(&[], &[]), upgraded(&[], &[])]), [""; 0]);
    }

    #[test]
    fn the_previous_release_is_no_obstacle_to_its_own_format() {
        let previous =
            |callers: &[&str]| upgraded(callers, &[]).map(|report| FormatReport { newest: BASELINE, ..report });
        let responses = [upgraded(&["10.0.0.2"], &["g1"]), previous(&[]), previous(&["10.0.0.9"])];
        let view = healthy();
        let reports: Vec<_> = view.layout.nodes.iter().zip(responses).collect();

        assert_eq!(obstacles(&reports, BASELINE), ["an older release is connected from 10.0.0.9"]);
    }

    #[tokio::test]
    async fn a_cluster_that_the_previous_release_has_not_finalized_is_not_taken_for_finalized() {
        let mut view = healthy();
        view.heartbeats[0].0.cluster_format = Some(PREVIOUS_BASELINE);

        assert_eq!(known_format(&cluster(Some(view))), PREVIOUS_BASELINE);
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_disk_is_an_obstacle() {
        let mut view = healthy();
        view.heartbeats[1].0.full = true;

        let refused = finalize(&cluster(Some(view)), FinalizeRequest { format: None, dry_run: true }).await;
        assert!(refused.unwrap_err().to_string().ends_with("; node n2 has a full disk"));
    }

    #[tokio::test]
    async fn a_format_that_the_cluster_has_needs_no_node_and_an_unknown_one_is_refused() {
        let mut view = healthy();
        view.heartbeats[0].0.cluster_format = Some(NEWEST);
        let cluster = cluster(Some(view));

        for format in [None, Some(BASELINE), Some(NEWEST)] {
            let finalized = finalize(&cluster, FinalizeRequest { format, dry_run: false }).await.unwrap();
            assert_eq!(finalized, Finalized { previous: NEWEST, format: NEWEST, dry_run: false });
        }

        let refused = finalize(&cluster, FinalizeRequest { format: Some(NEWEST + 1), dry_run: false }).await;
        assert!(refused.unwrap_err().to_string().contains(&format!("reads formats up to {NEWEST}")));
    }
}
