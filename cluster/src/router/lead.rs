//! Asking a leader: finds it, follows it when it changes, repeats what is safe to repeat, and never forgets that an
//! attempt may have been applied.

use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::error::CallError;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::request::{Request, Response};
use holdfast_wire::service::Body;
use tokio::time::Instant;

use super::RouteError;
use super::core::Core;
use super::metrics::{self, Cause};
use super::retry::{Backoff, Next, after_leader};
use crate::membership::{Leader, Link, View};

/// Less than this is not worth another attempt.
pub(super) const ATTEMPT_MIN: Duration = Duration::from_millis(20);

/// One logical request to a leader.
pub(super) struct Lead<'a> {
    /// The group, by the newest view; `None` while no map is known.
    pub group: &'a (dyn Fn(&View) -> Option<GroupId> + Send + Sync),
    /// How long one attempt may take: a dead leader that nobody has replaced yet must not eat all the time.
    pub attempt: Duration,
    /// When to give up.
    pub deadline: Instant,
}

/// Why there is no answer.
pub(super) struct NoAnswer {
    /// Whether an attempt may have been applied.
    perhaps: bool,
    /// What became of the last one; `None`: there was nobody to ask.
    last: Option<CallError>,
}

impl From<NoAnswer> for CallError {
    fn from(NoAnswer { perhaps, last }: NoAnswer) -> Self {
        match last.unwrap_or(CallError::NotLeader { leader: None }) {
            last if perhaps && last.certainly_not_applied() => CallError::Unknown { reason: last.to_string() },
            last => last,
        }
    }
}

/// An answer, and whether an earlier attempt of the same request may have been applied too.
pub(super) struct Led<T> {
    pub group: GroupId,
    pub response: T,
    pub repeated: bool,
}

impl Core {
    /// A client's request. `request` makes it for a group and the milliseconds that it may take, with the same id every time.
    pub async fn lead(
        &self,
        lead: Lead<'_>,
        request: &(dyn Fn(GroupId, u32) -> Request + Send + Sync),
    ) -> Result<Led<Response>, RouteError> {
        metrics::count(&self.metrics.writes);
        let call = |link, group, within: Duration| async move {
            let request = request(group, within.as_millis() as u32);
            self.call(&link, request, Body::empty(), within).await.map(|(response, ..)| response)
        };
        self.follow_leader(lead, call).await.map_err(|NoAnswer { perhaps, last }| match last {
            Some(error) if perhaps => self.unknown(error),
            Some(error) => self.failed(&error),
            None => self.slow_down(Cause::NoLeader, "no leader is known"),
        })
    }

    /// Makes attempts with `call` until one is answered.
    pub async fn follow_leader<T, F>(
        &self,
        lead: Lead<'_>,
        call: impl Fn(Arc<Link>, GroupId, Duration) -> F,
    ) -> Result<Led<T>, NoAnswer>
    where
        F: Future<Output = Result<T, CallError>>,
    {
        let mut backoff = Backoff::new();
        let mut hint: Option<NodeId> = None;
        let mut last: Option<CallError> = None;
        // The group in which an attempt may have been applied.
        let mut perhaps_in: Option<GroupId> = None;
        loop {
            let view = self.view();
            // Only who may have applied it can say what became of it, whatever the map says by now.
            let group = perhaps_in.or_else(|| (lead.group)(&view));
            let known = group.and_then(|group| view.leader(group));
            let asked = hint.take().or(known.map(|leader| leader.node));
            let link = asked.and_then(|node| view.link(node));
            let left = lead.deadline.saturating_duration_since(Instant::now());
            if left < ATTEMPT_MIN {
                return Err(NoAnswer { perhaps: perhaps_in.is_some(), last });
            }
            let (Some(group), Some(link)) = (group, link) else {
                self.leader_appears(lead.group, &mut backoff, lead.deadline).await;
                continue;
            };
            let within = lead.attempt.min(left);
            let asked = Leader { node: link.node, term: known.map_or(0, |leader| leader.term) };
            let answer = tokio::select! {
                biased;
                answer = call(link.clone(), group, within) => answer,
                () = self.superseded(group, asked) => {
                    Err(CallError::Unknown { reason: "the leader was replaced before it answered".to_owned() })
                }
            };
            let error = match answer {
                Ok(response) => return Ok(Led { group, response, repeated: perhaps_in.is_some() }),
                Err(error) => error,
            };
            tracing::debug!(%group, node = %asked.node, %error, "an attempt at a leader failed");
            metrics::count(&self.metrics.retries);
            match after_leader(&error) {
                Next::GiveUp => return Err(NoAnswer { perhaps: perhaps_in.is_some(), last: Some(error) }),
                Next::Perhaps => perhaps_in = Some(group),
                Next::Again(Some(node)) if node != asked.node => {
                    // The first hint is followed at once; when two nodes point at each other, with pauses.
                    if !matches!(last, Some(CallError::NotLeader { .. })) {
                        hint = Some(node);
                        last = Some(error);
                        continue;
                    }
                    hint = Some(node);
                }
                Next::Again(_) => {}
            }
            last = Some(error);
            let until = lead.deadline.min(Instant::now() + backoff.pause(self.chance()));
            self.pause(until, |view| {
                view.leader(group).is_some_and(|leader| leader.term > asked.term && leader.node != asked.node)
            })
            .await;
        }
    }
}
