//! Passes writes through [admission](crate::admission): finds their work and their disks, and counts their waits.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::{StreamExt, stream};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::encryption::Encryption;
use holdfast_wire::id::{GroupId, NodeId, ObjectKey, RequestId};
use holdfast_wire::migration::IngestContent;
use holdfast_wire::object::NewBody;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::pressure::{DELAY_LIMIT, PROGRESS_TIMEOUT, Resource};
use holdfast_wire::replication::ReplicaContent;
use holdfast_wire::request::{ObjectPin, Write};
use holdfast_wire::service::Body;
use tokio::time::Instant;

use super::core::RouterCore;
use super::metrics::{self, RetryCause, RouterMetrics};
use super::write::point_of;
use super::{REPLAY_BYTES, RequestModes, RouteError, Router, UploadedBlob, WriteResult};
use crate::admission::{
    ClientWait, Demand, DiskPermit, DiskReport, DiskReports, DiskSet, DiskWork, already_admitted, current_writer,
    is_already_admitted,
};

impl RouterCore {
    /// An upload waits with the beginning of its body in hand. A silent client thus takes no room, and the connection
    /// of a short upload is read to its end, which shows when the client has gone. If the CPU or a link is the limit,
    /// it waits with its body unread, because receiving that would starve the uploads that have begun.
    pub async fn admit_and_upload(
        &self,
        bucket: &Bucket,
        key: &ObjectKey,
        mut body: Body,
    ) -> Result<UploadedBlob, RouteError> {
        let point = point_of(bucket, key);
        let work = DiskWork::upload(body.len);
        let waits_unread =
            self.demand(point, work).is_some_and(|(_, demand)| self.gate.is_full_without_delay(&demand.disks));
        if !waits_unread {
            body = with_beginning_received(body).await?;
        }

        let mut permit = self.admit(point, Some(work)).await?;
        if waits_unread {
            body = permit.receiving(with_beginning_received(body)).await?;
        }

        let is_received = body.len.is_some_and(|len| len <= REPLAY_BYTES as u64);
        let client = ClientWait::default();
        let watching = async {
            if is_received {
                permit.watch_lateness(|elapsed: Duration| self.is_wait_explained(point, elapsed)).await
            } else {
                // The duration of a longer upload also depends on its client.
                client.follow(&mut permit).await
            }
        };
        let uploaded = tokio::select! {
            biased;
            uploaded = self.upload(bucket, key, client.watch(body)) => uploaded,
            never = watching => match never {},
        };

        if !matches!(uploaded, Err(RouteError::Aborted)) {
            permit.finish(uploaded.is_ok());
        }
        uploaded
    }

    /// Whether the disks of the shard at `point`, or the loss of its quorum, explain an upload that has taken `elapsed`.
    fn is_wait_explained(&self, point: u64, elapsed: Duration) -> bool {
        let view = self.view();
        let with_quorum = view.shard_of(point).filter(|group| view.group_delay(*group, Instant::now()).is_some());
        with_quorum.is_none_or(|group| elapsed < view.with_queue_time(group, DELAY_LIMIT))
    }

    /// The wait is added to `deadline`.
    pub async fn admit_and_write(
        self: &Arc<Self>,
        (once, pin): (Option<RequestId>, Option<&ObjectPin>),
        bucket: &Bucket,
        key: &ObjectKey,
        modes: RequestModes,
        write: Write,
        deadline: Instant,
    ) -> Result<WriteResult, RouteError> {
        let arrived = Instant::now();
        let permit = self.admit(point_of(bucket, key), work_of(&write)).await?;

        let written = self.write((once, pin), bucket, key, modes, write, deadline + arrived.elapsed()).await;
        permit.finish(written.is_ok());
        written
    }

    /// Waits until the disks of the shard at `point` have room. Without `work`, it does not wait.
    async fn admit(&self, point: u64, work: Option<DiskWork>) -> Result<DiskPermit<'_>, RouteError> {
        let mut permit = self.gate.permit();
        let work = work.filter(|_| !is_already_admitted() && !PlantedBug::AdmitsEverything.is_planted());
        let Some((group, demand)) = work.and_then(|work| self.demand(point, work)) else { return Ok(permit) };

        if !permit.try_take(&demand, self)
            && let Err(error) = Box::pin(self.wait_for_room(&mut permit, group, demand)).await
        {
            permit.finish(false);
            return Err(error);
        }
        Ok(permit)
    }

    /// An upload is presumed to need all voters, because only the leader knows whether it becomes fragments.
    fn demand(&self, point: u64, work: DiskWork) -> Option<(GroupId, Demand)> {
        let view = self.view();
        let group = view.shard_of(point)?;
        let voters = view.acting_voters(group).iter().copied().collect();
        Some((group, Demand { disks: DiskSet { voters, needs_all: work.len.is_some() }, work }))
    }

    async fn wait_for_room(
        &self,
        permit: &mut DiskPermit<'_>,
        group: GroupId,
        mut demand: Demand,
    ) -> Result<(), RouteError> {
        if let Some(len) = demand.work.len {
            let is_congested = self.gate.is_any_congested(&demand.disks);
            demand.disks.needs_all = is_congested && self.scatter_route(group, len).await.is_some();
            if permit.try_take(&demand, self) {
                return Ok(());
            }
        }

        let _counted = CountedWait::begin(&self.metrics);
        let writer = current_writer();
        let is_still_allowed = writer.as_ref().map(|writer| writer.begin_wait());
        if !permit.take(&demand, self, writer.as_deref()).await {
            if let Some(writer) = &writer {
                writer.refused();
            }
            return Err(self.slow_down(RetryCause::DiskBacklog, "the disks are overloaded"));
        }

        if let Some(is_still_allowed) = is_still_allowed
            && !is_still_allowed.await
        {
            return Err(RouteError::SlowDown("the caller's access changed while the write waited".to_owned()));
        }
        Ok(())
    }
}

