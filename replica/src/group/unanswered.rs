//! Keeps the proposals whose callers have stopped waiting, so that a retry joins its entry instead of adding another.
//!
//! This only saves work: `apply` recognizes a request that is in the log twice.

use std::collections::HashMap;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use holdfast_wire::id::RequestId;
use openraft::raft::ClientWriteResult;
use openraft::type_config::alias::OneshotReceiverOf;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::raft::types::Types;

/// Gateways stop repeating a request before this time.
const RETENTION: Duration = Duration::from_secs(60);

type Completion = OneshotReceiverOf<Types, ClientWriteResult<Types>>;

#[derive(Default)]
pub(super) struct UnansweredProposals(Mutex<UnansweredState>);

#[derive(Default)]
struct UnansweredState {
    /// With the time of each proposal's last wait.
    proposals: HashMap<RequestId, (Instant, Completion)>,
    /// Expired proposals are dropped once there are more than this.
    prune_above: usize,
}

impl UnansweredProposals {
    pub fn watch(&self, request: Option<RequestId>, completion: Completion) -> PendingProposal<'_> {
        PendingProposal { unanswered: self, request, completion: Some(completion) }
    }

    pub fn take(&self, request: RequestId) -> Option<PendingProposal<'_>> {
        let mut state = self.0.lock();
        if state.proposals.is_empty() {
            return None;
        }
        let (waited, completion) = state.proposals.remove(&request)?;
        drop(state);

        (waited.elapsed() < RETENTION).then(|| self.watch(Some(request), completion))
    }

    fn keep(&self, request: RequestId, completion: Completion) {
        let now = Instant::now();
        let mut state = self.0.lock();
        if state.proposals.len() > state.prune_above {
            state.proposals.retain(|_, (waited, _)| now < *waited + RETENTION);
            state.prune_above = 2 * state.proposals.len();
        }
        state.proposals.insert(request, (now, completion));
    }
}

/// Resolves to the result of a proposal. If it is dropped before, the proposal is kept for a retry.
pub(super) struct PendingProposal<'a> {
    unanswered: &'a UnansweredProposals,
    request: Option<RequestId>,
    completion: Option<Completion>,
}

impl PendingProposal<'_> {
    /// Records that the caller has its response, so that no retry is expected.
    pub fn answered(&mut self) {
        self.completion = None;
    }
}

impl Future for PendingProposal<'_> {
    type Output = <Completion as Future>::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Some(completion) = &mut self.completion else { return Poll::Pending };
        let result = ready!(Pin::new(completion).poll(cx));
        self.answered();
        Poll::Ready(result)
    }
}

impl Drop for PendingProposal<'_> {
    fn drop(&mut self) {
        if let (Some(request), Some(completion)) = (self.request, self.completion.take()) {
            self.unanswered.keep(request, completion);
        }
    }
}
