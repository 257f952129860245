//! Streams an object to a client, tracking the offset so that the stream can resume on another replica after a failure.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use holdfast_wire::bucket::ReadMode;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{NodeId, Seq};
use holdfast_wire::request::{Freshness, GetObject, Read, ReadRequest, Request, Response};
use holdfast_wire::service::Body;
use tokio::time::{Instant, timeout};

use super::core::{LatencyClass, RouterCore};
use super::metrics;
use super::query::{ReplicaQuery, ReplicaResponse};
use crate::membership::OpenCall;

/// A replica that sends no data for this long, while data is being requested, has failed.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of times that one stream is resumed.
const CONTINUATIONS_MAX: u32 = 8;

/// The remaining bytes of one object version.
pub(super) struct ResumableBody {
    core: Arc<RouterCore>,
    get: GetObject,
    /// The hash point of the key.
    point: u64,
    seq: Seq,
    /// A log position at which the version existed.
    seen: Seq,
    /// The offset of the next byte in the stored data.
    next: u64,
    left: u64,
    body: Body,
    open: OpenCall,
    /// Replicas that have failed.
    failed: Vec<NodeId>,
    continuations: u32,
}

impl ResumableBody {
    /// Wraps `body`, which carries `range` (offset, length) of the stored data of version `seq`.
    pub fn new(
        core: Arc<RouterCore>,
        point: u64,
        (seq, seen): (Seq, Seq),
        get: GetObject,
        range: (u64, u64),
        body: Body,
        open: OpenCall,
    ) -> Self {
        let (next, left) = range;
        Self { core, get, point, seq, seen, next, left, body, open, failed: Vec::new(), continuations: 0 }
    }

    /// Yields exactly the bytes of the range, or an error.
    pub fn into_stream(self) -> BoxStream<'static, Result<Bytes, CallError>> {
        futures::stream::unfold(Some(self), |state| async move {
            let mut this = state?;
            match this.next_chunk().await {
                Some(Ok(chunk)) => Some((Ok(chunk), Some(this))),
                Some(Err(error)) => Some((Err(error), None)),
                None => None,
            }
        })
        .boxed()
    }

    async fn next_chunk(&mut self) -> Option<Result<Bytes, CallError>> {
        loop {
            if self.left == 0 {
                // Reading the end of the stream, if it has arrived, returns the connection to the pool.
                let _ = self.body.stream.next().now_or_never();
                return None;
            }
            let failure = match timeout(STALL_TIMEOUT, self.body.stream.next()).await {
                Ok(Some(Ok(chunk))) if chunk.is_empty() => continue,
                Ok(Some(Ok(chunk))) if chunk.len() as u64 <= self.left => {
                    self.next += chunk.len() as u64;
                    self.left -= chunk.len() as u64;
                    return Some(Ok(chunk));
                }
                Ok(Some(Ok(_))) => CallError::Malformed { reason: "received more bytes than expected".to_owned() },
                Ok(Some(Err(error))) => error,
                Ok(None) => CallError::Unknown { reason: "the object stream ended early".to_owned() },
                Err(_) => CallError::Unknown { reason: format!("no data received for {STALL_TIMEOUT:?}") },
            };
            tracing::debug!(node = %self.open.node(), %failure, left = self.left, "object stream was interrupted");
            if let Err(error) = Box::pin(self.resume_from_other_replica(failure)).await {
                tracing::warn!(%error, left = self.left, "failed to resume an object stream; aborting the download");
                return Some(Err(error));
            }
        }
    }

    /// Requests the remaining bytes from another replica.
    async fn resume_from_other_replica(&mut self, failure: CallError) -> Result<(), CallError> {
        if self.continuations == CONTINUATIONS_MAX {
            return Err(failure);
        }
        self.continuations += 1;
        metrics::count(&self.core.metrics.continuations);
        self.failed.push(self.open.node());

        let get = self.get.clone().resumed(self.seq, self.next, self.left);
        let deadline = self.core.deadline();
        let read = self.core.object_read(self.point, get.clone());
        let mut asked = self.ask(read, deadline).await?;
        if !self.core.follow_plan(self.point, &mut asked).await {
            asked = self.ask(Read::Get(get), deadline).await?;
        }

        match asked.response {
            Response::Object { object, range, .. }
                if object.summary.seq == self.seq && range == (self.next, self.left) =>
            {
                self.body = asked.body;
                self.open = asked.open;
                Ok(())
            }
            // The version has since been removed for good, so the remaining bytes are gone.
            _ => Err(failure),
        }
    }

    async fn ask(&mut self, read: Read, deadline: Instant) -> Result<ReplicaResponse, CallError> {
        let point = self.point;
        let seen = self.seen;
        let ask = ReplicaQuery {
            group: &|view| view.shard_of(point),
            request: &|group, deadline_ms| {
                // Any replica that has come as far has the version, unless it has been deleted everywhere.
                let here = group == seen.group;
                let freshness = if here { Freshness::AtLeast(seen.index) } else { Freshness::Mode(ReadMode::Strong) };
                Request::Read(ReadRequest {
                    group,
                    freshness,
                    deadline_ms,
                    read: read.clone(),
                    range: Default::default(),
                })
            },
            pace: LatencyClass::Object,
            avoid: &self.failed,
            deadline,
        };
        self.core.ask(ask).await.map_err(|error| CallError::Unknown { reason: error.to_string() })
    }
}
