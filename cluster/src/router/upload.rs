//! Streams large bodies to a replica: to the one in this process if it is a voter of the shard, which saves a network
//! hop. Otherwise the voters get their [fragments](super::scatter) from this process, or else the leader gets the body.
//!
//! The first mebibyte is buffered until later bytes are consumed. Until then, and always for a body no longer than
//! that, a failed upload is retried from the beginning. The rest of the body is streamed without buffering.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::erasure::restore_allowance;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId, NodeId, ObjectKey};
use holdfast_wire::request::{Request, Response, TrailingField};
use holdfast_wire::service::Body;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::core::RouterCore;
use super::metrics::{self, RetryCause};
use super::retry::{BACKOFF, RetryAction, after_leader};
use super::write::point_of;
use super::{RouteError, Router};

/// The number of bytes buffered for a retry. Nothing is sent until a body exceeds them or ends.
pub const REPLAY_BYTES: usize = 1 << 20;
/// A replica has failed if it accepts no data for this long, or does not respond this long after the last byte.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Replaces [`STALL_TIMEOUT`] for a body that cannot be resent, while the replica and a majority are alive: their disks
/// may be busy, and resending everything would make that worse. The replica drops slow voters before this expires.
const BUSY_STALL_TIMEOUT: Duration = Duration::from_secs(20);
/// Replaces [`STALL_TIMEOUT`] once the request's deadline has passed.
const LATE_STALL_TIMEOUT: Duration = Duration::from_secs(1);
/// How often to check for a stall.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// An upload has no overall timeout; stall detection takes its place.
const NO_LIMIT: Duration = Duration::from_secs(24 * 3600);
const DROP_TIMEOUT: Duration = Duration::from_secs(2);

/// The minimum time left for the write that commits an upload, however long the upload took.
const COMMIT_TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// A blob that a majority has on disk.
#[derive(Clone, Copy, Debug)]
pub struct UploadedBlob {
    pub id: BlobId,
    /// The deadline for the write that references the blob.
    pub name_by: Instant,
}

/// A body that can be resent as long as nothing beyond its buffered start has been consumed.
struct ReplayableBody {
    shared: Arc<Mutex<ReplayBuffer>>,
}

struct ReplayBuffer {
    start: Vec<Bytes>,
    /// The body after the buffered start, if there is more.
    rest: Option<BoxStream<'static, Result<Bytes, CallError>>>,
    /// Whether bytes after the buffered start were requested.
    consumed: bool,
    /// Whether the body itself failed.
    broken: bool,
    /// When the replica last received data.
    moved: Instant,
    /// Whether the replica of this attempt has accepted any data.
    taken: bool,
    /// Whether the upload is waiting for the client.
    on_client: bool,
    /// When the last byte came in.
    ended: Option<Instant>,
    /// The extra time for the response, and for the commit, in case the voters must replace fragments by copies.
    allowance: Duration,
}

impl ReplayBuffer {
    /// Whether the replica has made no progress for too long although data was available. `late` means that the request
    /// is past its deadline, in which case only a body that cannot be resent gets more time. Such a body gets longer
    /// still while the nodes that must store it are alive (`at_work`).
    fn stalled(&self, attempt: Duration, late: bool, at_work: bool) -> bool {
        let limit = match (self.consumed, self.taken) {
            (true, _) if at_work && self.ended.is_some() => BUSY_STALL_TIMEOUT + self.allowance,
            (true, _) if at_work => BUSY_STALL_TIMEOUT,
            (true, _) => STALL_TIMEOUT,
            _ if late => LATE_STALL_TIMEOUT,
            (_, true) => STALL_TIMEOUT,
            (_, false) => attempt,
        };
        !self.on_client && self.moved.elapsed() >= limit
    }
}

impl ReplayableBody {
    /// Buffers the start of the body.
    async fn collect(body: Body) -> Result<Self, RouteError> {
        let allowance = body.len.map_or(Duration::ZERO, restore_allowance);
        let mut body = body.stream;
        let mut start = Vec::new();
        let mut len = 0;
        let mut rest = None;
        while let Some(chunk) = body.next().await {
            let chunk = chunk.map_err(|_| RouteError::Aborted)?;
            len += chunk.len();
            start.push(chunk);
            if len > REPLAY_BYTES {
                rest = Some(body);
                break;
            }
        }
        let moved = Instant::now();
        let ended = rest.is_none().then_some(moved);
        let (consumed, broken, taken, on_client) = (false, false, false, false);
        let source = ReplayBuffer { start, rest, consumed, broken, moved, taken, on_client, ended, allowance };
        Ok(Self { shared: Arc::new(Mutex::new(source)) })
    }

