//! Attributes a request's writes to its client, for the [change feed](holdfast_wire::feed).

use std::sync::Arc;

use futures::future::Either;
use holdfast_wire::context::RequestTag;
use holdfast_wire::feed::{Actor, ClientAction};

use super::{Call, CallerIdentity};
use crate::operation::Operation;

impl Call {
    /// The client of a request that may write; `None` for a read.
    pub fn actor(&self) -> Option<Arc<Actor>> {
        if self.head.method.is_safe() { None } else { self.client() }
    }

    /// The client of any request; `None` until it has been identified.
    pub fn client(&self) -> Option<Arc<Actor>> {
        let principal = match self.who()? {
            CallerIdentity::Anonymous => String::new(),
            CallerIdentity::Root { access_key: name } | CallerIdentity::User { name, .. } => name.to_string(),
            CallerIdentity::Session { role, session, .. } => format!("{role}:{session}"),
        };
        let action = match self.operation {
            Operation::PostObject => ClientAction::Form,
            Operation::CopyObject => ClientAction::Copy,
            _ => ClientAction::Other,
        };
        let address = Some(self.origin.address).filter(|address| !address.is_unspecified());
        let address = address.map(|address| address.to_string()).unwrap_or_default();
        Some(Arc::new(Actor { principal, address, request: Some(RequestTag(self.id.number())), action }))
    }
}

/// Runs `work`, and attributes its writes to `actor`. A spawned task does not inherit the actor, and needs this too.
pub fn attributed<F: Future>(actor: Option<Arc<Actor>>, work: F) -> impl Future<Output = F::Output> {
    match actor {
        Some(actor) => Either::Left(actor.scope(work)),
        None => Either::Right(work),
    }
}
