//! Streams an object to a client, tracking the offset so that the stream can resume on another replica after a failure.
//!
//! A late replica is left as a late holder of a fragment is: only for one that has kept no read of this process waiting
//! lately, and only once that one has delivered. If all replicas are late, the download stays where it is.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use holdfast_fragments::assemble;
use holdfast_wire::bucket::ReadMode;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{GroupId, NodeId, Seq};
use holdfast_wire::pressure::PROGRESS_TIMEOUT;
use holdfast_wire::request::{Freshness, GetObject, Read, ReadRequest, Request, Response};
use holdfast_wire::service::Body;
use tokio::time::{Instant, timeout};

use super::core::{LatencyClass, RouterCore};
use super::gather::ObjectReadForm;
use super::metrics;
use super::query::{ReplicaQuery, ReplicaResponse};
use crate::balance;
use crate::membership::{NodeLink, OpenCall};

/// A replica that sends no data for this long, while data is being requested, has failed unless all are overloaded.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of times that one stream is resumed.
const CONTINUATIONS_MAX: u32 = 8;

/// A replica is late if it keeps a download waiting for this long within [`PACE_BYTES`].
const LATE_AFTER: Duration = Duration::from_millis(400);
const PACE_BYTES: u64 = 1 << 20;

/// The response that a download is reading.
pub(super) struct BodySource {
    pub body: Body,
    pub open: OpenCall,
    /// Whether it is gathered from fragments, whose assembler replaces late holders itself.
    pub is_gathered: bool,
}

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
    source: BodySource,
    /// The time spent waiting for the current [`PACE_BYTES`].
    waited: Duration,
    /// Replicas that have failed, or were left because they were late.
    failed: Vec<NodeId>,
    continuations: u32,
}

