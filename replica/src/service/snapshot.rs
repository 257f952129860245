//! Receives a snapshot. Its rows are staged in the engine next to the active ones, and replace them atomically once all
//! have arrived.

use bytes::{Buf, BytesMut};
use futures::StreamExt;
use holdfast_wire::error::CallError;
use holdfast_wire::frame::Unframer;
use holdfast_wire::pressure::PROGRESS_TIMEOUT;
use holdfast_wire::service::Body;
use openraft::storage::Snapshot;
use tokio::time::timeout;

use super::Handler;
use crate::custody::missed_split::{mapped_range, wait_for_new_shards};
use crate::custody::pending;
use crate::position::Ballot;
use crate::protocol::SnapshotHead;
use crate::raft::machine::SnapshotData;
use crate::raft::types::{self, MemberSets, Types};

/// The maximum size of a chunk of rows, in bytes.
const CHUNK_MAX: usize = 64 << 20;

/// Receives and installs a snapshot. Returns the highest vote that this member knows.
pub async fn receive(handler: &Handler, head: SnapshotHead, payload: Body) -> Result<Ballot, CallError> {
    let group = handler.member.group(head.group)?;
    handler.divergence.compare(&group, head.ballot, [head.applied])?;
    let members = MemberSets::decode(&head.members).map_err(CallError::unavailable)?;
    wait_for_new_shards(&handler.member, &group, mapped_range(&handler.member, head.group)).await?;
    tracing::info!(group = %head.group, upto = head.applied.index, "receiving a snapshot");
    let mut installer = pending::snapshot::install(&group).await;
    let mut bytes = Unframer::new(payload.stream);
    let mut buffer = BytesMut::new();
    loop {
        match timeout(PROGRESS_TIMEOUT, bytes.next()).await {
            Ok(Some(chunk)) => buffer.extend_from_slice(&chunk?),
            Ok(None) => break,
            Err(_) => return Err(CallError::Aborted),
        }
        while buffer.len() >= 4 {
            let len = u32::from_le_bytes(buffer[..4].try_into().expect("4 bytes")) as usize;
            if len > CHUNK_MAX {
                return Err(CallError::Malformed { reason: "a snapshot chunk exceeds the size limit".to_owned() });
            }
            if buffer.len() < 4 + len {
                break;
            }
            buffer.advance(4);
            let chunk = buffer.split_to(len).freeze();
            installer.push(chunk).map_err(CallError::unavailable)?;
        }
    }
    if !buffer.is_empty() {
        return Err(CallError::Malformed { reason: "the snapshot ends in a truncated chunk".to_owned() });
    }
    // The map may have been older than the snapshot.
    wait_for_new_shards(&handler.member, &group, installer.range()).await?;
    let snapshot = Snapshot {
        meta: openraft::alias::SnapshotMetaOf::<Types> {
            last_log_id: Some(types::log_id(head.applied)),
            last_membership: types::stored_membership(&members).map_err(CallError::unavailable)?,
        },
        snapshot: SnapshotData::Received(Box::new(installer)),
    };
    let installed = group.raft().install_full_snapshot(types::vote(head.ballot), snapshot).await;
    let answer = installed.map_err(CallError::unavailable)?;
    tracing::info!(group = %head.group, upto = head.applied.index, "installed a snapshot");

    let newest = types::ballot(&answer.vote);
    if newest == head.ballot {
        group.note_synced(head.ballot, Some(head.applied));
    }
    Ok(newest)
}
