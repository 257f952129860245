//! Writes new voters into the shard map.

use std::collections::BTreeMap;

use holdfast_wire::error::CallError;
use holdfast_wire::id::{GroupId, NodeId};
use tokio::time::Instant;

use super::{Coordinator, propose};
use crate::index::command::{CommandOutcome, RootCommand};

/// Proposes the `changes`, and logs `what` for each group. If it fails, they may still have been made.
///
/// Every entry rewrites the whole map, so one entry carries all changes.
pub async fn set_voters(
    coordinator: &Coordinator,
    changes: BTreeMap<GroupId, Vec<NodeId>>,
    what: &str,
    deadline: Instant,
) -> Result<(), CallError> {
    changes.iter().for_each(|(group, voters)| tracing::info!(%group, ?voters, "{what}"));
    if changes.is_empty() {
        return Ok(());
    }

    let command = RootCommand::SetVotersOfGroups { voters: changes.into_iter().collect() };
    match propose(&coordinator.member, None, command, deadline).await? {
        CommandOutcome::RootRefused(refusal) => Err(CallError::unavailable(refusal)),
        _ => Ok(()),
    }
}