    /// Streams the whole body from the beginning.
    fn send(&self) -> BodyAttempt {
        let mut source = self.shared.lock();
        source.moved = Instant::now();
        source.taken = false;
        BodyAttempt { start: source.start.iter().cloned().collect(), shared: self.shared.clone() }
    }

    fn again(&self) -> bool {
        !self.shared.lock().consumed
    }

    fn broken(&self) -> bool {
        self.shared.lock().broken
    }

    /// The deadline for the write that references the blob, counted from the client's last byte.
    fn commit_deadline(&self, patience: Duration) -> Instant {
        let now = Instant::now();
        let source = self.shared.lock();
        (source.ended.unwrap_or(now) + patience).max(now + COMMIT_TIMEOUT_MIN) + source.allowance
    }

    /// Resolves when `condition` holds while the body can still be resent.
    async fn resendable_when(&self, condition: impl Fn() -> bool) {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            if self.again() && condition() {
                return;
            }
        }
    }

    /// Resolves when the replica has stopped making progress on the upload.
    async fn stalled(&self, attempt: Duration, deadline: Instant, at_work: impl Fn() -> bool) {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            if self.shared.lock().stalled(attempt, Instant::now() >= deadline, at_work()) {
                return;
            }
        }
    }
}

/// The body stream of one attempt.
struct BodyAttempt {
    start: VecDeque<Bytes>,
    shared: Arc<Mutex<ReplayBuffer>>,
}

impl Stream for BodyAttempt {
    type Item = Result<Bytes, CallError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let next = self.start.pop_front();
        let mut source = self.shared.lock();
        source.taken = true;
        if next.is_some() || source.rest.is_none() {
            source.moved = Instant::now();
        }
        if let Some(chunk) = next {
            return Poll::Ready(Some(Ok(chunk)));
        }
        let source = &mut *source;
        let Some(rest) = &mut source.rest else { return Poll::Ready(None) };
        if !source.consumed {
            source.consumed = true;
            source.start = Vec::new();
        }
        let polled = rest.poll_next_unpin(cx);
        source.on_client = polled.is_pending();
        if polled.is_ready() {
            source.moved = Instant::now();
        }
        match &polled {
            Poll::Ready(None) => {
                source.rest = None;
                source.ended = Some(Instant::now());
            }
            Poll::Ready(Some(Err(_))) => source.broken = true,
            _ => {}
        }
        polled
    }
}