impl ResumableBody {
    /// Wraps `source`, which carries `range` (offset, length) of the stored data of version `seq`.
    pub fn new(
        core: Arc<RouterCore>,
        point: u64,
        (seq, seen): (Seq, Seq),
        get: GetObject,
        range: (u64, u64),
        source: BodySource,
    ) -> Self {
        let (next, left) = range;
        Self {
            core,
            get,
            point,
            seq,
            seen,
            next,
            left,
            source,
            waited: Duration::ZERO,
            failed: Vec::new(),
            continuations: 0,
        }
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
                let _ = self.source.body.stream.next().now_or_never();
                return None;
            }
            let failure = match self.receive().await {
                Ok(Some(Ok(chunk))) if chunk.is_empty() => continue,
                Ok(Some(Ok(chunk))) if chunk.len() as u64 <= self.left => {
                    if self.next % PACE_BYTES + chunk.len() as u64 >= PACE_BYTES {
                        self.waited = Duration::ZERO;
                    }
                    self.next += chunk.len() as u64;
                    self.left -= chunk.len() as u64;
                    return Some(Ok(chunk));
                }
                Ok(Some(Ok(_))) => CallError::Malformed { reason: "received more bytes than expected".to_owned() },
                Ok(Some(Err(error))) => error,
                Ok(None) => CallError::Unknown { reason: "the object stream ended early".to_owned() },
                Err(silence) => CallError::Unknown { reason: format!("no data received for {silence:?}") },
            };
            tracing::debug!(node = %self.source.open.node(), %failure, left = self.left, "object stream was interrupted");
            if let Err(error) = Box::pin(self.resume_from_other_replica(failure)).await {
                tracing::warn!(%error, left = self.left, "failed to resume an object stream; aborting the download");
                return Some(Err(error));
            }
        }
    }

    /// The next item of the source, which is replaced if it is late. The error is the duration of a stall.
    async fn receive(&mut self) -> Result<Option<Result<Bytes, CallError>>, Duration> {
        if let Poll::Ready(item) = poll_fn(|cx| Poll::Ready(self.source.body.stream.poll_next_unpin(cx))).await {
            return Ok(item);
        }

        let silent_since = Instant::now();
        loop {
            let began = Instant::now();
            if self.waited < LATE_AFTER
                && let Ok(item) = timeout(LATE_AFTER - self.waited, self.source.body.stream.next()).await
            {
                self.waited += began.elapsed();
                return Ok(item);
            }

            self.waited = Duration::ZERO;
            let silence = silent_since.elapsed();
            if self.has_stalled(silence) {
                return Err(silence);
            }
            if let Some((group, link)) = self.substitute() {
                Box::pin(self.try_substitute(group, link)).await;
            }
        }
    }

    fn has_stalled(&self, silence: Duration) -> bool {
        let is_overloaded =
            self.core.view().has_no_prompter_replica(self.seen.group, self.source.open.node(), Instant::now());
        silence >= if is_overloaded { PROGRESS_TIMEOUT } else { STALL_TIMEOUT }
    }

    /// Marks the source as late, and chooses a replica that is not.
    fn substitute(&self) -> Option<(GroupId, Arc<NodeLink>)> {
        if self.source.is_gathered {
            return None;
        }
        let view = self.core.view();
        view.link(self.source.open.node())?.holder.mark_late();

        let group = view.shard_of(self.point)?;
        let mut spares: Vec<_> = view.prompt_replicas(group, &self.failed, Instant::now()).collect();
        spares.retain(|spare| view.link(spare.node).is_some_and(|link| !link.holder.is_late()));
        let chosen = spares[balance::choose(&spares, self.core.next_random())?];
        Some((group, view.link(chosen.node)?.clone()))
    }

    /// Continues on `link` if its first bytes come in time. The present source stays open meanwhile, and reads ahead.
    async fn try_substitute(&mut self, group: GroupId, link: Arc<NodeLink>) {
        let get = self.get.clone().resumed(self.seq, self.next, self.left);
        let read = self.core.object_read(self.point, get, ObjectReadForm::ASSEMBLED);
        let request = request(group, self.seen, read, LATE_AFTER.as_millis() as u32);
        let core = self.core.clone();
        let start = async {
            let (response, body, open) = core.call(&link, request, Body::empty(), LATE_AFTER).await?;
            let body = Body { len: body.len, stream: assemble::started(body.stream).await? };
            Ok::<_, CallError>((response, BodySource { body, open, is_gathered: false }))
        };

        let started = timeout(LATE_AFTER, start).await;
        match started {
            Ok(Ok((response, source))) if self.is_continued_by(&response) => {
                tracing::debug!(from = %self.source.open.node(), to = %link.node, "a download left a late replica");
                metrics::count(&core.metrics.continuations);
                self.failed.push(self.source.open.node());
                self.source = source;
            }
            Ok(Ok(_)) => self.failed.push(link.node),
            Ok(Err(_)) | Err(_) => link.holder.mark_late(),
        }
    }

    /// Requests the remaining bytes from another replica.
    async fn resume_from_other_replica(&mut self, failure: CallError) -> Result<(), CallError> {
        if self.continuations == CONTINUATIONS_MAX {
            return Err(failure);
        }
        self.continuations += 1;
        metrics::count(&self.core.metrics.continuations);
        self.failed.push(self.source.open.node());

        let get = self.get.clone().resumed(self.seq, self.next, self.left);
        let deadline = self.resume_deadline();
        let read = self.core.object_read(self.point, get.clone(), ObjectReadForm::CHEAPEST);
        let mut asked = self.ask(read, deadline).await?;
        if !self.core.follow_plan(self.point, &mut asked).await {
            let read = self.core.object_read(self.point, get, ObjectReadForm::ASSEMBLED);
            asked = self.ask(read, deadline).await?;
        }

        // Otherwise the version has since been removed for good, so the remaining bytes are gone.
        if !self.is_continued_by(&asked.response) {
            return Err(failure);
        }
        self.source = BodySource { body: asked.body, open: asked.open, is_gathered: asked.is_gathered };
        self.waited = Duration::ZERO;
        Ok(())
    }

    /// A response that has begun cannot be refused, so it waits longer for a lack of a resource to pass.
    fn resume_deadline(&self) -> Instant {
        let now = Instant::now();
        let usual = self.core.deadline();
        let is_exhausted = self.core.view().node(self.source.open.node()).is_some_and(|node| node.is_exhausted(now));
        if is_exhausted { usual.max(now + PROGRESS_TIMEOUT) } else { usual }
    }

    fn is_continued_by(&self, response: &Response) -> bool {
        matches!(response, Response::Object { object, range, .. }
            if object.summary.seq == self.seq && *range == (self.next, self.left))
    }

    async fn ask(&mut self, read: Read, deadline: Instant) -> Result<ReplicaResponse, CallError> {
        let point = self.point;
        let seen = self.seen;
        let ask = ReplicaQuery {
            group: &|view| view.shard_of(point),
            request: &|group, deadline_ms| request(group, seen, read.clone(), deadline_ms),
            pace: LatencyClass::Object,
            avoid: &self.failed,
            deadline,
        };
        self.core.ask(ask).await.map_err(|error| CallError::Unknown { reason: error.to_string() })
    }
}

fn request(group: GroupId, seen: Seq, read: Read, deadline_ms: u32) -> Request {
    // Any replica that has come as far has the version, unless it has been deleted everywhere.
    let freshness =
        if group == seen.group { Freshness::AtLeast(seen.index) } else { Freshness::Mode(ReadMode::Strong) };
    Request::Read(ReadRequest { group, freshness, deadline_ms, read, range: Default::default() })
}