impl DiskReports for RouterCore {
    /// A heartbeat stays valid while it is merely late, so that a busy network does not lift the limits.
    fn report(&self, node: NodeId, now: Instant) -> DiskReport {
        let view = self.view();
        let latest = view.node(node).and_then(|node| node.heard.as_ref());
        let valid = latest.filter(|heard| !heard.lost && now < heard.at + PROGRESS_TIMEOUT / 4);
        let Some(heard) = valid.filter(|heard| !heard.heartbeat.has_hung_disk()) else { return DiskReport::Bypassed };

        match heard.heartbeat.load.pressure {
            None => DiskReport::Unmeasured,
            Some(pressure) if pressure.slow.is_some_and(|resource| resource != Resource::DiskReads) => {
                DiskReport::Bypassed
            }
            Some(pressure) => DiskReport::Measured { backlog: pressure.backlog, heard: heard.at },
        }
    }

    fn random(&self) -> u64 {
        self.next_random()
    }
}

impl Router {
    /// Waits for room on the disks of the key's shard, and then runs `writing`, whose writes do not wait again. Other
    /// writes wait by themselves; this is for those whose preparation is costly or expires.
    pub async fn with_room<T, E>(
        &self,
        bucket: &Bucket,
        key: &ObjectKey,
        work: DiskWork,
        writing: impl Future<Output = Result<T, E>>,
    ) -> Result<Result<T, E>, RouteError> {
        let permit = self.core.admit(point_of(bucket, key), Some(work)).await?;
        let written = already_admitted(writing).await;
        permit.finish(written.is_ok());
        Ok(written)
    }
}

/// Receives as much of a body as an upload keeps for a retry anyway.
async fn with_beginning_received(body: Body) -> Result<Body, RouteError> {
    let mut rest = body.stream.fuse();
    let mut beginning = Vec::new();
    let mut received = 0;
    while received <= REPLAY_BYTES
        && let Some(piece) = rest.next().await
    {
        let piece = piece.map_err(|_| RouteError::Aborted)?;
        received += piece.len();
        beginning.push(Ok(piece));
    }
    Ok(Body { len: body.len, stream: stream::iter(beginning).chain(rest).boxed() })
}

/// Returns `None` for a write that never waits: it finishes work that has begun, or belongs to a job that sends one at
/// a time.
fn work_of(write: &Write) -> Option<DiskWork> {
    match write {
        Write::Put(put) => entry(Some(&put.body), put.attributes.seal.as_ref()),
        Write::PutPart(part) => entry(Some(&part.body), None),
        Write::Copy(copy) => entry(None, copy.attributes.seal.as_ref()),
        Write::CreateUpload { upload, .. } => entry(None, upload.attributes.seal.as_ref()),
        Write::Delete { keys, .. } => Some(DiskWork::entry(keys.len(), 0)),
        Write::CopyPart(_) | Write::Rename(_) | Write::Amend(_) => entry(None, None),
        Write::Ingest(ingest) => match &ingest.version {
            Some((_, IngestContent::Parts(_))) => None,
            version => entry(ingest.body(), version.as_ref().and_then(|(object, _)| object.detail.seal.as_ref())),
        },
        Write::Replicate(step) => match step.version() {
            Some(version) if matches!(version.content, ReplicaContent::Parts(_)) => None,
            version => entry(step.body(), version.and_then(|version| version.object.detail.seal.as_ref())),
        },
        Write::CompleteUpload(_) | Write::AbortUpload { .. } => None,
        Write::Undelete(_) | Write::Differs(_) | Write::Rewrap(_) | Write::Rewind(_) | Write::RestrictedRewind(..) => {
            None
        }
    }
}

/// A data key that a KMS has wrapped must be committed within seconds, or its master key could be retired meanwhile.
/// Such a write can only wait [before](Router::with_room) the key is wrapped.
fn entry(body: Option<&NewBody>, seal: Option<&Encryption>) -> Option<DiskWork> {
    let is_wrapped_by_kms = seal.is_some_and(Encryption::is_wrapped_by_kms);
    let commits_blob = matches!(body, Some(NewBody::Blob { .. }));
    (!is_wrapped_by_kms && !commits_blob).then(|| DiskWork::entry(1, body.map_or(0, NewBody::len)))
}

/// Shows a wait in the metrics until it is dropped.
struct CountedWait<'a> {
    metrics: &'a RouterMetrics,
    began: Instant,
}

impl<'a> CountedWait<'a> {
    fn begin(metrics: &'a RouterMetrics) -> Self {
        metrics::count(&metrics.disk_waiting);
        Self { metrics, began: Instant::now() }
    }
}

impl Drop for CountedWait<'_> {
    fn drop(&mut self) {
        self.metrics.disk_waiting.fetch_sub(1, Ordering::Relaxed);
        self.metrics.disk_wait_ms.fetch_add(self.began.elapsed().as_millis() as u64, Ordering::Relaxed);
        metrics::count(&self.metrics.disk_waits);
    }
}
