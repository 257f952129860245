//! Reads and changes of the identities.
//!
//! A change names the version on which it is based, so only one of several concurrent changes succeeds. The process
//! that is nearest to the leader would win every time. Changes therefore take turns, and one that has lost keeps its
//! turn for its next attempt. The turns only provide fairness: the state machine still compares the version.

use std::time::Duration;

use holdfast_wire::error::CallError;
use holdfast_wire::id::{GroupId, RequestId};
use holdfast_wire::identity::{IdentityEdit, IdentityRefusal, IdentityStamp};
use holdfast_wire::request::{Response, RootRefusal, TrailingField};
use tokio::sync::{Mutex, MutexGuard, watch};
use tokio::time::{Instant, timeout_at};

use super::{Coordinator, propose, respond};
use crate::index::Index;
use crate::index::command::{CommandOutcome, RootCommand};

/// How long other changes wait for the next attempt of one that has lost. Its caller may have given up.
const TURN: Duration = Duration::from_millis(250);

/// Responds to a read from an index that is fresh.
pub fn read(index: &Index, known: u64, copy: Option<IdentityStamp>) -> Response {
    // The link is read first, so that the identities are at least those of its version.
    let link = index.site_for_gateways();
    let identities = index.identities();
    match copy {
        Some(copy) => {
            let site = link.map(|link| Box::new(link.for_access()));
            Response::IdentityUpdate(Box::new(index.identity_update(&identities, copy)), site)
        }
        None => {
            let site = link.map(Box::new);
            let newer = (identities.version > known).then(|| Box::new((*identities).clone()));
            Response::Identities(newer, TrailingField(site))
        }
    }
}

/// Like [`read`], with everything else that concerns a pair of sites.
pub fn read_settings(index: &Index, copy: IdentityStamp) -> Result<Response, CallError> {
    let mut settings = index.site_settings().ok_or(CallError::NotFresh)?;
    let update = index.identity_update(&std::mem::take(&mut settings.identities), copy);
    Ok(Response::SiteSettings(Box::new(settings), Box::new(update)))
}

// For an attempt without a caller.
holdfast_wire::needed_for_protocol!(5);

/// One attempt at a change.
pub struct ChangeAttempt {
    pub request: RequestId,
    /// The same for all attempts. Older releases send none.
    pub caller: Option<RequestId>,
    pub expect: u64,
    pub edits: Vec<IdentityEdit>,
}

pub async fn change(
    coordinator: &Coordinator,
    attempt: ChangeAttempt,
    deadline: Instant,
) -> Result<Response, CallError> {
    let ChangeAttempt { request, caller, expect, edits } = attempt;
    let turns = &coordinator.identity_turns;
    let late = |_| CallError::unavailable("other changes of the identities are in progress");
    let _place = timeout_at(deadline, turns.wait(caller)).await.map_err(late)?;
    let root = coordinator.member.group(GroupId::ROOT)?;
    if root.index().identities().version < expect {
        // The edits must be expanded with the version that they are based on, which a new leader may yet have to apply.
        root.confirm(deadline).await?;
    }
    let command = if root.index().identities_need_rows() {
        RootCommand::EditIdentities { expect, edits }
    } else {
        RootCommand::ChangeIdentities { expect, changes: root.index().identities().expand(edits) }
    };
    // An outdated change is proposed too, because it may repeat one that has succeeded.
    let outcome = propose(&coordinator.member, Some(request), command, deadline).await;
    let has_lost = matches!(outcome, Ok(CommandOutcome::RootRefused(RootRefusal::Identity(IdentityRefusal::Moved))));
    turns.end(caller, has_lost);
    respond(coordinator, outcome?)
}

/// The order in which the leader proposes changes.
#[derive(Default)]
pub struct ChangeTurns {
    queue: Mutex<()>,
    /// The caller whose next attempt comes before the queue, and until when.
    kept: watch::Sender<Option<(RequestId, Instant)>>,
}

impl ChangeTurns {
    async fn wait(&self, caller: Option<RequestId>) -> Option<MutexGuard<'_, ()>> {
        if self.kept().is_some_and(|(holder, _)| Some(holder) == caller) {
            return None;
        }
        let place = self.queue.lock().await;
        if let Some((_, until)) = self.kept() {
            let mut kept = self.kept.subscribe();
            // Whether the holder has finished or is late, its turn is over.
            let _ = timeout_at(until, kept.wait_for(Option::is_none)).await;
            self.kept.send_replace(None);
        }
        Some(place)
    }

    fn end(&self, caller: Option<RequestId>, has_lost: bool) {
        self.kept.send_modify(|kept| {
            if kept.is_none_or(|(holder, _)| Some(holder) == caller) {
                *kept = caller.filter(|_| has_lost).map(|caller| (caller, Instant::now() + TURN));
            }
        });
    }

    fn kept(&self) -> Option<(RequestId, Instant)> {
        *self.kept.borrow()
    }
}
