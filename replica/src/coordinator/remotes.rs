//! Changes the remotes.

use holdfast_wire::error::CallError;
use holdfast_wire::id::{GroupId, RequestId};
use holdfast_wire::request::Response;
use tokio::time::Instant;

use super::buckets::install_everywhere;
use super::{Coordinator, propose, respond};
use crate::index::command::{CommandOutcome, RootCommand};

/// Proposes a [`RootCommand::ChangeRemote`], and gives the shards the buckets that have changed with it.
pub async fn change(
    coordinator: &Coordinator,
    request: RequestId,
    command: RootCommand,
    deadline: Instant,
) -> Result<Response, CallError> {
    let outcome = propose(&coordinator.member, Some(request), command, deadline).await?;

    if outcome == CommandOutcome::Done {
        // A change of `strict` changes the buckets that use the remote.
        let buckets = coordinator.member.group(GroupId::ROOT)?.index().stored_buckets();
        for bucket in buckets.iter().filter(|bucket| bucket.configuration.relations.feed.is_some()) {
            if !coordinator.is_installed(bucket) {
                install_everywhere(coordinator, bucket, deadline).await?;
            }
        }
    }
    respond(coordinator, outcome)
}
