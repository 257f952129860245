//! Raises the format of the root group, which is that of the cluster. The shards [follow](crate::task::format).

use holdfast_wire::error::CallError;
use holdfast_wire::format::BASELINE;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::request::{Response, RootRefusal};
use tokio::time::Instant;

use super::Coordinator;

/// Raises the cluster to `format`, if `checked` names all of its nodes. The caller has confirmed that those read it.
pub async fn finalize(
    coordinator: &Coordinator,
    format: u8,
    checked: Vec<NodeId>,
    deadline: Instant,
) -> Result<Response, CallError> {
    if format > coordinator.format.newest() {
        return Err(CallError::Malformed { reason: format!("the root group's leader does not read format {format}") });
    }

    let root = coordinator.member.group(GroupId::ROOT)?;
    root.leadership()?;
    root.confirm(deadline).await?;
    if root.index().format() >= format {
        return Ok(Response::Done);
    }
    if let Some(unchecked) = root.index().layout().nodes.into_iter().find(|node| !checked.contains(&node.id)) {
        return Ok(Response::RootRefused(RootRefusal::UncheckedNode(unchecked.name)));
    }

    root.raise_format(format.max(BASELINE), deadline).await?;
    tracing::info!(format, "finalized the upgrade; a rollback to an older format is no longer possible");
    Ok(Response::Done)
}
