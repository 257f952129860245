//! Carries out the commands that decide where data lies, on the root leader.
//!
//! Failure domains and free space are not in the root group's state, so applying a command cannot consider them. The leader
//! therefore writes the successors of a leaving node into the shard map first. The command that follows finds no voter
//! left to replace. Each step is safe on its own, and a repeated request plans what remains.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_wire::balance::{FailureDomain, NodeFigures, PlacementObstacle};
use holdfast_wire::erasure::{CodeWidth, ErasureRefusal};
use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::{Heartbeat, Layout};
use holdfast_wire::id::{GroupId, NodeId, RequestId};
use holdfast_wire::request::{Response, RootRefusal, RootRequest, TrailingField};
use tokio::sync::MutexGuard;
use tokio::time::{Instant, timeout_at};

use super::{Handler, join};
use crate::coordinator;
use crate::coordinator::voters::set_voters;
use crate::index::{check_codable, check_replicas};
use crate::plan::change::{
    NoHome, PlacementChange, PlacementRefusal, PlacementRequest, check_coding, check_growth, vacate,
};
use crate::plan::targets::{PlanInput, SharedZones};
use crate::plan::{GroupReport, NodeReport};
use crate::task::plan::{NodeSamples, PlannerHistory, distinct_size, storage_of};

/// A split or a join can give a leaving node another vote while its others are taken away.
const ATTEMPTS: usize = 4;

/// Why a request has ended early.
enum Stop {
    Refused(PlacementRefusal),
    Failed(CallError),
}

impl From<CallError> for Stop {
    fn from(error: CallError) -> Self {
        Self::Failed(error)
    }
}

impl From<RootRefusal> for Stop {
    fn from(refusal: RootRefusal) -> Self {
        Self::Refused(PlacementRefusal::Root(refusal))
    }
}

impl From<NoHome> for Stop {
    fn from(refusal: NoHome) -> Self {
        match refusal.obstacle {
            // An election ends soon, and the caller retries.
            PlacementObstacle::NoQuorum => Self::Failed(CallError::unavailable(refusal)),
            _ => Self::Refused(PlacementRefusal::NoHome(refusal)),
        }
    }
}

/// Makes the change if every group has a safe place afterwards.
pub async fn handle(
    handler: &Handler,
    request: PlacementRequest,
    deadline: Instant,
) -> Result<Result<(), PlacementRefusal>, CallError> {
    make_in_turn(handler, request, false, deadline).await
}

/// Handles [`NEXT_NODE_ID`](crate::protocol::NEXT_NODE_ID).
pub async fn next_node_id(handler: &Handler) -> Result<NodeId, CallError> {
    let root = handler.member.group(GroupId::ROOT)?;
    root.confirm(Instant::now() + super::DEFAULT_TIMEOUT).await?;
    Ok(root.index().root().unwrap_or_default().next_node)
}

/// With `may_wait`, a drain is accepted although the only spare nodes of a group are down.
async fn make_in_turn(
    handler: &Handler,
    request: PlacementRequest,
    may_wait: bool,
    deadline: Instant,
) -> Result<Result<(), PlacementRefusal>, CallError> {
    let _placing = take_turn(handler, deadline).await?;
    match make(handler, request, may_wait, deadline).await {
        Ok(()) => Ok(Ok(())),
        Err(Stop::Refused(refusal)) => Ok(Err(refusal)),
        Err(Stop::Failed(error)) => Err(error),
    }
}

/// Handles a request to the root group. Older releases send drains and removals this way. They have no flag for shared
/// zones, so they get the best place that there is, and may wait for a node that is down.
pub async fn handle_root(handler: &Handler, request: RootRequest, deadline: Instant) -> Result<Response, CallError> {
    holdfast_wire::needed_for_protocol!(5);
    let (request, change) = match request {
        RootRequest::DrainNode { request, node, drain: true } => (request, PlacementChange::Drain(vec![node])),
        RootRequest::RemoveNode { request, node } => (request, PlacementChange::Remove(node)),
        RootRequest::Join { request, node, report: TrailingField(Some(report)) } => {
            return Box::pin(join::handle(handler, request, node, report, deadline)).await;
        }
        other => return Box::pin(coordinator::request::handle(&handler.coordinator, other, deadline)).await,
    };
    let request = PlacementRequest { request, change, shared_zones: SharedZones::Allowed };
    match Box::pin(make_in_turn(handler, request, true, deadline)).await? {
        Ok(()) => Ok(Response::Done),
        Err(PlacementRefusal::Root(refusal)) => Ok(Response::RootRefused(refusal)),
        Err(PlacementRefusal::NoHome(refusal)) => Err(CallError::unavailable(refusal)),
    }
}

