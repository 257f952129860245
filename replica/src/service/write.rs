//! Turns write requests into log entries on the leader.

use std::sync::Arc;

use holdfast_wire::bucket::{AckMode, Bucket};
use holdfast_wire::error::CallError;
use holdfast_wire::feed::Actor;
use holdfast_wire::history::PAGE_INLINE_BYTES;
use holdfast_wire::id::{BlobId, NodeId, RequestId};
use holdfast_wire::object::NewBody;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::SiteRole;
use holdfast_wire::request::{ObjectPin, Refusal, Response, TrailingField, Write, WriteOutcome, WriteRequest};
use tokio::time::Instant;

use super::admission::{self, Admission};
use super::repeat::{self, Attempt};
use super::{Handler, backstop};
use crate::coordinator::quota;
use crate::custody::ack_all::{self, CommittedWrite, Destination};
use crate::custody::share;
use crate::erasure::direct::DirectPlan;
use crate::group::{Proposed, RaftGroup};
use crate::index::command::{CodedWrite, Command, CommandOutcome, PinnedWrite};

/// The log space that a write needs in addition to its inline body, in bytes.
const ENTRY_OVERHEAD: u64 = 64 << 10;

/// Proposes a write, and responds when its ack mode is satisfied.
pub async fn write(handler: &Handler, request: WriteRequest, deadline: Instant) -> Result<Response, CallError> {
    let group = handler.member.group(request.group)?;
    if !group.leads() {
        let leader = group.leader().filter(|leader| *leader != handler.member.id());
        return Err(CallError::NotLeader { leader });
    }
    let mut id = request.request;
    let mut write = request.write;
    let Some(bucket) = group.index().bucket(write.bucket()) else {
        // The shard's copy of the bucket may not be applied yet. The state at the read index decides.
        return Box::pin(refuse_unknown_bucket(&group, &write, deadline)).await;
    };
    let mut ack = request.ack.unwrap_or_else(|| bucket.ack());
    if PlantedBug::OneReplica.is_planted() {
        ack = AckMode::Leader;
    }
    while id.is_of_client() {
        match repeat::recognize(&group, id)? {
            Attempt::New(next) => id = next,
            Attempt::Repeat(outcome) => {
                return Box::pin(answer_repeat(handler, &group, &bucket, (&write, outcome), ack, deadline)).await;
            }
        }
        // A client's earlier attempt may have had another blob, so only the state that it leaves is used.
        if group.join(Some(id), AckMode::Majority, deadline).await?.is_none() {
            break;
        }
        handler.feeds.written(&group, bucket.id);
    }
    group.read_ahead_of_write(&write, deadline).await?;

    if let Some(reason) = handler.health.vanished_file() {
        return Err(CallError::Unavailable { reason });
    }
    // With a full disk, new data is refused before it is proposed. Deletes and other writes that free space continue.
    let logged = match write.new_body() {
        Some(NewBody::Inline(bytes)) => Some(bytes.len() as u64),
        // The reserve for blobs stops their entries only if they are on the log's disk.
        Some(NewBody::Blob { .. }) if handler.custody.blobs.separate_dir().is_some() => Some(0),
        // A rewind copies the inline bodies that it restores.
        None if restores_objects(&write) => Some(PAGE_INLINE_BYTES),
        _ => None,
    };
    if let Some(bytes) = logged
        && !handler.log.has_room(bytes + ENTRY_OVERHEAD).map_err(CallError::unavailable)?
    {
        return Err(CallError::NoSpace);
    }
    let feed = group.index().feed(bucket.id).map(|feed| feed.extent).filter(|feed| feed.enabled);
    let pin = request.pin.0;
    let actor = request.actor.0.filter(|_| feed.is_some());
    let bounded = bucket.configuration.quota.is_some() && SiteRole::of(&bucket) != Some(SiteRole::Standby);
    let mut full = false;
    if bounded {
        // The retry of a write that was applied must get its outcome.
        if group.index().enforce_row_limit(&bucket, &mut write).map_err(CallError::unavailable)?
            && matches!(repeat::recognize(&group, id)?, Attempt::New(_))
        {
            return Ok(Response::Written {
                outcome: WriteOutcome::Refused(Refusal::QuotaExceeded),
                ack: AckMode::Majority,
            });
        }
        let now_ms = handler.member.now_ms();
        if let Some(unpaid) = group.index().unpaid_removals(&bucket, &write, now_ms).map_err(CallError::unavailable)?
            && !quota::has_room(&group, bucket.id, unpaid.need).map_err(CallError::unavailable)?
            && !Box::pin(quota::ask(&handler.member, &bucket, group.id(), unpaid.need, deadline)).await?
        {
            unpaid.withhold(&mut write);
        }
        let need = quota::need(&group, &write).map_err(CallError::unavailable)?;
        if !quota::has_room(&group, bucket.id, need).map_err(CallError::unavailable)? {
            // Propose it regardless: it may be a retry of a request that succeeded, or need less than the estimate.
            full = !Box::pin(quota::ask(&handler.member, &bucket, group.id(), need, deadline)).await?;
        }
    }
    let request = (!PlantedBug::AppliedTwice.is_planted()).then_some(id);
    let body_len = write.new_body().map_or(0, NewBody::len);
    let is_replicated = matches!(write, Write::Replicate(_));
    let Committed { mut outcome, ack, is_repeat } =
        propose(handler, &group, &bucket, request, (write, actor, pin), ack, deadline).await?;
    group.count_written(body_len);
    if feed.is_some() {
        handler.feeds.written(&group, bucket.id);
    }
    if let WriteOutcome::Refused(Refusal::ShareUsedUp { need }) = outcome
        && (full || !Box::pin(quota::ask(&handler.member, &bucket, group.id(), need, deadline)).await?)
    {
        outcome = WriteOutcome::Refused(Refusal::QuotaExceeded);
    }
    name_split(&group, &mut outcome);
    if is_replicated && let Some(position) = group.index().timeline_end() {
        return Ok(Response::Replicated { outcome, ack, position: Box::new(position) });
    }
    Ok(match id.is_of_client() {
        true => Response::WrittenOnce { outcome, ack, unused_blob: false, is_repeat: TrailingField(Some(is_repeat)) },
        false => Response::Written { outcome, ack },
    })
}

