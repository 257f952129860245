//! Writes: from a request to an entry, on the leader.

use holdfast_wire::bucket::{AckMode, Bucket};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, RequestId};
use holdfast_wire::object::NewBody;
use holdfast_wire::request::{Refusal, Response, Write, WriteOutcome, WriteRequest};
use tokio::time::Instant;

use super::quota;
use crate::custody::ack_all::{self, CommittedWrite, Destination};
use crate::custody::holders;
use crate::group::RaftGroup;
use crate::index::command::{Command, CommandOutcome};
use crate::node::Host;
use holdfast_wire::planted::PlantedBug;

/// Room in the log that a write needs besides its inline body, bytes.
const ENTRY_OVERHEAD: u64 = 64 << 10;

/// Proposes a write and answers as its ack mode says.
pub async fn write(host: &Host, request: WriteRequest, deadline: Instant) -> Result<Response, CallError> {
    let group = host.group(request.group)?;
    if !group.leads() {
        let leader = group.leader().filter(|leader| *leader != host.id());
        return Err(CallError::NotLeader { leader });
    }
    let write = request.write;
    let Some(bucket) = group.index().bucket(write.bucket()) else {
        // The copy may be on its way; what is applied after the read index decides.
        return refuse_unknown_bucket(&group, &write, deadline).await;
    };
    let mut ack = request.ack.unwrap_or_else(|| bucket.ack());
    if PlantedBug::OneReplica.is_planted() {
        ack = AckMode::Leader;
    }
    // A full disk refuses new bytes before anything is proposed; deletes and what frees room go on.
    if let Some(NewBody::Inline(bytes)) = write.new_body()
        && !host.log().has_room(bytes.len() as u64 + ENTRY_OVERHEAD)
    {
        return Err(CallError::NoSpace);
    }
    let bounded = bucket.configuration.quota.is_some();
    let mut full = false;
    if bounded {
        let need = quota::need(&group, &write).map_err(super::unavailable)?;
        if !quota::has_room(&group, bucket.id, need).map_err(super::unavailable)? {
            // It is proposed all the same: it may repeat a request that went through, or need less than that.
            full = !quota::ask(host, &bucket, group.id(), need, deadline).await?;
        }
    }
    let request = (!PlantedBug::AppliedTwice.is_planted()).then_some(request.request);
    let answer = propose(host, &group, &bucket, request, write, ack, deadline).await?;
    match answer {
        Response::Written { outcome: WriteOutcome::Refused(Refusal::ShareUsedUp { need }), ack } => {
            let full = full || !quota::ask(host, &bucket, group.id(), need, deadline).await?;
            let refusal = if full { Refusal::QuotaExceeded } else { Refusal::ShareUsedUp { need } };
            Ok(Response::Written { outcome: WriteOutcome::Refused(refusal), ack })
        }
        answer => Ok(answer),
    }
}

async fn propose(
    host: &Host,
    group: &RaftGroup,
    bucket: &Bucket,
    request: Option<RequestId>,
    write: Write,
    ack: AckMode,
    deadline: Instant,
) -> Result<Response, CallError> {
    let (permit, holders) = match new_blob(group, bucket, &write)? {
        Some(blob) => {
            let (permit, holders) = Box::pin(holders::admit(host, group, blob, ack, deadline)).await?;
            (Some(permit), holders)
        }
        None => (None, Vec::new()),
    };
    let awaited = (ack == AckMode::All).then(|| Destination::of(&write)).flatten();
    let proposed = group.propose_with(permit, request, Command::Write(write), ack, deadline).await?;
    let CommandOutcome::Written(mut outcome) = proposed.outcome else {
        let reason = format!("the request id belongs to another request: {}", proposed.outcome);
        return Err(CallError::Malformed { reason });
    };
    if let (Some(destination), WriteOutcome::Stored { seq, .. }) = (awaited, &outcome)
        && !PlantedBug::AllIsMajority.is_planted()
    {
        let stored = CommittedWrite { bucket, destination, seq: *seq, index: proposed.index, holders };
        Box::pin(ack_all::wait(host, group, stored, deadline)).await?;
    }
    for refusal in outcome.refusals_mut().filter(|refusal| **refusal == Refusal::WrongShard) {
        *refusal = group.index().last_split().map_or(Refusal::WrongShard, Refusal::Moved);
    }
    Ok(Response::Written { outcome, ack: proposed.ack })
}

/// The blob that the write would be the first to name, and its length.
fn new_blob(group: &RaftGroup, bucket: &Bucket, write: &Write) -> Result<Option<(BlobId, u64)>, CallError> {
    let (Some(NewBody::Blob { id, len }), Some(key)) = (write.new_body(), write.stored_key()) else { return Ok(None) };
    let reader = group.index().reader();
    // A key that has moved is refused. A blob that is named already belongs to a repetition of a request that went through.
    let new = reader.holds(bucket, key) && reader.references(*id).map_err(super::unavailable)? == 0;
    Ok(new.then_some((*id, *len)))
}

async fn refuse_unknown_bucket(group: &RaftGroup, write: &Write, deadline: Instant) -> Result<Response, CallError> {
    group.confirm(deadline).await?;
    if group.index().bucket(write.bucket()).is_some() {
        return Err(CallError::Unavailable { reason: "the bucket has just become known".to_owned() });
    }
    let outcome = WriteOutcome::Refused(Refusal::NoSuchBucket);
    Ok(Response::Written { outcome, ack: AckMode::Majority })
}
