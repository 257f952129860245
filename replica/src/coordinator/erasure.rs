//! Changes the switch of erasure coding.

use holdfast_wire::error::CallError;
use holdfast_wire::id::{GroupId, RequestId};
use holdfast_wire::request::Response;
use tokio::time::Instant;

use super::reads::fresh;
use super::{Coordinator, commit};
use crate::index::command::RootCommand;

/// A request that would change nothing is answered without a proposal.
pub async fn switch(
    coordinator: &Coordinator,
    request: RequestId,
    enabled: bool,
    deadline: Instant,
) -> Result<Response, CallError> {
    fresh(coordinator, deadline).await?;
    if coordinator.member.group(GroupId::ROOT)?.index().erasure().enabled == enabled {
        return Ok(Response::Done);
    }
    commit(coordinator, request, RootCommand::SetErasure { enabled }, deadline).await
}
