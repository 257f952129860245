//! Sends a read to a replica, hedges if it is slow, and fails over to others until one responds or the deadline passes.
//! Only reads may use this, because they can safely be repeated and sent to several replicas at once.

use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::error::CallError;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::race::Race;
use holdfast_wire::request::{Request, Response};
use holdfast_wire::service::Body;
use smallvec::SmallVec;
use tokio::time::Instant;

use super::RouteError;
use super::core::{LatencyClass, RouterCore};
use super::leader::ATTEMPT_MIN;
use super::metrics::{self, RetryCause};
use super::retry::BACKOFF;
use crate::balance;
use crate::membership::{MembershipView, NodeLink, OpenCall};

/// How often to check that the replica being waited for is still alive.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// One logical read.
pub(super) struct ReplicaQuery<'a> {
    /// Resolves the group from the latest view; `None` while no shard map is known.
    pub group: &'a (dyn Fn(&MembershipView) -> Option<GroupId> + Send + Sync),
    /// Builds the request for that group, given its timeout in milliseconds.
    pub request: &'a (dyn Fn(GroupId, u32) -> Request + Send + Sync),
    /// The latency class that determines the hedge delay.
    pub pace: LatencyClass,
    /// Replicas to try only after all others have failed.
    pub avoid: &'a [NodeId],
    pub deadline: Instant,
}

/// The response to a read.
pub(super) struct ReplicaResponse {
    /// The group that responded.
    pub group: GroupId,
    pub response: Response,
    pub body: Body,
    /// Keeps the call counted as in flight while the body is read.
    pub open: OpenCall,
    /// Whether the body comes from the holders of its fragments instead of the replica that responded.
    pub is_gathered: bool,
}

struct ReadAttempt {
    link: Arc<NodeLink>,
    group: GroupId,
    started: Instant,
    hedge: bool,
    result: Result<(Response, Body, OpenCall), CallError>,
}

impl RouterCore {
    pub async fn ask(self: &Arc<Self>, ask: ReplicaQuery<'_>) -> Result<ReplicaResponse, RouteError> {
        metrics::count(&self.metrics.reads);
        self.budget.lock().earn();
        let mut backoff = BACKOFF;
        let mut tried = SmallVec::<NodeId, 8>::from(ask.avoid);
        let mut pending = Race::default();
        let mut latest: Option<Arc<NodeLink>> = None;
        let mut last: Option<CallError> = None;
        let mut hedged = false;
        let mut look = Instant::now();
        let mut first = true;
        loop {
            if pending.is_empty() {
                if ask.deadline.saturating_duration_since(Instant::now()) < ATTEMPT_MIN {
                    return Err(match last {
                        Some(error) => self.failed(&error),
                        None => self.slow_down(RetryCause::NoLeader, "no replica of the shard is known"),
                    });
                }
                match self.next_replica(&ask, &tried) {
                    Some((group, link)) => {
                        if !first {
                            metrics::count(&self.metrics.retries);
                        }
                        first = false;
                        tried.push(link.node);
                        latest = Some(link.clone());
                        pending.push(self.attempt(&ask, group, link, false));
                        look = Instant::now() + self.pace(ask.pace).hedge_after();
                    }
                    None => {
                        // Every replica was tried, or none is known. Back off, then try all of them again.
                        tried.clear();
                        let known = candidates_known(self, &ask);
                        let until = ask.deadline.min(Instant::now() + backoff.next_jittered(self.next_random()));
                        self.pause(until, |view| !known && (ask.group)(view).is_some()).await;
                        continue;
                    }
                }
            }
            let ended = tokio::select! {
                biased;
                Some(attempt) = pending.next() => Some(attempt),
                () = tokio::time::sleep_until(look) => None,
            };
            match ended {
                Some(ReadAttempt { group, started, hedge, result: Ok((response, body, open)), .. }) => {
                    self.observe(ask.pace, started.elapsed());
                    if hedge {
                        metrics::count(&self.metrics.hedges_won);
                    }
                    return Ok(ReplicaResponse { group, response, body, open, is_gathered: false });
                }
                Some(ReadAttempt { group, link, result: Err(error), .. }) => {
                    tracing::debug!(%group, node = %link.node, %error, "request to a replica failed");
                    // The view now includes the split, and the same nodes host the new shard.
                    if matches!(error, CallError::Moved(_)) && last.as_ref() != Some(&error) {
                        tried.clear();
                    }
                    last = Some(error);
                }
                None => {
                    // The attempt is slow. Replace a replica that is down; hedge a live one once, if the budget allows.
                    look = Instant::now() + POLL_INTERVAL;
                    let node = latest.as_ref().map(|link| link.node);
                    let silent = node.and_then(|node| self.view().node(node).map(|n| !n.alive(Instant::now())));
                    let replace = silent == Some(true);
                    if !replace && (hedged || self.is_hedge_useless(&ask, node) || !self.budget.lock().spend()) {
                        continue;
                    }
                    if let Some((group, link)) = self.next_replica(&ask, &tried) {
                        if replace {
                            metrics::count(&self.metrics.retries);
                        } else {
                            hedged = true;
                            metrics::count(&self.metrics.hedges);
                        }
                        tried.push(link.node);
                        latest = Some(link.clone());
                        pending.push(self.attempt(&ask, group, link, !replace));
                    }
                }
            }
        }
    }

    fn is_hedge_useless(&self, ask: &ReplicaQuery<'_>, awaited: Option<NodeId>) -> bool {
        let view = self.view();
        (ask.group)(&view)
            .zip(awaited)
            .is_some_and(|(group, node)| view.has_no_prompter_replica(group, node, Instant::now()))
    }

    fn next_replica(&self, ask: &ReplicaQuery<'_>, tried: &[NodeId]) -> Option<(GroupId, Arc<NodeLink>)> {
        let view = self.view();
        let group = (ask.group)(&view)?;
        let candidates = view.candidates(group, tried, Instant::now());
        let chosen = candidates[balance::choose(&candidates, self.next_random())?];
        Some((group, view.link(chosen.node)?.clone()))
    }

    fn attempt(
        self: &Arc<Self>,
        ask: &ReplicaQuery<'_>,
        group: GroupId,
        link: Arc<NodeLink>,
        hedge: bool,
    ) -> impl Future<Output = ReadAttempt> + Send + use<> {
        let started = Instant::now();
        let within = self.read_timeout(group, link.node, started, ask.deadline);
        let request = (ask.request)(group, within.as_millis() as u32);
        let core = self.clone();
        async move {
            let result = core.call_reader(group, &link, request, within).await;
            ReadAttempt { link, group, started, hedge, result }
        }
    }
}

fn candidates_known(core: &RouterCore, ask: &ReplicaQuery<'_>) -> bool {
    (ask.group)(&core.view()).is_some()
}