async fn make(handler: &Handler, request: PlacementRequest, may_wait: bool, deadline: Instant) -> Result<(), Stop> {
    let PlacementRequest { request, change, shared_zones } = request;
    let root = handler.member.group(GroupId::ROOT)?;
    root.leadership()?;
    root.confirm(deadline).await?;
    let (record, is_coding) = (root.index().root().unwrap_or_default(), root.index().erasure().enabled);
    let layout = &record.layout;
    // What the root group refuses anyway needs no plan, and gets its reason from there.
    let commands = match change {
        PlacementChange::Drain(nodes) => {
            if !nodes.iter().all(|node| layout.nodes.iter().any(|known| known.id == *node)) {
                return Err(RootRefusal::NoSuchNode.into());
            }
            let open = || layout.nodes.iter().filter(|node| !layout.draining.contains(&node.id));
            let staying = open().filter(|node| !nodes.contains(&node.id)).count();
            if staying < open().count() && staying < usize::from(record.replicas) {
                return Err(RootRefusal::TooFewNodes.into());
            }
            move_off(handler, &nodes, may_wait, shared_zones, deadline).await?;
            let drain = |(at, node): (u128, NodeId)| RootRequest::DrainNode {
                request: RequestId(request.0.wrapping_add(at)),
                node,
                drain: true,
            };
            (0..).zip(nodes).map(drain).collect()
        }
        PlacementChange::Remove(node) => {
            if is_coding && lacks_successor(layout, node) {
                return Err(RootRefusal::Erasure(ErasureRefusal::FewerVoters).into());
            }
            move_off(handler, &[node], true, shared_zones, deadline).await?;
            vec![RootRequest::RemoveNode { request, node }]
        }
        PlacementChange::Replicas(replicas) => {
            if check_replicas(&record, replicas).is_ok() {
                let k = CodeWidth::for_voters(replicas.into()).filter(|_| is_coding);
                survey(handler, layout, |input, samples| {
                    let recoded = k.map(|k| recoded_sizes(layout, samples, k)).unwrap_or_default();
                    check_growth(input, replicas.into(), &recoded, shared_zones)
                })
                .await?;
            }
            vec![RootRequest::SetReplicas { request, replicas }]
        }
        PlacementChange::ErasureOn => {
            if !is_coding && shared_zones == SharedZones::Refused && check_codable(&record).is_ok() {
                survey(handler, layout, |input, _| check_coding(input)).await?;
            }
            vec![RootRequest::SetErasure { request, enabled: true }]
        }
    };
    for command in commands {
        let response = Box::pin(coordinator::request::handle(&handler.coordinator, command, deadline)).await?;
        if let Response::RootRefused(refusal) = response {
            return Err(refusal.into());
        }
    }
    Ok(())
}

/// Whether a shard of `node` has a voter on every other node that stays.
fn lacks_successor(layout: &Layout, node: NodeId) -> bool {
    let staying = || layout.nodes.iter().filter(|known| !layout.draining.contains(&known.id));
    let mut shards = layout.map.shards().filter(|place| place.voters.contains(&node));
    shards.any(|place| staying().all(|known| place.voters.contains(&known.id)))
}

/// Gives the votes of `leaving` in the shard map to their successors.
async fn move_off(
    handler: &Handler,
    leaving: &[NodeId],
    may_wait: bool,
    shared: SharedZones,
    deadline: Instant,
) -> Result<(), Stop> {
    let member = &*handler.member;
    let root = member.group(GroupId::ROOT)?;
    for _ in 0..ATTEMPTS {
        let layout = root.index().layout();
        if !layout.map.groups.iter().any(|place| leaving.iter().any(|node| place.voters.contains(node))) {
            return Ok(());
        }
        let mut changes = survey(handler, &layout, |input, _| vacate(input, leaving, may_wait, shared)).await?;
        if root.index().layout().map != layout.map {
            continue;
        }
        changes.retain(|group, voters| layout.map.group(*group).is_some_and(|place| place.voters != *voters));
        if changes.is_empty() {
            return Ok(());
        }
        set_voters(&handler.coordinator, changes, "moving a group off a node that leaves", deadline).await?;
    }
    Err(CallError::unavailable("the shard map keeps changing").into())
}

/// Waits until neither the planner nor another request is placing copies.
pub(super) async fn take_turn(handler: &Handler, deadline: Instant) -> Result<MutexGuard<'_, ()>, CallError> {
    let late = |_| CallError::unavailable("the root leader is busy placing shards");
    timeout_at(deadline, handler.balancing.placing.lock()).await.map_err(late)
}

/// New reports of all live nodes.
pub(super) struct ClusterReports {
    pub samples: Vec<(Arc<Heartbeat>, NodeFigures)>,
    pub nodes: Vec<NodeReport>,
    groups: Vec<GroupReport>,
    domains: BTreeMap<NodeId, FailureDomain>,
}

impl ClusterReports {
    pub async fn collect(handler: &Handler, layout: &Layout) -> Result<Self, CallError> {
        let samples = handler.balancing.collect_figures(layout).await.map_err(CallError::unavailable)?;
        let (nodes, groups) = PlannerHistory::new().reports(&handler.custody.blobs, layout, &samples);
        Ok(Self { samples, nodes, groups, domains: handler.balancing.domains.all() })
    }

    pub fn input<'a>(&'a self, layout: &'a Layout) -> PlanInput<'a> {
        PlanInput { domains: &self.domains, ..PlanInput::new(layout, &self.nodes, &self.groups) }
    }
}

/// Runs `plan` on new reports of all live nodes.
async fn survey<T>(
    handler: &Handler,
    layout: &Layout,
    plan: impl FnOnce(PlanInput<'_>, &NodeSamples) -> Result<T, NoHome>,
) -> Result<T, Stop> {
    let reports = ClusterReports::collect(handler, layout).await?;
    Ok(plan(reports.input(layout), &reports.samples)?)
}

/// The bytes that each voter of a shard keeps once its coded blobs have the code `k`.
fn recoded_sizes(layout: &Layout, samples: &NodeSamples, k: CodeWidth) -> BTreeMap<GroupId, f64> {
    let size = |figures: &NodeFigures, group: GroupId| {
        let (_, bytes) = distinct_size(figures, group)?;
        let coded: u64 = storage_of(figures, group)?.coding.coded.values().map(|usage| usage.bytes).sum();
        Some(bytes.saturating_sub(coded) + coded / u64::from(k.0))
    };
    let largest = |group| samples.iter().filter_map(|(_, figures)| size(figures, group)).max();
    layout.map.shards().filter_map(|place| Some((place.group, largest(place.group)? as f64))).collect()
}