fn restores_objects(write: &Write) -> bool {
    let (Write::Rewind(rewind) | Write::RestrictedRewind(rewind, _)) = write else { return false };
    rewind.steps.iter().any(|step| step.target.is_some())
}

/// Responds to a client's retry with the committed outcome of an earlier attempt, without a log entry.
async fn answer_repeat(
    handler: &Handler,
    group: &RaftGroup,
    bucket: &Bucket,
    (write, mut outcome): (&Write, WriteOutcome),
    ack: AckMode,
    deadline: Instant,
) -> Result<Response, CallError> {
    let ack = if ack == AckMode::All { ack } else { AckMode::Majority };
    if ack == AckMode::All {
        let index = group.index().applied().position.map_or(0, |position| position.index);
        group.wait_for_everybody(index, deadline).await?;
        if let Some((destination, seq)) = Destination::of(write).zip(ack_all::applied_as(&outcome)) {
            let destination = destination.of_earlier_attempt();
            let stored = CommittedWrite { bucket, destination, seq, index, holders: Vec::new() };
            ack_all::wait(&handler.custody, group, stored, deadline).await?;
        }
        ack_all::check_new_shard(&handler.custody, group, bucket, &ack_all::keys_of(write), &outcome, deadline).await?;
    }
    // A gateway's own retry brings the same blob, which has a row until it has left the trash.
    let unused_blob = match write.new_body() {
        Some(NewBody::Blob { id, .. }) => !group.index().reader().knows(*id).map_err(CallError::unavailable)?,
        Some(NewBody::Inline(_)) | None => false,
    };
    name_split(group, &mut outcome);
    Ok(Response::WrittenOnce { outcome, ack, unused_blob, is_repeat: TrailingField(Some(true)) })
}

/// Tells a gateway with a stale map where the keys have gone.
fn name_split(group: &RaftGroup, outcome: &mut WriteOutcome) {
    for refusal in outcome.refusals_mut().filter(|refusal| **refusal == Refusal::WrongShard) {
        *refusal = group.index().last_split().map_or(Refusal::WrongShard, Refusal::Moved);
    }
}

/// The result of a proposed write.
struct Committed {
    outcome: WriteOutcome,
    ack: AckMode,
    /// An earlier attempt of the client was still ahead in the log, and the outcome is its.
    is_repeat: bool,
}

