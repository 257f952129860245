//! Attributes writes to a client, for the [change feed](holdfast_wire::feed).

use std::sync::Arc;

use futures::future::Either;
use holdfast_wire::feed::Actor;

/// Runs `work`, and attributes its writes to `actor`. A spawned task does not inherit the actor, and needs this too.
pub fn attributed<F: Future>(actor: Option<Arc<Actor>>, work: F) -> impl Future<Output = F::Output> {
    match actor {
        Some(actor) => Either::Left(actor.scope(work)),
        None => Either::Right(work),
    }
}
