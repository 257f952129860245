//! Gathers a coded body from the holders of its fragments, so that each byte crosses the network once. A replica has
//! decided the read, and has sent a [`ReadPlan`] in place of the bytes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::ready;
use futures::stream::{self, BoxStream};
use holdfast_fragments::BlobForm;
use holdfast_fragments::assemble::{self, BlobHolder};
use holdfast_wire::erasure::Seat;
use holdfast_wire::error::CallError;
use holdfast_wire::extents::Extent;
use holdfast_wire::format::EXCERPT_FORMAT;
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use holdfast_wire::request::{GetObject, PlannedRun, Read, ReadPlan, Request, Response};
use holdfast_wire::service::Body;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::core::RouterCore;
use super::query::ReplicaResponse;

/// The age at which a download first has its blobs leased, so that a short one sends nothing. The replica needs up to
/// three more seconds, and the shortest grace period of garbage collection is five.
const FIRST_RENEWAL: Duration = Duration::from_secs(1);
/// A lease outlives a few failed renewals.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);
const RENEWAL_TIMEOUT: Duration = Duration::from_millis(750);

/// What a replica may leave out of its response to the read of an object.
#[derive(Clone, Copy)]
pub(super) struct ObjectReadForm {
    /// The bytes of a coded body, for which it sends a plan.
    pub may_gather: bool,
    /// The lists of parts and pieces, for which it sends an excerpt.
    pub may_excerpt: bool,
}

impl ObjectReadForm {
    pub const CHEAPEST: Self = Self { may_gather: true, may_excerpt: true };
    pub const ASSEMBLED: Self = Self { may_gather: false, may_excerpt: true };
}

impl RouterCore {
    /// The read for an object at a hash point. A gateway that does not reach enough voters leaves the assembly to one.
    pub(super) fn object_read(&self, point: u64, get: GetObject, form: ObjectReadForm) -> Read {
        let view = self.view();
        let now = Instant::now();
        let reaches_majority = |group: GroupId| {
            let voters = view.map().group(group).map_or(&[][..], |place| &place.voters);
            let alive = voters.iter().filter(|voter| view.node(**voter).is_some_and(|node| node.alive(now)));
            alive.count() > voters.len() / 2
        };

        let may_gather = form.may_gather && !get.head && view.shard_of(point).is_some_and(reaches_majority);

        holdfast_wire::needed_for_protocol!(5);
        if form.may_excerpt && view.has_format(EXCERPT_FORMAT) {
            Read::Excerpt { get, may_gather }
        } else if may_gather {
            Read::Gather(get)
        } else {
            Read::Get(get)
        }
    }

    /// If a response has a plan, replaces its body with the gathered one and waits for the first bytes. If those do not
    /// come, this returns `false`, and the caller has to ask a replica to assemble the body.
    pub(super) async fn follow_plan(self: &Arc<Self>, point: u64, asked: &mut ReplicaResponse) -> bool {
        let Response::Object { plan, .. } = &mut asked.response else { return true };
        let Some(plan) = plan.0.take() else { return true };
        let ReadPlan { runs, seats } = *plan;
        let planner = asked.open.node();
        let read = GatheredRead { core: self.clone(), point, group: asked.group, planner, seats };

        let started = tokio::select! {
            biased;
            started = Box::pin(assemble::started(read.into_stream(runs))) => started.ok(),
            () = self.until_stalled(asked.group, planner, self.options.attempt) => None,
        };
        let Some(stream) = started else {
            tracing::debug!(group = %asked.group, "failed to gather a body; asking a replica to assemble it");
            return false;
        };

        asked.body = Body { len: None, stream };
        asked.is_gathered = true;
        true
    }
}

struct GatheredRead {
    core: Arc<RouterCore>,
    /// The hash point of the key.
    point: u64,
    /// The shard that has decided the read, and its replica.
    group: GroupId,
    planner: NodeId,
    seats: Vec<(NodeId, Seat)>,
}

impl GatheredRead {
    /// A run is read when its turn comes, so the holders stream the fragments of only one part at a time.
    fn into_stream(self, runs: Vec<PlannedRun>) -> BoxStream<'static, Result<Bytes, CallError>> {
        let read = Arc::new(self);
        let renewals = AbortOnDropHandle::new(tokio::spawn(read.clone().renew_leases(runs.clone())));

        let bytes_of = move |run: PlannedRun| {
            // The stream owns the task.
            let _renewals = &renewals;
            read.bytes_of(run)
        };
        stream::iter(runs).flat_map(bytes_of).boxed()
    }

    fn bytes_of(self: &Arc<Self>, run: PlannedRun) -> BoxStream<'static, Result<Bytes, CallError>> {
        match run {
            PlannedRun::Inline(bytes) => stream::once(ready(Ok(bytes))).boxed(),
            PlannedRun::Blob { id, range, footer: None } => assemble::read(self.holders(None), id, range),
            PlannedRun::Blob { id, range, footer: Some(footer) } => {
                let planner_form = footer.fragment.map_or(BlobForm::Copy, BlobForm::Fragment);
                assemble::read_with_footer(self.holders(Some(planner_form)), id, footer, range)
            }
            PlannedRun::Blobs(blobs) => {
                let read = self.clone();
                let bytes_of = move |blob: Extent| assemble::read(read.holders(None), BlobId(blob.id), blob.range);
                stream::iter(blobs).flat_map(bytes_of).boxed()
            }
        }
    }

    /// The holders as of now, because the shard may have moved or split since the plan.
    fn holders(&self, planner_form: Option<BlobForm>) -> Vec<BlobHolder> {
        let holders = self.core.view().blob_holders(self.current_group(), &self.seats, Instant::now());
        let with_form = |(node, holder): (NodeId, BlobHolder)| match planner_form {
            Some(form) if node == self.planner => holder.known_to_have(form),
            _ => holder,
        };
        holders.into_iter().map(with_form).collect()
    }

    fn current_group(&self) -> GroupId {
        self.core.view().shard_of(self.point).unwrap_or(self.group)
    }

    /// Runs as a task, because a client that pauses does not poll the stream.
    async fn renew_leases(self: Arc<Self>, runs: Vec<PlannedRun>) {
        sleep(FIRST_RENEWAL).await;
        loop {
            // The blobs of an object that was overwritten before a split stay with the parent.
            self.renew_in(self.group, &runs).await;
            let current = self.current_group();
            if current != self.group {
                self.renew_in(current, &runs).await;
            }
            sleep(RENEWAL_INTERVAL).await;
        }
    }

    /// Asks the first live member of `group` that responds to keep the blobs of `runs`.
    async fn renew_in(&self, group: GroupId, runs: &[PlannedRun]) {
        let mut members: Vec<_> = self.core.view().members(group, Instant::now()).cloned().collect();
        members.sort_by_key(|link| link.node != self.planner);

        for link in members {
            let request = Request::KeepBlobs { group, blobs: blobs_of(runs) };
            match self.core.call(&link, request, Body::empty(), RENEWAL_TIMEOUT).await {
                Ok(_) => return,
                Err(error) => tracing::debug!(node = %link.node, %error, "failed to renew the leases of a download"),
            }
        }
    }
}

fn blobs_of(runs: &[PlannedRun]) -> Vec<BlobId> {
    let mut ids = Vec::new();
    for run in runs {
        match run {
            PlannedRun::Inline(_) => {}
            PlannedRun::Blob { id, .. } => ids.push(*id),
            PlannedRun::Blobs(blobs) => ids.extend(blobs.clone().map(|blob| BlobId(blob.id))),
        }
    }
    ids
}
