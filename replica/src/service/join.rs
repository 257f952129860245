//! Places the copies of a joining node, on the root leader.
//!
//! Applying a join gives the node provisional votes without regard to failure domains or space, as in every release. The leader
//! reviews them twice: before the join, so that a refusal changes nothing, and after it, to correct the shard map. The
//! node learns its ID only then, so it receives no data for a vote that it loses. If the leader dies in between, the
//! node repeats its request and the next leader corrects the map.

use std::sync::Arc;

use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::{Layout, NodeInfo};
use holdfast_wire::id::{GroupId, NodeId, RequestId};
use holdfast_wire::request::{JoinReport, Response, RootRequest, TrailingField};
use tokio::time::Instant;

use super::Handler;
use super::place::{ClusterReports, take_turn};
use crate::coordinator;
use crate::coordinator::voters::set_voters;
use crate::index::add_node;
use crate::plan::NodeReport;
use crate::plan::admit::{JoiningNode, admit};
use crate::plan::targets::PlanInput;
use crate::task::plan::{index_density, index_sharers};

/// Handles the join of a node that has reported its failure domain and its disk.
pub async fn handle(
    handler: &Handler,
    request: RequestId,
    node: NodeInfo,
    report: JoinReport,
    deadline: Instant,
) -> Result<Response, CallError> {
    // A replacement waits here until every shard has a leader, which reports the shard's size.
    coordinator::join::check(&handler.member, &node, deadline).await?;
    let _placing = take_turn(handler, deadline).await?;
    let root = handler.member.group(GroupId::ROOT)?;
    let mut preview = Arc::unwrap_or_clone(root.index().root().unwrap_or_default());
    let id = add_node(&mut preview, node.clone(), true);
    // The preview leaves out the votes that only an old data format gives, in groups that are short of voters.
    let is_short = |voters: &[NodeId]| voters.len() < usize::from(preview.replicas);
    let may_vote = preview.layout.map.groups.iter().any(|place| place.voters.contains(&id) || is_short(&place.voters));
    let join = RootRequest::Join { request, node, report: TrailingField(None) };
    let join = || Box::pin(coordinator::request::handle(&handler.coordinator, join, deadline));
    if !may_vote {
        return join().await;
    }
    let reports = ClusterReports::collect(handler, &preview.layout).await?;
    let usable = match report.disk_total {
        0 => f64::INFINITY,
        total => report.disk_free.saturating_sub(handler.custody.blobs.reserve(total)) as f64,
    };
    let (density, index_disk) = (index_density(&reports.samples), report.index_disk.0);
    let usable = usable.min(density.usable(index_disk));
    let index_room = density.room(index_disk, index_sharers(&reports.samples, index_disk, &report.domain()) + 1);
    let review = |layout: &Layout, id: NodeId| {
        let nodes = [&reports.nodes[..], &[NodeReport { index_room, ..NodeReport::joining(id, &report) }]].concat();
        let input = PlanInput { nodes: &nodes, ..reports.input(layout) };
        admit(input, JoiningNode { id, usable }, root.index().erasure().enabled).map_err(CallError::unavailable)
    };
    review(&preview.layout, id)?;
    let response = join().await?;
    if let Response::Joined { node: id, .. } = response {
        let changes = review(&root.index().layout(), id)?;
        set_voters(&handler.coordinator, changes, "a joining node is not the place for a copy", deadline).await?;
    }
    Ok(response)
}
