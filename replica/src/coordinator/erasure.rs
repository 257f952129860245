//! Changes the switch of erasure coding and the replication factor.
//!
//! Proposing either command raises the format version for good, even if the root group then refuses it. A request that
//! would change nothing is therefore answered without a proposal.

use holdfast_wire::erasure::ErasureRefusal;
use holdfast_wire::error::CallError;
use holdfast_wire::format::ERASURE_FORMAT;
use holdfast_wire::id::{GroupId, RequestId};
use holdfast_wire::request::{Response, RootRefusal};
use tokio::time::Instant;

use super::request::{fresh, upgrade_needed};
use super::{Coordinator, propose, respond};
use crate::index::command::RootCommand;
use crate::index::{RootRecord, check_codable, check_replicas};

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
    let check = |root: &RootRecord| if enabled { check_codable(root) } else { Ok(()) };
    propose_checked(coordinator, request, RootCommand::SetErasure { enabled }, check, deadline).await
}

pub async fn set_replicas(
    coordinator: &Coordinator,
    request: RequestId,
    replicas: u8,
    deadline: Instant,
) -> Result<Response, CallError> {
    fresh(coordinator, deadline).await?;
    let check = |root: &RootRecord| check_replicas(root, replicas);
    propose_checked(coordinator, request, RootCommand::SetReplicas { replicas }, check, deadline).await
}

async fn propose_checked(
    coordinator: &Coordinator,
    request: RequestId,
    command: RootCommand,
    check: impl FnOnce(&RootRecord) -> Result<(), ErasureRefusal>,
    deadline: Instant,
) -> Result<Response, CallError> {
    // Once the format is raised, only the log decides, so that a repeated request gets its first outcome.
    if coordinator.format.version() < u32::from(ERASURE_FORMAT) {
        let root = coordinator.member.group(GroupId::ROOT)?.index().root().unwrap_or_default();
        let too_early =
            upgrade_needed(coordinator, ERASURE_FORMAT)?.map(|older| ErasureRefusal::TooEarly(older.to_string()));
        if let Some(refusal) = check(&root).err().or(too_early) {
            return Ok(Response::RootRefused(RootRefusal::Erasure(refusal)));
        }
    }
    let outcome = propose(&coordinator.member, Some(request), command, deadline).await?;
    respond(coordinator, outcome)
}
