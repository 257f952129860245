//! Streams large bodies to a replica: to the one in this process if it is a voter of the shard, which saves a network
//! hop. Otherwise the voters get their [fragments](super::scatter) from this process, or else the leader gets the body.
//!
//! The first mebibyte is buffered until later bytes are consumed. Until then, and always for a body no longer than
//! that, a failed upload is retried from the beginning. The rest of the body is streamed without buffering. An
//! upload that is merely slow is never sent again: only the [rule of progress](progress) makes it fail.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use holdfast_fragments::progress::{self, FALLBACK_MARGIN, NO_LIMIT, POLL_INTERVAL};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::error::CallError;
use holdfast_wire::format::TIMED_BLOBS_FORMAT;
use holdfast_wire::id::{BlobId, GroupId, NodeId, ObjectKey};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::request::{Request, Response, TrailingField};
use holdfast_wire::service::Body;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::core::RouterCore;
use super::metrics::{self, RetryCause};
use super::retry::{BACKOFF, RetryAction, after_leader};
use super::write::point_of;
use super::{RouteError, Router};
use crate::membership::MembershipView;

/// The number of bytes buffered for a retry. Nothing is sent until a body exceeds them or ends.
pub const REPLAY_BYTES: usize = 1 << 20;
const DROP_TIMEOUT: Duration = Duration::from_secs(2);

/// A blob that a majority has on disk.
#[derive(Clone, Copy, Debug)]
pub struct UploadedBlob {
    pub id: BlobId,
    /// The deadline for the write that references the blob, unless the disks are busy.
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
    /// Whether the replica of this attempt has accepted all data. No node has a finished file before that.
    is_sent: bool,
    /// Whether the upload is waiting for the client.
    on_client: bool,
}

/// Deletes the files of an attempt that fails or is abandoned.
struct UnreportedBlob<'a> {
    core: &'a RouterCore,
    body: &'a ReplayableBody,
    group: GroupId,
    /// `None` once the caller gets the ID, because an entry may reference the blob from then on.
    id: Option<BlobId>,
}

impl UnreportedBlob<'_> {
    fn keep(mut self) {
        self.id.take();
    }
}

impl Drop for UnreportedBlob<'_> {
    fn drop(&mut self) {
        if let Some(id) = self.id.filter(|_| self.body.is_sent() && !PlantedBug::ResendsUploads.is_planted()) {
            self.core.discards.start(&self.core.view(), self.group, id);
        }
    }
}

impl ReplayableBody {
    /// Buffers the start of the body.
    async fn collect(body: Body) -> Result<Self, RouteError> {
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
        let source =
            ReplayBuffer { start, rest, consumed: false, broken: false, moved, is_sent: false, on_client: false };
        Ok(Self { shared: Arc::new(Mutex::new(source)) })
    }

    /// Streams the whole body from the beginning.
    fn send(&self) -> BodyAttempt {
        let mut source = self.shared.lock();
        source.moved = Instant::now();
        source.is_sent = false;
        BodyAttempt { start: source.start.iter().cloned().collect(), shared: self.shared.clone() }
    }

    fn again(&self) -> bool {
        !self.shared.lock().consumed
    }

    fn broken(&self) -> bool {
        self.shared.lock().broken
    }

    fn is_sent(&self) -> bool {
        self.shared.lock().is_sent
    }

    /// When the replica last accepted data. Waiting for the client counts as progress.
    fn last_step(&self) -> Instant {
        let source = self.shared.lock();
        if source.on_client { Instant::now() } else { source.moved }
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
        if next.is_some() || source.rest.is_none() {
            source.moved = Instant::now();
        }
        if let Some(chunk) = next {
            return Poll::Ready(Some(Ok(chunk)));
        }
        let source = &mut *source;
        let Some(rest) = &mut source.rest else {
            source.is_sent = true;
            return Poll::Ready(None);
        };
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
                source.is_sent = true;
            }
            Poll::Ready(Some(Err(_))) => source.broken = true,
            _ => {}
        }
        polled
    }
}

impl RouterCore {
    /// Release 0.3.0 samples files as if IDs were uniform, so they stay random while a node may run it.
    fn new_blob_id(&self, view: &MembershipView) -> BlobId {
        holdfast_wire::needed_for_protocol!(5);
        let random = self.seams.random.next_u128();
        if view.has_format(TIMED_BLOBS_FORMAT) {
            BlobId::timed(self.seams.clock.unix_millis(), random)
        } else {
            BlobId(random)
        }
    }

