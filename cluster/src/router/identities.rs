//! Reads and changes the identities. Reads are always strong.

use std::time::Duration;

use holdfast_wire::error::CallError;
use holdfast_wire::format::PREVIOUS_BASELINE;
use holdfast_wire::id::{GroupId, RequestId};
use holdfast_wire::identity::{Identities, IdentityChange, IdentityRefusal};
use holdfast_wire::request::{Request, Response, RootRefusal, RootRequest};
use tokio::time::timeout;

use super::{RouteError, Router};
use crate::identity_copy::{IdentityCopy, IdentityRead};

/// How long a change waits for the earlier changes of this process.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(20);
/// How often a change is computed. The leader keeps the turn of one that has lost, so two attempts usually suffice.
const ATTEMPTS_MAX: usize = 16;

/// Why [`Router::change_identities`] has failed.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum IdentityChangeError<E> {
    /// The caller's function has rejected the change.
    #[error("{0}")]
    Rejected(E),
    #[error("{0}")]
    Refused(RootRefusal),
    #[error("too many changes of the identities are in progress; try again")]
    Contention,
    /// The change may or may not have been applied.
    #[error("{0}")]
    Call(CallError),
    #[error("the leader sent an unexpected response")]
    UnexpectedResponse,
}

impl Router {
    /// The cluster's identities. Only the changes since this process's last read are transferred.
    pub async fn current_identities(&self) -> Result<Identities, RouteError> {
        Ok(self.identities_and_site().await?.identities)
    }

    /// The identities and the link to another site.
    pub async fn identities_and_site(&self) -> Result<IdentityRead, RouteError> {
        let deadline = self.core.deadline();
        let read = self.identity_copy().read(|request| self.core.ask_root(request, deadline)).await?;
        read.ok_or_else(unexpected_response)
    }

    pub fn identity_copy(&self) -> &IdentityCopy {
        &self.core.membership.identities
    }

    /// Applies the changes that `decide` computes from the current identities, and computes them again after a
    /// concurrent change. Returns whether there were any.
    pub async fn change_identities<E>(
        &self,
        decide: impl Fn(&Identities) -> Result<Vec<IdentityChange>, E>,
    ) -> Result<bool, IdentityChangeError<E>> {
        let (copy, caller) = (self.identity_copy(), self.core.request_id());
        let _place = timeout(QUEUE_TIMEOUT, copy.changing.lock()).await.map_err(|_| IdentityChangeError::Contention)?;
        for _ in 0..ATTEMPTS_MAX {
            let read = Box::pin(copy.read(|request| self.ask_root_leader(request))).await;
            let read = read.map_err(IdentityChangeError::Call)?.ok_or(IdentityChangeError::UnexpectedResponse)?;
            let now = read.identities;
            let changes = decide(&now).map_err(IdentityChangeError::Rejected)?;
            if changes.is_empty() {
                return Ok(false);
            }
            let response = Box::pin(self.submit_changes(caller, &now, changes)).await;
            match response.map_err(IdentityChangeError::Call)? {
                Response::Done => return Ok(true),
                Response::RootRefused(RootRefusal::Identity(IdentityRefusal::Moved)) => {}
                Response::RootRefused(refusal) => return Err(IdentityChangeError::Refused(refusal)),
                _ => return Err(IdentityChangeError::UnexpectedResponse),
            }
        }
        Err(IdentityChangeError::Contention)
    }

    async fn submit_changes(
        &self,
        caller: RequestId,
        now: &Identities,
        changes: Vec<IdentityChange>,
    ) -> Result<Response, CallError> {
        // A leader of the previous release would take a newer record for a policy and commit it, and the upgraded
        // replicas would then raise their format.
        let needed = changes.iter().map(IdentityChange::format).fold(PREVIOUS_BASELINE, u8::max);
        if needed > PREVIOUS_BASELINE && !self.reaches_format(needed).await {
            let reason = format!("this request needs data format {needed}: run `holdfast cluster finalize`");
            return Err(CallError::Unavailable { reason });
        }

        let request = self.core.request_id();
        let edit = RootRequest::EditIdentities { request, caller, expect: now.version, edits: now.shorten(changes) };
        self.ask_root_leader(edit).await
    }

    async fn ask_root_leader(&self, request: RootRequest) -> Result<Response, CallError> {
        self.ask_leader(GroupId::ROOT, &Request::Root(request), self.core.deadline()).await
    }
}

pub(super) fn unexpected_response() -> RouteError {
    RouteError::SlowDown("the root group sent an unexpected response to a read of the identities".to_owned())
}
