//! Sends the fragments of an upload straight to the voters, from a gateway that is not one of them.
//!
//! The leader's plan is only a guess at what will succeed, so it may be old. The leader counts the fragments itself
//! before it commits the write, and has copies restored if they do not fit.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use holdfast_fragments::direct::{DirectPlan, Fallback, PlanRequest, is_codable};
use holdfast_fragments::fanout::{Fanout, FanoutFollower, FollowerRole, UploadForm, UploadSource};
use holdfast_fragments::progress::NO_LIMIT;
use holdfast_fragments::protocol::{FALL_BACK, PLAN};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use holdfast_wire::service::Body;
use holdfast_wire::transport::{decode, encode};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::core::RouterCore;

/// How long a shard's plan is used before its leader is asked again.
const PLAN_TTL: Duration = Duration::from_secs(1);
const PLAN_TIMEOUT: Duration = Duration::from_secs(1);

/// The last plan of each shard, and when it arrived. `None` stands for copies.
#[derive(Default)]
pub(super) struct PlanCache(Mutex<BTreeMap<GroupId, (Instant, Option<DirectPlan>)>>);

impl PlanCache {
    fn current(&self, group: GroupId) -> Option<Option<DirectPlan>> {
        self.0.lock().get(&group).filter(|(at, _)| at.elapsed() < PLAN_TTL).map(|(_, plan)| plan.clone())
    }

    fn insert(&self, group: GroupId, plan: Option<DirectPlan>) {
        self.0.lock().insert(group, (Instant::now(), plan));
    }

    fn forget(&self, group: GroupId) {
        self.0.lock().remove(&group);
    }
}

/// Where the fragments of one upload go.
pub(super) struct ScatterRoute {
    group: GroupId,
    len: u64,
    plan: DirectPlan,
    /// In the order of the plan's seats.
    voters: Vec<FanoutFollower>,
}

impl RouterCore {
    /// Returns `None` if an upload of `len` bytes is to be relayed by a voter.
    pub async fn scatter_route(&self, group: GroupId, len: u64) -> Option<ScatterRoute> {
        if !is_codable(len) {
            return None;
        }
        let plan = match self.plans.current(group) {
            Some(plan) => plan?,
            None => self.request_plan(PlanRequest { group, len }).await?,
        };

        let view = self.view();
        let now = Instant::now();
        let voter = |node: &NodeId| {
            view.alive(*node, now).filter(|_| !view.is_slow_writer(*node, now))?;
            let service = view.link(*node)?.service().clone();
            Some(FanoutFollower { node: *node, service, role: FollowerRole::VOTER })
        };
        let voters = plan.seats.keys().map(voter).collect::<Option<_>>()?;
        Some(ScatterRoute { group, len, plan, voters })
    }

    async fn request_plan(&self, request: PlanRequest) -> Option<DirectPlan> {
        let view = self.view();
        let leader = view.leader(request.group).filter(|leader| view.alive(leader.node, Instant::now()).is_some())?;
        let call =
            view.link(leader.node)?.service().exchange(PLAN.route, encode(&request), Body::empty(), PLAN_TIMEOUT);

        let response = timeout(PLAN_TIMEOUT, call).await.ok()?;
        let response = response.and_then(|(head, _)| decode::<Option<DirectPlan>>(&head));
        let plan = response.inspect_err(|error| tracing::debug!(%error, "failed to get an upload's plan")).ok()?;
        self.plans.insert(request.group, plan.clone());
        plan
    }

    /// Returns the nodes that have the blob, once every voter has its fragment on disk or a majority has copies.
    pub async fn scatter(
        &self,
        route: &ScatterRoute,
        blob: BlobId,
        body: BoxStream<'static, Result<Bytes, CallError>>,
    ) -> Result<Vec<NodeId>, CallError> {
        let ScatterRoute { group, len, .. } = *route;
        let voters = route.plan.voters();
        let health = |node: NodeId| self.view().follower_health(group, node, Instant::now());
        let fanout = Fanout {
            group,
            id: blob,
            form: UploadForm::Fragments { len, k: route.plan.k, seats: route.plan.seats.values().copied().collect() },
            followers: &route.voters,
            majority: voters.len() / 2 + 1,
            health: &health,
        };
        let source = UploadSource { body, silence: NO_LIMIT, created_ms: self.seams.clock.unix_millis() };
        let outcome = fanout.send(source, None).await.map_err(|failure| failure.error)?;
        let Some(reason) = outcome.left_out else { return Ok(outcome.holders) };

        self.plans.forget(group);
        let fallback = Fallback { group, blob, len, voters, holders: outcome.holders, reason };
        self.fall_back(route, &fallback).await
    }

    /// Has one holder restore copies on a majority. That is the leader if possible, because it makes the next plans.
    async fn fall_back(&self, route: &ScatterRoute, fallback: &Fallback) -> Result<Vec<NodeId>, CallError> {
        let leader = self.view().leader(route.group).map(|leader| leader.node);
        let holders = route.voters.iter().filter(|voter| fallback.holders.contains(&voter.node));
        let holder = holders.min_by_key(|voter| Some(voter.node) != leader).ok_or(CallError::NotHeld)?;

        let (head, _) = tokio::select! {
            biased;
            response = holder.service.exchange(FALL_BACK.route, encode(fallback), Body::empty(), NO_LIMIT) => response?,
            () = self.membership.until_down(holder.node) => {
                return Err(CallError::unavailable("the node that restores the copies is down"));
            }
        };
        decode(&head)
    }
}
