//! Serves backups: a snapshot of a group's rows at a read index, and whole blobs.

use std::time::Duration;

use bytes::{BufMut, BytesMut};
use futures::StreamExt;
use holdfast_wire::backup::BackupRequest;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::request::Response;
use holdfast_wire::service::{Body, ServiceResponse};
use tokio::time::Instant;

use super::Handler;
use super::readable;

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
    let group = handler.member.group(group)?;
    let index = group.read_index(deadline).await?;
    group.wait_applied(index, deadline).await?;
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

async fn whole_blob(handler: &Handler, group: GroupId, blob: BlobId) -> ServiceResponse {
    let content = readable::open(&handler.custody, group, blob).await?.content().await?;
    Ok((Response::Done, Body { len: Some(content.len), stream: content.bytes }))
}
