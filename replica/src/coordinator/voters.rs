//! Writes new voters into the shard map.

use std::collections::BTreeMap;

use futures::future::join_all;
use holdfast_wire::error::CallError;
use holdfast_wire::format::VOTER_BATCH_FORMAT;
use holdfast_wire::id::{GroupId, NodeId};
use tokio::time::Instant;

use super::{Coordinator, propose};
use crate::index::command::{CommandOutcome, RootCommand};

/// Proposes the `changes`, and logs `what` for each group. If it fails, any of them may have been made.
///
/// Every entry rewrites the whole map, so one entry carries all changes once all nodes have the data format for
/// that. A dead disk is no reason to raise the format and end downgrades.
pub async fn set_voters(
    coordinator: &Coordinator,
    changes: BTreeMap<GroupId, Vec<NodeId>>,
    what: &str,
    deadline: Instant,
) -> Result<(), CallError> {
    changes.iter().for_each(|(group, voters)| tracing::info!(%group, ?voters, "{what}"));
    let commands = match changes.len() > 1 && all_have_batches(coordinator) {
        true => vec![RootCommand::SetVotersOfGroups { voters: changes.into_iter().collect() }],
        false => changes.into_iter().map(|(group, voters)| RootCommand::SetVoters { group, voters }).collect(),
    };
    let proposals = commands.into_iter().map(|command| propose(&coordinator.member, None, command, deadline));
    join_all(proposals).await.into_iter().try_for_each(|outcome| match outcome? {
        CommandOutcome::RootRefused(refusal) => Err(CallError::unavailable(refusal)),
        _ => Ok(()),
    })
}

/// Whether all nodes that have reported have the format already. One node may have raised its own for a setting.
fn all_have_batches(coordinator: &Coordinator) -> bool {
    let (view, format) = (coordinator.member.view(), u32::from(VOTER_BATCH_FORMAT));
    coordinator.format.version() >= format
        && view.peers().all(|heard| heard.heartbeat.build.as_ref().is_some_and(|build| build.format >= format))
}
