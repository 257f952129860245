//! What root's leader plans, and orders to it: pause, split.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::membership::NodeLink;
use holdfast_wire::balance::{BALANCE, Balance};
use holdfast_wire::error::CallError;
use holdfast_wire::id::GroupId;
use holdfast_wire::request::RootRefusal;
use holdfast_wire::split::{SPLIT, Split, SplitPoint, SplitRefusal, SplitRequest};
use tokio::time::Instant;

use super::{Cluster, OperationError, ROOT_TIMEOUT};
use crate::status::balance::{ClusterPlan, ShardSplit};

/// Finding the middle of a shard reads all its keys.
const SPLIT_TIMEOUT: Duration = Duration::from_secs(60);
const ROOT: GroupId = GroupId::ROOT;

impl Cluster {
    /// How evenly the nodes are used, and what is to be moved for that; pauses it, or lets it go on, if that is ordered.
    pub async fn balance(&self, pause: Option<bool>) -> Result<ClusterPlan, OperationError> {
        self.led(ROOT)?;
        let ask = |leader: Arc<NodeLink>, within| self.ask_node(leader.node, BALANCE, &pause, within);
        let asked = self.router.at_leader(ROOT, ROOT_TIMEOUT, Instant::now() + ROOT_TIMEOUT, ask).await;
        let balance: Balance = asked.map_err(|error| OperationError::of(ROOT, error))?;
        let view = self.view().ok_or(OperationError::NoView)?;
        Ok(ClusterPlan::of(&balance, &view))
    }

    /// Has a shard split while it serves; how that begins, or would.
    pub async fn split(&self, order: SplitRequest) -> Result<ShardSplit, OperationError> {
        self.led(ROOT)?;
        if self.heard()?.map().group(order.shard).is_some() {
            self.led(order.shard)?;
        }
        let ask = |leader: Arc<NodeLink>, within| async move {
            match self.ask_node(leader.node, SPLIT, &order, within).await {
                // A second order would be a second split.
                Err(error @ CallError::Unknown { .. }) => Ok(Err(error)),
                Err(CallError::Malformed { .. }) => {
                    let older = "root's leader is of an older version: upgrade all nodes and gateways first";
                    Ok(Ok(Err(SplitRefusal::TooEarly(older.to_owned()))))
                }
                answer => answer.map(Ok),
            }
        };
        let asked = self.router.at_leader(ROOT, SPLIT_TIMEOUT, Instant::now() + SPLIT_TIMEOUT, ask).await;
        let begun: Result<(Split, SplitPoint), _> = asked.flatten().map_err(|error| OperationError::of(ROOT, error))?;
        let (split, middle) = begun.map_err(|refusal| OperationError::Refused(RootRefusal::Split(refusal)))?;
        Ok(ShardSplit {
            shard: split.parent.0,
            new: split.child.0,
            rows: 0,
            waits_for: Vec::new(),
            halves: Some(middle.rows),
        })
    }
}