impl RouterCore {
    pub async fn upload(&self, bucket: &Bucket, key: &ObjectKey, body: Body) -> Result<UploadedBlob, RouteError> {
        metrics::count(&self.metrics.uploads);
        let len = TrailingField(body.len);
        let kept = ReplayableBody::collect(body).await?;
        let point = point_of(bucket, key);
        let deadline = self.deadline();
        let mut backoff = BACKOFF;
        let mut last: Option<CallError> = None;
        let mut hint = None;
        let mut may_scatter = true;
        loop {
            let view = self.view();
            let group = view.shard_of(point);
            let known = group.and_then(|group| view.leader(group));
            let beside = group.filter(|_| known.is_some() && last.is_none()).and_then(|group| view.local_voter(group));
            let mut route = None;
            let is_remote = known.is_some() && beside.is_none() && Instant::now() < deadline;
            if let (Some(group), Some(len)) = (group, len.0)
                && is_remote
                && std::mem::take(&mut may_scatter)
            {
                route = Box::pin(self.scatter_route(group, len)).await;
                if route.is_none() {
                    // The view may have changed in the meantime.
                    continue;
                }
            }
            let link = hint.take().or(beside).or(known.map(|leader| leader.node)).and_then(|node| view.link(node));
            if Instant::now() >= deadline {
                return Err(match last {
                    Some(error) => self.failed(&error),
                    None => self.slow_down(RetryCause::NoLeader, "no leader is known"),
                });
            }
            let (Some(group), Some(link)) = (group, link) else {
                self.leader_appears(&|view| view.shard_of(point), &mut backoff, deadline).await;
                continue;
            };
            // Every attempt uses a new id, so whatever an earlier attempt left behind stays unreferenced.
            let blob = BlobId(self.seams.random.next_u128());
            let body = Body::streamed(kept.send());
            let sending = async {
                if let Some(route) = &route {
                    let holders = Box::pin(self.scatter(route, blob, body.stream)).await?;
                    return Ok(Response::Uploaded { holders });
                }
                let request = Request::UploadBlob { group, blob, len };
                self.call(link, request, body, NO_LIMIT).await.map(|(response, ..)| response)
            };
            let at_work = || match &route {
                Some(route) => route.can_keep(&self.view(), Instant::now()),
                None => self.view().can_keep(group, link.node, Instant::now()),
            };
            let is_replaced = || route.is_none() && !link.local && self.is_silent_and_replaced(group, link.node);
            let answer = tokio::select! {
                biased;
                answer = sending => answer,
                () = kept.resendable_when(is_replaced) => {
                    Err(CallError::Unknown { reason: "the leader was replaced before it responded".to_owned() })
                }
                () = kept.stalled(self.options.attempt, deadline, at_work) => {
                    Err(CallError::Unknown { reason: "the upload stalled".to_owned() })
                }
            };
            let error = match answer {
                Ok(Response::Uploaded { .. }) => {
                    return Ok(UploadedBlob { id: blob, name_by: kept.commit_deadline(self.options.deadline) });
                }
                Ok(other) => return Err(self.unexpected_response(&other)),
                Err(_) if kept.broken() => return Err(RouteError::Aborted),
                Err(error) => error,
            };
            tracing::debug!(%group, node = %link.node, %error, "an upload failed");
            // Nothing references the blob yet, so an upload with an unknown outcome is safe to retry.
            let next = after_leader(&error);
            if next == RetryAction::GiveUp || !kept.again() {
                return Err(self.failed(&error));
            }
            metrics::count(&self.metrics.retries);
            if let RetryAction::Again(Some(node)) = next
                && node != link.node
            {
                hint = Some(node);
            }
            let asked = link.node;
            last = Some(error);
            let until = deadline.min(Instant::now() + backoff.next_jittered(self.next_random()));
            self.pause(until, |view| view.leader(group).is_some_and(|leader| leader.node != asked)).await;
        }
    }

    /// A former leader that is still alive can finish its uploads, so a transfer of leadership repeats none.
    fn is_silent_and_replaced(&self, group: GroupId, node: NodeId) -> bool {
        let view = self.view();
        view.leader(group).is_some_and(|leader| leader.node != node) && view.alive(node, Instant::now()).is_none()
    }

    async fn drop_blob(&self, point: u64, blob: BlobId) {
        let view = self.view();
        let Some(group) = view.shard_of(point) else { return };
        let mut node = view.leader(group).map(|leader| leader.node);
        for _ in 0..2 {
            let Some(link) = node.and_then(|node| view.link(node)) else { return };
            match self.call(link, Request::DropBlob { group, blob }, Body::empty(), DROP_TIMEOUT).await {
                Err(CallError::NotLeader { leader }) => node = leader,
                Err(error) => return tracing::debug!(%error, %blob, "failed to drop a blob; leaving it to the GC"),
                Ok(_) => return,
            }
        }
    }
}

impl Router {
    /// Streams a large body to the replicas of the key's shard, and returns once a majority has it on disk. A failed
    /// attempt is retried as long as nothing beyond the first mebibyte has been consumed. Only a body of known length
    /// can be stored as fragments at once, and it must have that length.
    ///
    /// # Errors
    /// [`RouteError::Aborted`] if the body itself failed, and [`RouteError::SlowDown`] otherwise. Nothing references
    /// the uploaded data in either case.
    pub async fn upload(&self, bucket: &Bucket, key: &ObjectKey, body: Body) -> Result<UploadedBlob, RouteError> {
        self.core.admit_and_upload(bucket, key, body).await
    }

    /// Deletes an uploaded blob that will not be committed. This is best effort, and clients should not wait for it: it
    /// can take seconds if no node responds.
    pub fn drop_blob(&self, bucket: &Bucket, key: &ObjectKey, blob: BlobId) -> impl Future<Output = ()> + Send + use<> {
        let (core, point) = (self.core.clone(), point_of(bucket, key));
        async move { core.drop_blob(point, blob).await }
    }
}
