//! Routes writes of one key to shard leaders.

use std::sync::Arc;

use holdfast_wire::backoff::Backoff;
use holdfast_wire::bucket::{AckMode, Bucket};
use holdfast_wire::feed::Actor;
use holdfast_wire::id::{BucketId, GroupId, ObjectKey, RequestId};
use holdfast_wire::object::NewBody;
use holdfast_wire::placement;
use holdfast_wire::replication::TimelinePosition;
use holdfast_wire::request::{ObjectPin, Refusal, Request, Response, TrailingField, Write, WriteOutcome, WriteRequest};
use tokio::time::Instant;

use super::core::RouterCore;
use super::leader::{ATTEMPT_MIN, LeaderRequest, LeaderResponse};
use super::metrics::RetryCause;
use super::progress::RequestNeeds;
use super::retry::BACKOFF;
use super::{RequestModes, RouteError, Router, WriteResult};
use crate::membership::MembershipView;

/// How often one write resolves its bucket again after a shard has rejected the bucket id.
pub(super) const RESOLVE_MAX: u32 = 3;

/// The hash point that determines a key's shard.
pub(super) fn point_of(bucket: &Bucket, key: &ObjectKey) -> u64 {
    placement::hash(bucket.id, bucket.placement, key)
}

/// The outcome of one request id.
pub(super) struct RequestOutcome {
    pub outcome: WriteOutcome,
    ack: AckMode,
    group: GroupId,
    /// Whether an earlier attempt with this id had an unknown outcome.
    pub repeated: bool,
    unused_blob: bool,
    is_repeat: bool,
    position: Option<Box<TimelinePosition>>,
}

impl RouterCore {
    /// Sends a write under one request id, retrying until there is a response.
    pub(super) async fn commit(
        &self,
        shard: &(dyn Fn(&MembershipView) -> Option<GroupId> + Send + Sync),
        bucket: &Bucket,
        ack: Option<AckMode>,
        (request, write, pin): (RequestId, &Write, Option<&ObjectPin>),
        deadline: Instant,
    ) -> Result<RequestOutcome, RouteError> {
        let needs = RequestNeeds::of_write(write, ack.unwrap_or_else(|| bucket.ack()));
        let lead = LeaderRequest { group: shard, attempt: self.options.attempt, deadline, needs };
        let build = move |group, deadline_ms| {
            let (actor, pin) = (TrailingField(Actor::current()), TrailingField(pin.cloned().map(Box::new)));
            Request::Write(WriteRequest { group, request, ack, deadline_ms, write: write.clone(), actor, pin })
        };
        let LeaderResponse { group, response, repeated } = self.lead(lead, &build).await?;
        let is_repeat = matches!(response, Response::WrittenOnce { is_repeat: TrailingField(Some(true)), .. });
        let mut position = None;
        let (mut outcome, ack, unused_blob) = match response {
            Response::Written { outcome, ack } => (outcome, ack, false),
            Response::WrittenOnce { outcome, ack, unused_blob, .. } => (outcome, ack, unused_blob),
            Response::Replicated { outcome, ack, position: end } => {
                position = Some(end);
                (outcome, ack, false)
            }
            other => return Err(self.unexpected_response(&other)),
        };
        for refusal in outcome.refusals_mut() {
            if let Refusal::Moved(split) = *refusal {
                self.membership.learn(split);
                *refusal = Refusal::WrongShard;
            }
        }
        Ok(RequestOutcome { outcome, ack, group, repeated, unused_blob, is_repeat, position })
    }

    /// The ID of a write to `bucket`. A retry after the bucket was recreated is another write.
    fn request_in(&self, bucket: BucketId, once: Option<RequestId>) -> RequestId {
        once.map_or_else(|| self.request_id(), |once| once.derive(&bucket.0.to_be_bytes()))
    }

    /// `once` is the client's idempotency id, if it supplied one.
    pub async fn write(
        self: &Arc<Self>,
        (once, pin): (Option<RequestId>, Option<&ObjectPin>),
        bucket: &Bucket,
        key: &ObjectKey,
        modes: RequestModes,
        mut write: Write,
        deadline: Instant,
    ) -> Result<WriteResult, RouteError> {
        let mut backoff = BACKOFF;
        let mut newer: Option<Arc<Bucket>> = None;
        let mut resolved = 0;
        let mut request = self.request_in(bucket.id, once);
        loop {
            let bucket = newer.as_deref().unwrap_or(bucket);
            let point = point_of(bucket, key);
            let shard = move |view: &MembershipView| view.shard_of(point);
            let mut done = self.commit(&shard, bucket, modes.ack, (request, &write, pin), deadline).await?;
            // A delete is rejected per key, even if it has only one.
            if matches!(&done.outcome, WriteOutcome::Deleted { keys, .. } if keys[..] == [Err(Refusal::WrongShard)]) {
                done.outcome = WriteOutcome::Refused(Refusal::WrongShard);
            }
            match done.outcome {
                // The key's new shard knows which requests the old one has applied, so keep the same id.
                WriteOutcome::Refused(Refusal::WrongShard) => {
                    let view = self.view();
                    let owner = |key| view.shard_of(point_of(bucket, key));
                    match &write {
                        Write::Rename(rename)
                            if owner(key) == Some(done.group) && owner(&rename.from_key) != owner(key) =>
                        {
                            return Err(RouteError::Refused(Refusal::WrongShard));
                        }
                        // The split may have separated source and target. The caller must decide again whether to copy
                        // data.
                        Write::Copy(_) | Write::CopyPart(_) => return Err(RouteError::Refused(Refusal::SourceChanged)),
                        _ if owner(key) == Some(done.group) => self.wait_for_map(&mut backoff, deadline).await?,
                        _ => {}
                    }
                }
                WriteOutcome::Refused(Refusal::NoSuchBucket) if done.repeated => {
                    return Err(self.unknown("the bucket was deleted after an unanswered write attempt"));
                }
                WriteOutcome::Refused(Refusal::NoSuchBucket) => {
                    resolved += 1;
                    let found = self.resolve_again(bucket, deadline).await?;
                    if resolved == RESOLVE_MAX {
                        return Err(RouteError::NoSuchBucket);
                    }
                    if found.id == bucket.id {
                        // Root knows the bucket, so the shard will learn of it shortly.
                        self.wait_for_map(&mut backoff, deadline).await?;
                    } else if !moved_to(&mut write, found.id, || {
                        self.view().shard_of(point_of(&found, key)) == Some(done.group)
                    }) {
                        return Err(self.slow_down(RetryCause::Unavailable, "the bucket was just recreated"));
                    }
                    // A shard remembers this rejection only for a bucket that is gone for good.
                    request = self.request_in(found.id, once);
                    newer = Some(found);
                }
                WriteOutcome::Refused(refusal) => return Err(RouteError::Refused(refusal)),
                outcome => {
                    return Ok(WriteResult {
                        outcome,
                        ack: done.ack,
                        unused_blob: done.unused_blob,
                        is_repeat: done.is_repeat,
                        position: done.position,
                    });
                }
            }
        }
    }

