//! Reads a blob from one of its holders.

use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::service::{Body, Service};
use holdfast_wire::transport::{Client, PeerTarget, RemoteReplica, decode, encode};

use crate::error::BlobError;
use crate::protocol::{BlobReadResponse, READ, ReadHead};

/// A transfer is aborted if the holder sends nothing for this long.
pub const PROGRESS_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a blob could not be fetched.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    /// The other node returned an error or did not respond.
    #[error("failed to fetch from a replica: {0}")]
    Holder(#[from] CallError),
    /// This node failed to store the blob.
    #[error(transparent)]
    Store(#[from] BlobError),
    /// This block, counted from 0, is damaged in every copy that could be read, and too few fragments can rebuild it.
    #[error("no reachable node has an intact copy of block {0}")]
    NoGoodBlock(u64),
}

impl FetchError {
    /// The error of a write whose bytes came from other nodes.
    pub fn of_write(error: BlobError) -> Self {
        match error {
            BlobError::Source(error) => Self::Holder(error),
            error => Self::Store(error),
        }
    }
}

/// Reads `range` of a blob from a holder. Returns the blob's length and the bytes, which the holder has verified.
pub async fn read(
    client: &Client,
    target: &PeerTarget,
    group: GroupId,
    id: BlobId,
    range: (u64, u64),
) -> Result<(u64, BoxStream<'static, Result<Bytes, CallError>>), CallError> {
    read_from(&RemoteReplica::new(client.clone(), target.clone()), group, id, range).await
}

/// As [`read`], from a holder that may run in this process.
pub async fn read_from(
    holder: &dyn Service,
    group: GroupId,
    id: BlobId,
    range: (u64, u64),
) -> Result<(u64, BoxStream<'static, Result<Bytes, CallError>>), CallError> {
    let head = encode(&ReadHead { group, id, range: Some(range) });
    let (answer, payload) = holder.exchange(READ.route, head, Body::empty(), PROGRESS_TIMEOUT).await?;
    let answer: BlobReadResponse = decode(&answer)?;
    Ok((answer.len, payload.stream))
}