    pub async fn upload(&self, bucket: &Bucket, key: &ObjectKey, body: Body) -> Result<UploadedBlob, RouteError> {
        metrics::count(&self.metrics.uploads);
        let len = TrailingField(body.len);
        let kept = ReplayableBody::collect(body).await?;
        let point = point_of(bucket, key);
        let began = Instant::now();
        let mut backoff = BACKOFF;
        let mut last: Option<CallError> = None;
        let mut hint = None;
        let mut may_scatter = true;
        loop {
            let view = self.view();
            let group = view.shard_of(point);
            let known = group.and_then(|group| view.leader(group));
            let timeout =
                group.map_or(self.options.deadline, |group| view.with_queue_time(group, self.options.deadline));
            let deadline = began + timeout;
            let beside = group.filter(|_| known.is_some() && last.is_none()).and_then(|group| view.local_voter(group));
            let beside = beside.filter(|node| !view.is_slow_writer(*node, Instant::now()));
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
            let receiver = hint.take().or(beside).or_else(|| {
                let leader = known?.node;
                Some(substitute(&view, group?, leader).unwrap_or(leader))
            });
            let link = receiver.and_then(|node| view.link(node));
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
            let blob = self.new_blob_id(&view);
            let body = Body::streamed(kept.send());
            let unreported = UnreportedBlob { core: self, body: &kept, group, id: Some(blob) };
            let sending = async {
                if let Some(route) = &route {
                    let holders = Box::pin(self.scatter(route, blob, body.stream)).await?;
                    return Ok(Response::Uploaded { holders });
                }
                let request = Request::UploadBlob { group, blob, len };
                self.call(link, request, body, NO_LIMIT).await.map(|(response, ..)| response)
            };
            let receiver = route.is_none().then_some(link.node);
            let report =
                || self.blob_progress(group, blob, len.0.filter(|_| kept.is_sent()).unwrap_or(0), kept.last_step());
            let delay = || self.upload_delay(group, receiver);
            let stalled = progress::stalled_with_margin(FALLBACK_MARGIN, || kept.last_step(), delay, report);
            let is_retry = last.is_some();
            let is_futile = || {
                receiver.is_some_and(|node| self.is_replaced(group, node))
                    || is_retry && Instant::now() >= deadline && self.upload_delay(group, receiver).is_none()
                    || PlantedBug::ResendsUploads.is_planted() && kept.last_step().elapsed().as_secs() >= 5
            };
            let answer = tokio::select! {
                biased;
                answer = sending => answer,
                () = kept.resendable_when(is_futile) => {
                    Err(CallError::Unknown { reason: "a needed node is down or slow".to_owned() })
                }
                error = stalled => Err(error),
            };
            let error = match answer {
                Ok(Response::Uploaded { .. }) => {
                    unreported.keep();
                    return Ok(UploadedBlob { id: blob, name_by: self.deadline() });
                }
                Ok(other) => return Err(self.unexpected_response(&other)),
                Err(_) if kept.broken() => return Err(RouteError::Aborted),
                Err(error) => error,
            };
            tracing::debug!(%group, node = %link.node, %error, "an upload failed");
            // Nothing references the blob yet, so an upload with an unknown outcome is safe to retry.
            if after_leader(&error) == RetryAction::GiveUp || !kept.again() {
                return Err(self.failed(&error));
            }
            metrics::count(&self.metrics.retries);
            let asked = link.node;
            let leader = known.map(|leader| leader.node);
            // A substitute that knows no leader cannot take the upload, but the slow leader can.
            if let CallError::NotLeader { leader: named } = error {
                hint = named.or(leader).filter(|node| *node != asked);
            }

            // Only the first retry goes to the leader at once. A replica in this process may refuse without ever
            // yielding, so further ones wait for a new leader or for the backoff.
            let tried = [Some(asked), leader.filter(|_| last.is_some())];
            last = Some(error);
            let until = deadline.min(Instant::now() + backoff.next_jittered(self.next_random()));
            self.pause(until, |view| view.leader(group).is_some_and(|leader| !tried.contains(&Some(leader.node))))
                .await;
        }
    }

    /// The delay of an upload's disks. Returns `None` if its receiver, or a majority of the voters, is down.
    fn upload_delay(&self, group: GroupId, receiver: Option<NodeId>) -> Option<Duration> {
        let view = self.view();
        let now = Instant::now();
        view.group_delay(group, now).filter(|_| receiver.is_none_or(|node| view.write_delay(node, now).is_some()))
    }

    /// Whether `node` is down or slow, and a better one leads. A former leader that is healthy can finish its uploads, so
    /// a transfer of leadership repeats none.
    fn is_replaced(&self, group: GroupId, node: NodeId) -> bool {
        let view = self.view();
        let now = Instant::now();
        let Some(leader) = view.leader(group).map(|leader| leader.node).filter(|leader| *leader != node) else {
            return false;
        };
        let is_silent = view.link(node).is_none_or(|link| !link.local) && view.alive(node, now).is_none();
        is_silent || view.is_slow_writer(node, now) && !view.is_slow_writer(leader, now)
    }

    async fn drop_blob(&self, point: u64, blob: BlobId) {
        let view = self.view();
        let Some(group) = view.shard_of(point) else { return };
        let mut node = view.leader(group).map(|leader| leader.node);
        let within = view.with_queue_time(group, DROP_TIMEOUT);
        for _ in 0..2 {
            let Some(link) = node.and_then(|node| view.link(node)) else { return };
            match self.call(link, Request::DropBlob { group, blob }, Body::empty(), within).await {
                Err(CallError::NotLeader { leader }) => node = leader,
                Err(error) => return tracing::debug!(%error, %blob, "failed to drop a blob; leaving it to the GC"),
                Ok(_) => return,
            }
        }
    }
}

/// The voter that receives uploads in place of a slow leader.
fn substitute(view: &MembershipView, group: GroupId, leader: NodeId) -> Option<NodeId> {
    let now = Instant::now();
    if !view.is_slow_writer(leader, now) {
        return None;
    }
    let is_fit = |voter: &NodeId| view.alive(*voter, now).is_some() && !view.is_slow_writer(*voter, now);
    view.acting_voters(group).iter().copied().find(is_fit)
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
