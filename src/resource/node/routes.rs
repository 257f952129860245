//! The routes of `/v1/cluster` that drain and remove nodes.

use std::sync::Arc;
use std::time::Duration;

use holdfast_replica::plan::targets::SharedZones;
use http::Method;
use tokio::time::{sleep, timeout};

use super::{DrainNode, RemovalOptions, RemoveNode};
use crate::admin::route::{Route, RouteRequest, RouteSpec};
use crate::admin::{Admin, AdminError};
use crate::cluster::OperationError;
use crate::cluster::status::drain::DrainProgress;

/// How long one request works on a removal. Clients give up after 15 seconds.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(13);
/// The pause between two steps of a removal.
const REMOVAL_INTERVAL: Duration = Duration::from_millis(200);

pub fn routes() -> Vec<Route> {
    vec![
        RouteSpec::new(
            Method::POST,
            "/v1/cluster/drain-node",
            "cluster drain",
            "Start or cancel the drain of a node; 409 if a group has no safe place on the other nodes",
        )
        .body::<DrainNode>()
        .empty(drain),
        RouteSpec::new(
            Method::GET,
            "/v1/cluster/drained",
            "cluster drained",
            "Check whether other nodes have all data of a node that is being drained or removed",
        )
        .query(&[
            ("node", "Node name or id"),
            ("removed", "Instead of `node`: the id of a node in the state `leaving`"),
            ("lose_data", "With `removed`: `true` waits only until no group has the node as a member"),
        ])
        .json(drained),
        RouteSpec::new(
            Method::POST,
            "/v1/cluster/remove-node",
            "cluster remove",
            "Drain a node and remove it from the cluster; 409 if a group needs it, or if its data is still \
             being copied",
        )
        .body::<RemoveNode>()
        .json(remove),
    ]
}

async fn drain(admin: Arc<Admin>, request: RouteRequest) -> Result<(), AdminError> {
    let DrainNode { node, drain, together_with, allow_shared_zones } = request.body()?;
    let nodes = [vec![node], together_with].concat();
    match (drain, &nodes[..]) {
        (true, _) => Ok(super::drain(&admin.cluster, &nodes, SharedZones::allowed_if(allow_shared_zones)).await?),
        (false, [node]) => Ok(super::cancel_drain(&admin.cluster, node).await?),
        (false, _) => Err(AdminError::invalid("`together_with` only starts drains: cancel them one by one")),
    }
}

async fn drained(admin: Arc<Admin>, request: RouteRequest) -> Result<DrainProgress, AdminError> {
    let lose_data = request.query("lose_data").is_some_and(|value| value == "true");
    match (request.query("node"), request.query("removed").map(|id| id.parse())) {
        (Some(node), None) => Ok(super::drained(&admin.cluster, &node).await?),
        (None, Some(Ok(id))) => Ok(super::removed(&admin.cluster, id, lose_data).await?),
        _ => Err(AdminError::invalid("specify either `node` (a name or id) or `removed` (an id)")),
    }
}

/// Where to request the progress of a node that is [`DrainProgress::Leaving`].
pub fn removal_progress_path(id: u64, lose_data: bool) -> String {
    let option = if lose_data { "&lose_data=true" } else { "" };
    format!("/v1/cluster/drained?removed={id}{option}")
}

/// Without `no_wait`, success means that the node's disk may be destroyed.
async fn remove(admin: Arc<Admin>, request: RouteRequest) -> Result<DrainProgress, AdminError> {
    let RemoveNode { node, last_spare, lose_data, no_wait, allow_shared_zones } = request.body()?;
    let accepted = RemovalOptions { last_spare, lose_data, shared_zones: SharedZones::allowed_if(allow_shared_zones) };
    let waits = vec!["the cluster is slow to respond".to_owned()];
    let mut last = DrainProgress::Unconfirmed { name: node.clone(), waits };
    let steps = async {
        loop {
            last = match last {
                DrainProgress::Leaving { id, .. } => super::removed(&admin.cluster, id, lose_data).await?,
                _ => super::remove(&admin.cluster, &node, accepted).await?,
            };
            if no_wait || matches!(last, DrainProgress::Removed { .. }) {
                return Ok::<_, OperationError>(());
            }
            sleep(REMOVAL_INTERVAL).await;
        }
    };
    match (timeout(REMOVAL_TIMEOUT, steps).await, last) {
        (Ok(Err(error)), _) => Err(error.into()),
        (_, last) if no_wait || matches!(last, DrainProgress::Removed { .. }) => Ok(last),
        (_, last @ DrainProgress::Leaving { id, .. }) => Err(AdminError::conflict(format!(
            "not finished yet, poll {}: {last}",
            removal_progress_path(id, lose_data)
        ))),
        (_, last) => Err(AdminError::conflict(format!("not removed yet, repeat the request: {last}"))),
    }
}
