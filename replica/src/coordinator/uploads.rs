//! Aborts the open uploads of a bucket in batches before the bucket is removed.
//!
//! The removal itself aborts all remaining uploads of a shard in one command. Batches
//! are used only where that command would delay the shard's other writes.

use std::sync::Arc;

use futures::future::try_join_all;
use holdfast_cluster::membership::NodeLink;
use holdfast_wire::bucket::AckMode;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BucketId, GroupId};
use tokio::time::Instant;

use super::{ATTEMPT_TIMEOUT, Coordinator};
use crate::index::command::{Command, CommandOutcome};
use crate::member::Member;
use crate::protocol::{ABORT_BATCH, AbortBatch};

/// Aborts uploads until no shard has many left. The bucket must be frozen and empty in every shard, because otherwise
/// its deletion could still be cancelled.
pub(super) async fn abort_most(
    coordinator: &Coordinator,
    bucket: BucketId,
    deadline: Instant,
) -> Result<(), CallError> {
    let member = &*coordinator.member;
    loop {
        let _all = coordinator.all_shards_mapped(deadline).await?;
        let shards: Vec<GroupId> = member.layout().map.shards().map(|place| place.group).collect();
        let batches = shards.into_iter().map(|group| ask_leader(member, AbortBatch { group, bucket }, deadline));
        if !try_join_all(batches).await?.contains(&true) {
            return Ok(());
        }
    }
}

async fn ask_leader(member: &Member, batch: AbortBatch, deadline: Instant) -> Result<bool, CallError> {
    let ask = |leader: Arc<NodeLink>, within| member.call(leader.node, ABORT_BATCH, &batch, within);
    let aborted = member.router().at_leader(batch.group, ATTEMPT_TIMEOUT, deadline, ask).await;
    // The bucket stays frozen, and the `root` worker resumes its deletion.
    aborted.map_err(|error| CallError::Unknown { reason: format!("group {}: {error}", batch.group) })
}

/// Aborts one batch of the bucket's uploads if the shard has many, and returns whether it did.
pub async fn abort_batch(member: &Member, AbortBatch { group, bucket }: AbortBatch) -> Result<bool, CallError> {
    let group = member.group(group)?;
    group.leadership()?;
    if !group.index().has_many_uploads(bucket).map_err(CallError::unavailable)? {
        return Ok(false);
    }
    let deadline = super::deadline(member, ATTEMPT_TIMEOUT);
    let proposed = group.propose(None, Command::AbortUploads { bucket }, AckMode::Majority, deadline).await?;
    Ok(proposed.outcome == CommandOutcome::Done)
}