    /// Waits briefly for a newer shard map.
    pub(super) async fn wait_for_map(&self, backoff: &mut Backoff, deadline: Instant) -> Result<(), RouteError> {
        let version = self.view().layout().version;
        let until = Instant::now() + backoff.next_jittered(self.next_random());
        if until + ATTEMPT_MIN > deadline {
            return Err(self.slow_down(RetryCause::Unavailable, "timed out waiting for a newer shard map"));
        }
        self.pause(until, |view| view.layout().version > version).await;
        Ok(())
    }
}

/// Retargets a write at the bucket that now has the name. Returns `false` if its data or its source would remain in the
/// old bucket's shard.
fn moved_to(write: &mut Write, id: BucketId, same_shard: impl Fn() -> bool) -> bool {
    match write {
        Write::Put(put) => {
            put.bucket = id;
            matches!(put.body, NewBody::Inline(_)) || same_shard()
        }
        Write::PutPart(part) => {
            part.bucket = id;
            matches!(part.body, NewBody::Inline(_)) || same_shard()
        }
        Write::Delete { bucket, .. } | Write::CreateUpload { bucket, .. } | Write::AbortUpload { bucket, .. } => {
            *bucket = id;
            true
        }
        Write::CompleteUpload(complete) => {
            complete.bucket = id;
            true
        }
        Write::Rename(rename) => {
            rename.bucket = id;
            true
        }
        Write::Amend(amend) => {
            amend.bucket = id;
            true
        }
        Write::Copy(_) | Write::CopyPart(_) | Write::Undelete(_) | Write::Ingest(_) => false,
        Write::Replicate(_) | Write::Differs(_) | Write::Rewrap(_) | Write::Rewind(_) | Write::RestrictedRewind(..) => {
            false
        }
    }
}

impl Router {
    /// Writes one key. An attempt that may have been applied is retried with the same request id. If the bucket was
    /// recreated under the same name in the meantime, the write goes to the new bucket.
    pub async fn write(
        &self,
        bucket: &Bucket,
        key: &ObjectKey,
        modes: RequestModes,
        write: Write,
    ) -> Result<WriteResult, RouteError> {
        self.core.admit_and_write((None, None), bucket, key, modes, write, self.core.deadline()).await
    }

    /// Like [`write`](Self::write), with the deadline `by`, for a write that references an [uploaded](Self::upload)
    /// blob.
    pub async fn write_by(
        &self,
        by: Instant,
        bucket: &Bucket,
        key: &ObjectKey,
        modes: RequestModes,
        write: Write,
    ) -> Result<WriteResult, RouteError> {
        self.core.admit_and_write((None, None), bucket, key, modes, write, by).await
    }

    /// Like [`write`](Self::write), with the client's idempotency id if it supplied one. A shard that remembers the id
    /// returns the original response.
    pub async fn write_as(
        &self,
        once: Option<RequestId>,
        bucket: &Bucket,
        key: &ObjectKey,
        modes: RequestModes,
        write: Write,
    ) -> Result<WriteResult, RouteError> {
        self.write_pinned((once, None), bucket, key, modes, write).await
    }

    /// Like [`write_as`](Self::write_as), with the object whose tags authorized the write, if any did.
    pub async fn write_pinned(
        &self,
        (once, pin): (Option<RequestId>, Option<&ObjectPin>),
        bucket: &Bucket,
        key: &ObjectKey,
        modes: RequestModes,
        write: Write,
    ) -> Result<WriteResult, RouteError> {
        self.core.admit_and_write((once, pin), bucket, key, modes, write, self.core.deadline()).await
    }

    /// Combines [`write_as`](Self::write_as) and [`write_by`](Self::write_by).
    pub async fn write_as_by(
        &self,
        (once, by): (Option<RequestId>, Instant),
        bucket: &Bucket,
        key: &ObjectKey,
        modes: RequestModes,
        write: Write,
    ) -> Result<WriteResult, RouteError> {
        self.core.admit_and_write((once, None), bucket, key, modes, write, by).await
    }
}
