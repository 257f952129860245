//! `holdfast cluster remove`, which can be interrupted and continued.

use std::collections::BTreeSet;

use tokio::time::sleep;

use super::POLL_INTERVAL;
use crate::admin::client::AdminClient;
use crate::cluster::RemovalRisk;
use crate::cluster::status::drain::DrainProgress;
use crate::cluster::status::{ClusterStatus, NodeView};
use crate::command::confirm::confirm;
use crate::command::print::Stream::{Stderr, Stdout};
use crate::command::progress::ReportThrottle;
use crate::command::{CommandError, failed};
use crate::resource::node::routes::removal_progress_path;
use crate::resource::node::{RemoveNode, safety};

/// Repeats `request` until the node is removed. Asks for confirmation if that costs a group its fault tolerance.
pub async fn run(client: &AdminClient, mut request: RemoveNode) -> Result<(), CommandError> {
    let status = client.status().await?;
    if status.node(&request.node).is_none() {
        let id = running_leaver(&status, &request.node)?;
        print_how_to_resume(id, request.lose_data);
        return finish(client, id, request.lose_data).await;
    }

    let leaving = status.node(&request.node).ok_or_else(|| failed(format!("node {} does not exist", request.node)))?;
    if let Err(costs @ RemovalRisk::LastSpare { .. }) = safety::check(&status, leaving)
        && !request.last_spare
        // The server refuses that removal in any case.
        && safety::fragments(&status, leaving, request.lose_data).is_ok()
    {
        request.last_spare = confirm(&format!("{costs}.\nRemove {} anyway?", leaving.name));
    }

    // Any request may delist the node, and its response may never arrive.
    print_how_to_resume(leaving.id, request.lose_data);
    let mut reporter = ReportThrottle::default();
    loop {
        match client.request("/v1/cluster/remove-node", &request).await? {
            DrainProgress::Removed { .. } => break,
            DrainProgress::Leaving { id, .. } => break wait_until_released(client, id, request.lose_data).await?,
            progress => report_and_pause(&mut reporter, &progress).await,
        }
    }
    Stdout.line(format!("{} is removed", leaving.name));

    // The removal has succeeded, even if the node that has responded so far is gone.
    if let Some(warning) = client.status().await.ok().and_then(|status| successor_warning(&status, leaving)) {
        Stderr.line(warning);
    }
    Ok(())
}

/// A removed node that restarts without data joins again, and may have taken shards while the command was waiting.
fn successor_warning(status: &ClusterStatus, removed: &NodeView) -> Option<String> {
    let NodeView { name, id, .. } =
        status.nodes.iter().find(|node| node.name == removed.name && node.id > removed.id)?;
    Some(format!("warning: {name} has joined again as node {id}. If that node uses the same disk, keep the disk."))
}

/// Continues the removal of a node that is no longer listed. The cluster keeps no names of such nodes, so `node` is an id.
pub async fn resume(client: &AdminClient, node: &str, lose_data: bool) -> Result<(), CommandError> {
    let id: u64 =
        node.parse().map_err(|_| failed("--resume needs the node id that the interrupted removal printed"))?;

    let status = client.status().await?;
    if let Some(NodeView { name, .. }) = status.nodes.iter().find(|node| node.id == id) {
        return Err(failed(format!("node {id} is still listed, as {name}: repeat the command that was interrupted")));
    }
    finish(client, id, lose_data).await
}

fn print_how_to_resume(id: u64, lose_data: bool) {
    let flags = if lose_data { "--resume --lose-data" } else { "--resume" };
    Stderr.line(format!(
        "If this command is interrupted, repeat it. If the node is no longer listed by then, run `holdfast cluster remove \
         {id} {flags}`."
    ));
}

/// The id of the running node with this name or id that a removal has delisted, and that still votes.
fn running_leaver(status: &ClusterStatus, text: &str) -> Result<u64, CommandError> {
    let by_name = status.leaving.iter().find(|node| node.name == text);
    let found = by_name.or_else(|| status.leaving.iter().find(|node| node.id.to_string() == text));
    found.map(|node| node.id).ok_or_else(|| {
        failed(format!(
            "node {text} does not exist. If its removal was interrupted, keep its disk until the command that the \
             removal printed has succeeded: `holdfast cluster remove ID --resume`"
        ))
    })
}

/// Waits until no group needs any delisted node. The handover test passes for a node that left long ago, so waiting
/// for `id` alone would let a mistyped id release the disk of a node that still votes.
async fn finish(client: &AdminClient, id: u64, lose_data: bool) -> Result<(), CommandError> {
    wait_until_released(client, id, lose_data).await?;

    let mut reporter = ReportThrottle::default();
    let status = loop {
        let status = client.status().await?;
        let Some(voter) = delisted_voter(&status) else { break status };
        report_and_pause(&mut reporter, &DrainProgress::Leaving { id: voter, waits: Vec::new() }).await;
    };

    let members: Vec<&str> = status.nodes.iter().map(|node| node.name.as_str()).collect();
    Stdout.line(format!("the removal of node {id} is complete, and these nodes remain: {}", members.join(", ")));
    Ok(())
}

/// A voter of some group that is no longer listed, whether or not it runs.
fn delisted_voter(status: &ClusterStatus) -> Option<u64> {
    let listed = BTreeSet::from_iter(status.nodes.iter().map(|node| node.id));
    status.groups.iter().flat_map(|group| &group.voters).copied().find(|voter| !listed.contains(voter))
}

/// Waits until no group needs the delisted node `id` or its disk.
async fn wait_until_released(client: &AdminClient, id: u64, lose_data: bool) -> Result<(), CommandError> {
    let mut reporter = ReportThrottle::default();
    loop {
        match client.get(&removal_progress_path(id, lose_data)).await? {
            DrainProgress::Removed { .. } => return Ok(()),
            progress => report_and_pause(&mut reporter, &progress).await,
        }
    }
}

async fn report_and_pause(reporter: &mut ReportThrottle, progress: &DrainProgress) {
    let text = progress.to_string();
    if reporter.is_due(&text) {
        Stderr.lines(&format!("{text}\n"));
    }
    sleep(POLL_INTERVAL).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::status::leaving::LeavingNodeView;
    use crate::cluster::status::tests::healthy;

    #[test]
    fn a_repeated_removal_continues_only_for_a_node_that_is_known_to_be_leaving() {
        let mut status = ClusterStatus::of(&healthy());
        status.leaving.push(LeavingNodeView { id: 7, name: "n4".to_owned(), groups: vec![0] });
        let id_of = |text| running_leaver(&status, text).map_err(|failure| failure.error.to_string());

        assert_eq!(["n4", "7"].map(id_of), [Ok(7), Ok(7)]);
        for mistyped in ["n5", "4"] {
            assert!(id_of(mistyped).unwrap_err().contains("keep its disk"), "{mistyped}");
        }
    }

    #[test]
    fn a_removal_warns_of_a_node_that_has_joined_again() {
        let mut status = ClusterStatus::of(&healthy());
        let removed = status.nodes[2].clone();
        assert_eq!(successor_warning(&status, &removed), None, "a stale status may still list it");

        status.nodes[2].id = 8;
        assert!(successor_warning(&status, &removed).is_some_and(|warning| warning.contains("as node 8")));
    }

    #[test]
    fn a_delisted_voter_is_found_without_its_id_or_its_heartbeat() {
        let mut view = healthy();
        assert_eq!(delisted_voter(&ClusterStatus::of(&view)), None);

        view.layout.nodes.pop();
        view.heartbeats.pop();
        assert_eq!(delisted_voter(&ClusterStatus::of(&view)), Some(3));
    }
}
