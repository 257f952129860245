//! Faults by order, for testers: who suffers what, and what crashed nodes still know.

use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::fault::{FAULT, FaultCommand, FaultResponse, FaultState};
use holdfast_wire::heartbeat::{ClusterView, NodeInfo};
use holdfast_wire::id::{NodeId, ObjectKey};
use holdfast_wire::placement;

use super::{Cluster, OperationError, node_of};
use crate::admin::fault::{FaultKind, GroupPosition, NodeFaults, NodeVersion};

/// An order of the fault API may take so long: a node stops its groups, or opens its directory.
const FAULT_TIMEOUT: Duration = Duration::from_secs(12);

impl Cluster {
    /// Has a node suffer, or all of them say how it stands; the faults of every node that was asked.
    pub async fn fault(&self, node: Option<&str>, fault: FaultKind) -> Result<Vec<NodeFaults>, OperationError> {
        let view = self.view().ok_or(OperationError::NoView)?;
        let Some(node) = node else {
            let asks = view.layout.nodes.iter().map(|info| async {
                let told = self.order(info, FaultCommand::Status).await;
                let mut faults = faults_of(info, told.map_err(|error| matches!(error, OperationError::FaultsOff(_))));
                if faults.crashed
                    && let Ok(FaultResponse::Reached(reached)) = self.ask_faults(info, FaultCommand::Reached).await
                {
                    faults.reached = reached.iter().map(GroupPosition::from).collect();
                }
                faults
            });
            return Ok(join_all(asks).await);
        };
        let id = node_of(&view, node)?;
        let info =
            |id: NodeId| view.layout.nodes.iter().find(move |info| info.id == id).expect("looked up in this view");
        let suffering = info(id);
        let address = address_of(&view, suffering);
        let others = || view.layout.nodes.iter().filter(|other| other.id != id);
        let order = match fault {
            FaultKind::Status {} => FaultCommand::Status,
            FaultKind::Crash {} => FaultCommand::Crash,
            FaultKind::SlowDisk { ms } => FaultCommand::SlowDisk { ms },
            FaultKind::Restore {} => {
                let heal = || FaultCommand::Heal { addresses: vec![address.clone()] };
                // Those that are not there have nothing to undo.
                join_all(others().map(|other| self.order(other, heal()))).await;
                FaultCommand::Restore
            }
            FaultKind::Partition { from } => {
                let from: Vec<NodeId> = match from.is_empty() {
                    true => others().map(|other| other.id).collect(),
                    false => from.iter().map(|name| node_of(&view, name)).collect::<Result<_, _>>()?,
                };
                for other in from.iter().filter(|other| **other != id) {
                    self.order(info(*other), FaultCommand::Cut { addresses: vec![address.clone()] }).await?;
                }
                FaultCommand::Cut { addresses: from.iter().map(|other| address_of(&view, info(*other))).collect() }
            }
        };
        let state = self.order(suffering, order).await?;
        Ok(vec![faults_of(suffering, Ok(state))])
    }

    /// What a crashed node has of an object.
    pub async fn version(&self, node: &str, bucket: &Bucket, key: ObjectKey) -> Result<NodeVersion, OperationError> {
        let view = self.view().ok_or(OperationError::NoView)?;
        let id = node_of(&view, node)?;
        let info = view.layout.nodes.iter().find(|info| info.id == id).expect("looked up in this view");
        let point = placement::hash(bucket.id, bucket.placement, &key);
        let group = view.layout.map.shard_of(point).ok_or(OperationError::NoView)?.group;
        let order = FaultCommand::Object { group, bucket: bucket.id, key: key.clone() };
        match self.ask_faults(info, order).await? {
            FaultResponse::Object(Some(remembered)) => {
                Ok(NodeVersion::new(&info.name, format!("s3://{}/{key}", bucket.name), remembered))
            }
            FaultResponse::Object(None) => Err(OperationError::NoCopy { node: info.name.clone(), group }),
            _ => Err(OperationError::OtherAnswer),
        }
    }

    async fn order(&self, node: &NodeInfo, order: FaultCommand) -> Result<FaultState, OperationError> {
        match self.ask_faults(node, order).await? {
            FaultResponse::State(state) => Ok(state),
            _ => Err(OperationError::OtherAnswer),
        }
    }

    async fn ask_faults(&self, node: &NodeInfo, order: FaultCommand) -> Result<FaultResponse, OperationError> {
        match self.ask_node(node.id, FAULT, &order, FAULT_TIMEOUT).await {
            Ok(FaultResponse::Refused) => Err(OperationError::FaultsOff(node.name.clone())),
            Ok(answer) => Ok(answer),
            Err(error) => Err(OperationError::NodeCall { node: node.name.clone(), error }),
        }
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

/// Where a node is dialled: as it says itself, or as root was told.
fn address_of(view: &ClusterView, node: &NodeInfo) -> String {
    let heard = view.heartbeats.iter().find(|(heartbeat, _)| heartbeat.node.id == node.id);
    heard.map_or(&node.address, |(heartbeat, _)| &heartbeat.node.address).clone()
}
