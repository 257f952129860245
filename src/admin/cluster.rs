//! The cluster: its status, its leaders, its nodes.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use holdfast_wire::id::GroupId;
use holdfast_wire::split::SplitRequest;
use http::{Method, Response, StatusCode};
use schemars::{JsonSchema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::AdminContext;
use super::route::{ResponseKind, Right, Route, RouteRequest};
use crate::cluster::{OperationError, Removal};
use crate::http::{HttpBody, error, json};
use crate::status::ClusterStatus;
use crate::status::balance::{ClusterPlan, ShardSplit};
use crate::status::drain::DrainProgress;

/// How long a status waits for what other clusters say.
const COMPARE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long one request works on a removal. Clients give up after 15 seconds.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(13);
/// Between two steps of a removal.
const REMOVAL_INTERVAL: Duration = Duration::from_millis(200);

/// What there is.
pub const ROUTES: &[Route] = &[
    Route {
        method: Method::GET,
        path: "/v1/cluster",
        right: Right::Read,
        about: "Nodes, groups, and what is wrong, as the process asked sees them",
        command: "cluster status",
        query: &[("clusters", "`true`: also how busy this cluster is beside the other stores that it knows")],
        body: None,
        answer: ResponseKind::Json(SchemaGenerator::subschema_for::<ClusterStatus>),
        handle: |context, ask| status(context, ask).boxed(),
    },
    Route {
        method: Method::POST,
        path: "/v1/cluster/transfer-leader",
        right: Right::Write,
        about: "Hand the leadership of a group to another voter; answered when it was handed over",
        command: "cluster transfer-leader",
        query: &[],
        body: Some(SchemaGenerator::subschema_for::<TransferLeader>),
        answer: ResponseKind::Nothing,
        handle: |context, ask| transfer_leader(context, ask).boxed(),
    },
    Route {
        method: Method::POST,
        path: "/v1/cluster/remove-node",
        right: Right::Write,
        about: "Drain a node and remove it from the cluster; 409 if a group needs it, or if its data is still being copied",
        command: "cluster remove",
        query: &[],
        body: Some(SchemaGenerator::subschema_for::<RemoveNode>),
        answer: ResponseKind::Json(SchemaGenerator::subschema_for::<DrainProgress>),
        handle: |context, ask| remove_node(context, ask).boxed(),
    },
    Route {
        method: Method::GET,
        path: "/v1/cluster/drained",
        right: Right::Read,
        about: "Check whether other nodes have all data of a node that is being drained or removed",
        command: "cluster drained",
        query: &[
            ("node", "The node's name or id"),
            ("removed", "Instead of `node`: the id of a node in the state `leaving`"),
        ],
        body: None,
        answer: ResponseKind::Json(SchemaGenerator::subschema_for::<DrainProgress>),
        handle: |context, ask| drained(context, ask).boxed(),
    },
    Route {
        method: Method::POST,
        path: "/v1/cluster/drain-node",
        right: Right::Write,
        about: "Let a node give all its copies and leaderships away, or end that; the status shows how far it is",
        command: "cluster drain",
        query: &[],
        body: Some(SchemaGenerator::subschema_for::<DrainNode>),
        answer: ResponseKind::Nothing,
        handle: |context, ask| drain_node(context, ask).boxed(),
    },
    Route {
        method: Method::GET,
        path: "/v1/cluster/plan",
        right: Right::Read,
        about: "How evenly the nodes are used, what would be moved next, and why",
        command: "cluster plan",
        query: &[],
        body: None,
        answer: ResponseKind::Json(SchemaGenerator::subschema_for::<ClusterPlan>),
        handle: |context, _| balance(context, None).boxed(),
    },
    Route {
        method: Method::POST,
        path: "/v1/cluster/rebalance",
        right: Right::Write,
        about: "Let the cluster move nothing by itself to even out the nodes, or let it go on",
        command: "cluster rebalance",
        query: &[],
        body: Some(SchemaGenerator::subschema_for::<Rebalance>),
        answer: ResponseKind::Json(SchemaGenerator::subschema_for::<ClusterPlan>),
        handle: |context, ask| rebalance(context, ask).boxed(),
    },
    Route {
        method: Method::POST,
        path: "/v1/cluster/split",
        right: Right::Write,
        about: "Make two shards of one while it serves; the plan shows how far that is",
        command: "cluster split",
        query: &[],
        body: Some(SchemaGenerator::subschema_for::<SplitShard>),
        answer: ResponseKind::Json(SchemaGenerator::subschema_for::<ShardSplit>),
        handle: |context, ask| split(context, ask).boxed(),
    },
];

/// Body of `split`.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SplitShard {
    /// The shard.
    pub group: u32,
    /// Whether only to say what would come of it.
    #[serde(default)]
    pub dry_run: bool,
}

/// Body of `transfer-leader`.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TransferLeader {
    /// The group.
    pub group: u32,
    /// The voter that is to lead: name or id.
    pub node: String,
}

/// Body of `remove-node`.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RemoveNode {
    /// The node: name or id.
    pub node: String,
    /// Whether it may go although it has the last copy that a group can spare.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub last_spare: bool,
    /// Remove it at once, although it may have the only copy of some objects.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lose_data: bool,
    /// Take one step and respond with the progress. The node is removed only when `state` is `removed`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_wait: bool,
}

/// Body of `drain-node`.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DrainNode {
    /// The node: name or id.
    pub node: String,
    /// `false` ends a drain: the node may hold things again.
    pub drain: bool,
}

/// Body of `rebalance`.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Rebalance {
    /// Whether to pause. Copies that are under way arrive.
    pub pause: bool,
}

