//! Fault injection for tests: crashes, partitions and slow disks, and the inspection of crashed nodes.

pub mod command;
mod model;
pub mod routes;

use std::time::Duration;

use futures::future::join_all;
use holdfast_replica::protocol::FAULT;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::fault::{FaultCommand, FaultResponse, FaultState};
use holdfast_wire::heartbeat::{ClusterView, NodeInfo};
use holdfast_wire::id::{NodeId, ObjectKey};
use holdfast_wire::placement;

use self::model::{FaultKind, GroupPosition, NodeFaults, NodeVersion};
use crate::cluster::{Cluster, OperationError, node_of};

/// Allows a node to stop its groups, or to reopen its data directory.
const FAULT_TIMEOUT: Duration = Duration::from_secs(12);

/// Applies a fault to a node, or queries all nodes if none is given. Returns the active faults of those nodes.
pub async fn inject(
    cluster: &Cluster,
    node: Option<&str>,
    fault: FaultKind,
) -> Result<Vec<NodeFaults>, OperationError> {
    let view = cluster.view().ok_or(OperationError::NoView)?;
    let Some(node) = node else {
        let asks = view.layout.nodes.iter().map(|info| async {
            let told = request_state(cluster, info, FaultCommand::Status).await;
            let mut faults = faults_of(info, told.map_err(|error| matches!(error, OperationError::FaultsOff(_))));
            if faults.crashed
                && let Ok(FaultResponse::Reached(reached)) = send(cluster, info, FaultCommand::Reached).await
            {
                faults.reached = reached.iter().map(GroupPosition::from).collect();
            }
            faults
        });
        return Ok(join_all(asks).await);
    };
    let id = node_of(&view, node)?;
    let info = |id: NodeId| view.layout.nodes.iter().find(move |info| info.id == id).expect("looked up in this view");
    let target = info(id);
    let address = address_of(&view, target);
    let others = || view.layout.nodes.iter().filter(|other| other.id != id);
    let order = match fault {
        FaultKind::Status {} => FaultCommand::Status,
        FaultKind::Crash {} => FaultCommand::Crash,
        FaultKind::SlowDisk { ms } => FaultCommand::SlowDisk { ms },
        FaultKind::Restore {} => {
            let heal = || FaultCommand::Heal { addresses: vec![address.clone()] };
            // Errors are ignored, because a node that is down has no partition to undo.
            join_all(others().map(|other| request_state(cluster, other, heal()))).await;
            FaultCommand::Restore
        }
        FaultKind::Partition { from } => {
            let from: Vec<NodeId> = match from.is_empty() {
                true => others().map(|other| other.id).collect(),
                false => from.iter().map(|name| node_of(&view, name)).collect::<Result<_, _>>()?,
            };
            for other in from.iter().filter(|other| **other != id) {
                request_state(cluster, info(*other), FaultCommand::Cut { addresses: vec![address.clone()] }).await?;
            }
            FaultCommand::Cut { addresses: from.iter().map(|other| address_of(&view, info(*other))).collect() }
        }
    };
    let state = request_state(cluster, target, order).await?;
    Ok(vec![faults_of(target, Ok(state))])
}

/// The version of an object that a crashed node has.
pub async fn version(
    cluster: &Cluster,
    node: &str,
    bucket: &Bucket,
    key: ObjectKey,
) -> Result<NodeVersion, OperationError> {
    let view = cluster.view().ok_or(OperationError::NoView)?;
    let id = node_of(&view, node)?;
    let info = view.layout.nodes.iter().find(|info| info.id == id).expect("looked up in this view");
    let point = placement::hash(bucket.id, bucket.placement, &key);
    let group = view.layout.map.shard_of(point).ok_or(OperationError::NoView)?.group;
    let order = FaultCommand::Object { group, bucket: bucket.id, key: key.clone() };
    match send(cluster, info, order).await? {
        FaultResponse::Object(Some(remembered)) => {
            Ok(NodeVersion::new(&info.name, format!("s3://{}/{key}", bucket.name), remembered))
        }
        FaultResponse::Object(None) => Err(OperationError::NoCopy { node: info.name.clone(), group }),
        _ => Err(OperationError::UnexpectedResponse),
    }
}

async fn request_state(cluster: &Cluster, node: &NodeInfo, order: FaultCommand) -> Result<FaultState, OperationError> {
    match send(cluster, node, order).await? {
        FaultResponse::State(state) => Ok(state),
        _ => Err(OperationError::UnexpectedResponse),
    }
}

async fn send(cluster: &Cluster, node: &NodeInfo, order: FaultCommand) -> Result<FaultResponse, OperationError> {
    match cluster.call(node.id, FAULT, &order, FAULT_TIMEOUT).await {
        Ok(FaultResponse::Refused) => Err(OperationError::FaultsOff(node.name.clone())),
        Ok(answer) => Ok(answer),
        Err(error) => Err(OperationError::NodeCall { node: node.name.clone(), error }),
    }
}

fn faults_of(node: &NodeInfo, told: Result<FaultState, bool>) -> NodeFaults {
    let enabled = match &told {
        Ok(_) => Some(true),
        Err(refused) => refused.then_some(false),
    };
    let FaultState { crashed, cut, slow_disk_ms } = told.unwrap_or_default();
    NodeFaults { node: node.name.clone(), enabled, crashed, cut_off_from: cut, slow_disk_ms, reached: Vec::new() }
}

/// A node's peer address from its own heartbeat, or else from the layout.
fn address_of(view: &ClusterView, node: &NodeInfo) -> String {
    let heard = view.heartbeats.iter().find(|(heartbeat, _)| heartbeat.node.id == node.id);
    heard.map_or(&node.address, |(heartbeat, _)| &heartbeat.node.address).clone()
}
