//! Serves backups: a snapshot of a group's rows at a read index, and whole blobs.

use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use futures::{StreamExt, TryStreamExt};
use holdfast_wire::backup::BackupRequest;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::request::Response;
use holdfast_wire::service::{Body, ServiceResponse};
use tokio::time::Instant;

use super::Handler;
use super::readable;
use crate::blob::ExpectedBytes;
use crate::custody::survey;
use crate::custody::wanted::RepairOutcome;
use crate::erasure::assemble::{self, BlobHolder};
use crate::erasure::read::holders;

/// The longest time for which one request can suspend garbage collection.
const HOLD_MAX: Duration = Duration::from_secs(15 * 60);

/// Handles one request of a backup.
pub async fn backup(handler: &Handler, request: BackupRequest, deadline: Instant) -> ServiceResponse {
    match request {
        BackupRequest::Cut { group } => cut(handler, group, deadline).await,
        BackupRequest::Blob { group, blob } => whole_blob(handler, group, blob).await,
        BackupRequest::Hold { for_ms, backup } => {
            let until = Instant::now() + Duration::from_millis(for_ms.into()).min(HOLD_MAX);
            match backup.0 {
                Some(backup) => handler.holds.set(backup, until),
                None => handler.holds.extend(until),
            }
            Ok((Response::Done, Body::empty()))
        }
    }
}

async fn cut(handler: &Handler, group: GroupId, deadline: Instant) -> ServiceResponse {
    handler.divergence.check(group)?;
    let group = handler.member.group(group)?;
    group.confirm_with_leader(deadline).await?;
    let frozen = group.index().snapshot();
    let index = frozen.applied().position.map_or(0, |position| position.index);
    // The iterator blocks, so it produces one bounded chunk at a time, and only as fast as the receiver reads.
    let chunks = futures::stream::iter(frozen.chunks()).map(|chunk| {
        let chunk = chunk.map_err(CallError::unavailable)?;
        let mut framed = BytesMut::with_capacity(4 + chunk.len());
        framed.put_u32_le(chunk.len() as u32);
        framed.put_slice(&chunk);
        Ok(framed.freeze())
    });
    Ok((Response::Cut { index }, Body::streamed(chunks)))
}

/// Streams a blob. After a bad block of the local copy, the rest is assembled from the intact blocks of all holders.
async fn whole_blob(handler: &Handler, group: GroupId, blob: BlobId) -> ServiceResponse {
    let custody = &handler.custody;
    let readable = readable::open(custody, group, blob, ExpectedBytes::ALL).await?;
    let has_fallback = !readable.is_assembled() && !PlantedBug::BadBlockFinal.is_planted();
    let fallback = has_fallback.then(|| (custody.blobs.clone(), Arc::downgrade(&custody.member)));
    let content = readable.content().await?;

    let stream =
        futures::stream::try_unfold((content.bytes, 0, fallback), move |(mut stream, sent, mut fallback)| async move {
            let mut next = stream.try_next().await;
            if next.is_err()
                && let Some((store, member)) = fallback.take()
            {
                let mut holders = holders(None, &member, group);
                holders.extend(store.open_stored(group, blob).await.ok().flatten().map(BlobHolder::file));
                stream = assemble::read(holders, blob, sent..u64::MAX);
                next = stream.try_next().await;
            }

            let Some(bytes) = next? else { return Ok(None) };
            let sent = sent + bytes.len() as u64;
            Ok(Some((bytes, (stream, sent, fallback))))
        });
    Ok((Response::Done, Body { len: Some(content.len), stream: stream.boxed() }))
}

/// Handles [`BLOB_LOSS`](crate::protocol::BLOB_LOSS).
pub async fn blob_loss(handler: &Handler, (group, blob): (GroupId, BlobId)) -> Result<Option<bool>, CallError> {
    let shard = handler.member.group(group)?;
    // A survey reads what is left of the blob, which for a large one takes longer than the caller waits.
    if handler.custody.repair.with_outcome(group, RepairOutcome::Lost, usize::MAX).contains(&blob) {
        return Ok(Some(true));
    }

    let outcome = survey::judge(&handler.custody, &shard, blob).await;
    Ok(matches!(outcome, RepairOutcome::Lost | RepairOutcome::Unreachable).then_some(outcome == RepairOutcome::Lost))
}