async fn status(context: Arc<AdminContext>, ask: RouteRequest) -> Response<HttpBody> {
    match context.cluster.status() {
        Some(mut status) => {
            if ask.query("clusters").as_deref() == Some("true") {
                // Whoever asks why a cluster is not well is not to wait for it.
                let (clusters, reminder) = tokio::join!(
                    timeout(COMPARE_TIMEOUT, context.access.clusters()),
                    timeout(COMPARE_TIMEOUT, context.access.policy_reminder())
                );
                status.todo.extend(reminder.ok().flatten());
                status.clusters = clusters.ok().and_then(Result::ok).filter(|all| all.len() > 1).unwrap_or_default();
            }
            json(StatusCode::OK, &status)
        }
        None => failed(&OperationError::NoView),
    }
}

async fn transfer_leader(context: Arc<AdminContext>, ask: RouteRequest) -> Response<HttpBody> {
    match ask.body() {
        Ok(TransferLeader { group, node }) => done(context.cluster.transfer_leader(GroupId(group), &node).await),
        Err(problem) => error(StatusCode::BAD_REQUEST, &problem),
    }
}

/// Without `no_wait`, success means that the node's disk may be destroyed.
async fn remove_node(context: Arc<AdminContext>, ask: RouteRequest) -> Response<HttpBody> {
    let RemoveNode { node, last_spare, lose_data, no_wait } = match ask.body() {
        Ok(body) => body,
        Err(problem) => return error(StatusCode::BAD_REQUEST, &problem),
    };
    let mut last =
        DrainProgress::Unconfirmed { name: node.clone(), waits: vec!["the cluster is slow to respond".to_owned()] };
    let steps = async {
        loop {
            last = match last {
                DrainProgress::Leaving { id, .. } => context.cluster.removed(id).await?,
                _ => context.cluster.remove_node(&node, Removal { last_spare, lose_data }).await?,
            };
            if no_wait || matches!(last, DrainProgress::Removed { .. }) {
                return Ok(());
            }
            sleep(REMOVAL_INTERVAL).await;
        }
    };
    match (timeout(REMOVAL_TIMEOUT, steps).await, last) {
        (Ok(Err(problem)), _) => failed(&problem),
        (_, last) if no_wait || matches!(last, DrainProgress::Removed { .. }) => json(StatusCode::OK, &last),
        (_, last @ DrainProgress::Leaving { id, .. }) => {
            error(StatusCode::CONFLICT, &format!("not finished yet, poll /v1/cluster/drained?removed={id}: {last}"))
        }
        (_, last) => error(StatusCode::CONFLICT, &format!("not removed yet, repeat the request: {last}")),
    }
}

async fn drained(context: Arc<AdminContext>, ask: RouteRequest) -> Response<HttpBody> {
    let progress = match (ask.query("node"), ask.query("removed").map(|id| id.parse())) {
        (Some(node), None) => context.cluster.drained(&node).await,
        (None, Some(Ok(id))) => context.cluster.removed(id).await,
        _ => return error(StatusCode::BAD_REQUEST, "give either `node`, a name or id, or `removed`, an id"),
    };
    progress.map_or_else(|problem| failed(&problem), |progress| json(StatusCode::OK, &progress))
}

async fn drain_node(context: Arc<AdminContext>, ask: RouteRequest) -> Response<HttpBody> {
    match ask.body() {
        Ok(DrainNode { node, drain }) => done(context.cluster.drain_node(&node, drain).await),
        Err(problem) => error(StatusCode::BAD_REQUEST, &problem),
    }
}

async fn rebalance(context: Arc<AdminContext>, ask: RouteRequest) -> Response<HttpBody> {
    match ask.body() {
        Ok(Rebalance { pause }) => balance(context, Some(pause)).await,
        Err(problem) => error(StatusCode::BAD_REQUEST, &problem),
    }
}

async fn split(context: Arc<AdminContext>, ask: RouteRequest) -> Response<HttpBody> {
    match ask.body() {
        Ok(SplitShard { group, dry_run }) => {
            match context.cluster.split(SplitRequest { shard: GroupId(group), dry_run }).await {
                Ok(split) => json(StatusCode::OK, &split),
                Err(problem) => failed(&problem),
            }
        }
        Err(problem) => error(StatusCode::BAD_REQUEST, &problem),
    }
}

async fn balance(context: Arc<AdminContext>, pause: Option<bool>) -> Response<HttpBody> {
    match context.cluster.balance(pause).await {
        Ok(plan) => json(StatusCode::OK, &plan),
        Err(problem) => failed(&problem),
    }
}

/// The answer to an operation that has nothing to tell.
pub fn done(result: Result<(), OperationError>) -> Response<HttpBody> {
    match result {
        Ok(()) => json(StatusCode::OK, &serde_json::json!({})),
        Err(problem) => failed(&problem),
    }
}

/// The answer to an operation that was not carried out.
pub fn failed(problem: &OperationError) -> Response<HttpBody> {
    let status = match problem {
        OperationError::NoSuchGroup(_) | OperationError::NoSuchNode(_) => StatusCode::NOT_FOUND,
        OperationError::NotAVoter { .. }
        | OperationError::Refused(_)
        | OperationError::Costs(_)
        | OperationError::Upgrade(_)
        | OperationError::Write(_)
        | OperationError::NoCopy { .. }
        | OperationError::FaultsOff(_) => StatusCode::CONFLICT,
        OperationError::NoView
        | OperationError::Unanswered(_)
        | OperationError::NoLeader(_)
        | OperationError::Call { .. }
        | OperationError::NodeCall { .. } => StatusCode::SERVICE_UNAVAILABLE,
        OperationError::OtherAnswer => StatusCode::BAD_GATEWAY,
    };
    error(status, &problem.to_string())
}
