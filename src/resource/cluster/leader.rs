//! Leadership transfer.

use std::sync::Arc;

use holdfast_cluster::membership::NodeLink;
use holdfast_wire::error::CallError;
use holdfast_wire::id::GroupId;
use holdfast_wire::request::Request;
use holdfast_wire::service::Body;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::cluster::{Cluster, OperationError, WRITE_TIMEOUT, node_of, status};

/// A request to transfer the leadership of a group.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TransferLeader {
    pub group: u32,
    /// The name or id of the voter that should lead.
    pub node: String,
}

/// Transfers the leadership of a group to a voter, given by name or id. If another voter becomes the leader in the
/// meantime, the request goes to that one.
pub async fn transfer(cluster: &Cluster, group: GroupId, node: &str) -> Result<(), OperationError> {
    let view = cluster.view().ok_or(OperationError::NoView)?;
    let to = node_of(&view, node)?;
    let place = view.layout.map.group(group).ok_or(OperationError::NoSuchGroup(group))?;
    if !place.voters.contains(&to) {
        return Err(OperationError::NotAVoter { node: to, group });
    }
    cluster.require_quorum(group)?;
    let attempt = |leader: Arc<NodeLink>, _| async move {
        if cluster.view().is_some_and(|view| status::leader(&view, group) == Some(to)) {
            return Ok(Ok(()));
        }
        let (answer, _open) = leader.call(Request::TransferLeader { group, to }, Body::empty());
        match answer.await {
            Err(error @ CallError::NotLeader { .. }) => Err(error),
            // Each attempt pauses writes, so a failed one is not retried.
            answer => Ok(answer.map(drop)),
        }
    };
    let done = cluster.router.at_leader(group, WRITE_TIMEOUT, Instant::now() + WRITE_TIMEOUT, attempt).await;
    done.flatten().map_err(|error| OperationError::of(group, error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::status::tests::healthy;
    use crate::cluster::tests::cluster;
    use holdfast_wire::id::NodeId;

    #[tokio::test]
    async fn a_transfer_is_checked_against_the_view_first() {
        let shard = GroupId(1);
        assert_eq!(transfer(&cluster(None), shard, "n1").await, Err(OperationError::NoView));
        let well = cluster(Some(healthy()));
        assert_eq!(transfer(&well, GroupId(9), "n1").await, Err(OperationError::NoSuchGroup(GroupId(9))));
        assert_eq!(transfer(&well, shard, "n9").await, Err(OperationError::NoSuchNode("n9".to_owned())));
        assert_eq!(transfer(&well, shard, "n2").await, Ok(()), "it is already the leader");
        assert_eq!(transfer(&well, shard, "2").await, Ok(()), "by id");

        let mut view = healthy();
        view.layout.map.groups[1].voters.pop();
        let refused = transfer(&cluster(Some(view)), shard, "n3").await;
        assert_eq!(refused, Err(OperationError::NotAVoter { node: NodeId(3), group: shard }));
    }
}