async fn propose(
    handler: &Handler,
    group: &RaftGroup,
    bucket: &Bucket,
    request: Option<RequestId>,
    (write, actor, pin): (Write, Option<Arc<Actor>>, Option<Box<ObjectPin>>),
    ack: AckMode,
    deadline: Instant,
) -> Result<Committed, CallError> {
    let mut awaited = (ack == AckMode::All).then(|| Destination::of(&write)).flatten();
    let keys = if ack == AckMode::All { ack_all::keys_of(&write) } else { Vec::new() };
    let joined = group.join(request.filter(|request| !request.is_of_client()), ack, deadline).await?;
    let (proposed, mut holders) = match (joined, new_blob(group, bucket, &write)?) {
        (Some(proposed), _) => (proposed, Vec::new()),
        (None, Some(blob)) => {
            Box::pin(propose_blob(handler, group, request, (write, actor), blob, ack, deadline)).await?
        }
        (None, None) => {
            backstop::check_write(handler, group.id(), &write)?;
            let command = match pin {
                Some(pin) => Command::PinnedWrite(Box::new(PinnedWrite { write, actor, pin: *pin })),
                None => command(write, actor),
            };
            (group.propose_with(None, request, command, ack, deadline).await?, Vec::new())
        }
    };
    let CommandOutcome::Written(outcome) = proposed.outcome else {
        let reason = format!("the request id belongs to another request: {}", proposed.outcome);
        return Err(CallError::Malformed { reason });
    };
    let is_repeat =
        request.is_some_and(|request| request.is_of_client() && group.index().is_repeat(request, proposed.index));
    if is_repeat {
        if outcome.is_temporary() {
            return Err(CallError::unavailable("an earlier attempt of the request has only just been refused"));
        }
        (awaited, holders) = (awaited.map(Destination::of_earlier_attempt), Vec::new());
    }
    if let Some((destination, seq)) = awaited.zip(ack_all::applied_as(&outcome))
        && !PlantedBug::AllIsMajority.is_planted()
    {
        let stored = CommittedWrite { bucket, destination, seq, index: proposed.index, holders };
        Box::pin(ack_all::wait(&handler.custody, group, stored, deadline)).await?;
    }
    ack_all::check_new_shard(&handler.custody, group, bucket, &keys, &outcome, deadline).await?;
    Ok(Committed { outcome, ack: proposed.ack, is_repeat })
}

/// Proposes a write that brings a new blob. Also returns the nodes that are known to have their share of it.
async fn propose_blob(
    handler: &Handler,
    group: &RaftGroup,
    request: Option<RequestId>,
    (write, actor): (Write, Option<Arc<Actor>>),
    blob: (BlobId, u64),
    ack: AckMode,
    deadline: Instant,
) -> Result<(Proposed, Vec<NodeId>), CallError> {
    let mut may_code = true;
    loop {
        let Admission { permit, holders: mut nodes, code } =
            admission::admit(handler, group, blob, ack, may_code, deadline).await?;
        let Some(DirectPlan { k, seats }) = code else {
            return Ok((group.propose_with(Some(permit), request, command(write, actor), ack, deadline).await?, nodes));
        };
        let coded = Command::CodedWrite(Box::new(CodedWrite { write: write.clone(), actor: actor.clone(), k, seats }));
        let proposed = group.propose_with(Some(permit), request, coded, ack, deadline).await?;
        if proposed.outcome != CommandOutcome::None {
            handler.erasure.outcomes.committed(group.id());
            // An earlier attempt may have been committed as an ordinary write, for which fragments do not count.
            if ack == AckMode::All && !share::is_coded(group, blob.0) {
                nodes.clear();
            }
            return Ok((proposed, nodes));
        }
        may_code = false;
    }
}

fn command(write: Write, actor: Option<Arc<Actor>>) -> Command {
    match actor {
        Some(actor) => Command::AttributedWrite(write, actor),
        None => Command::Write(write),
    }
}

/// The blob that this write would be the first to reference, and its length.
fn new_blob(group: &RaftGroup, bucket: &Bucket, write: &Write) -> Result<Option<(BlobId, u64)>, CallError> {
    let (Some(NewBody::Blob { id, len }), Some(key)) = (write.new_body(), write.stored_key()) else { return Ok(None) };
    let reader = group.index().reader();
    // A key that has moved is refused. If the blob is already referenced, this is a retry of a request that succeeded.
    let new = reader.holds(bucket, key) && reader.references(*id).map_err(CallError::unavailable)? == 0;
    Ok(new.then_some((*id, *len)))
}

async fn refuse_unknown_bucket(group: &RaftGroup, write: &Write, deadline: Instant) -> Result<Response, CallError> {
    group.confirm(deadline).await?;
    if group.index().bucket(write.bucket()).is_some() {
        return Err(CallError::unavailable("the bucket has only just been created in this shard"));
    }
    let outcome = WriteOutcome::Refused(Refusal::NoSuchBucket);
    Ok(Response::Written { outcome, ack: AckMode::Majority })
}
