//! Quota shares. The root leader distributes a bucket's quota among the shards in rounds, and a shard requests more
//! when its share is used up. `index::apply::quota` has the state machine's part.
//!
//! In a round, the root log assigns a round number and every shard returns what it can spare. The unassigned part of
//! the quota then goes first to the requesting shard, and the rest to all shards in equal parts. A write is only
//! refused for its quota based on a round that is at most [`FULL_VERDICT_TTL`] old.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::try_join_all;
use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BucketId, GroupId};
use holdfast_wire::request::{CopyObject, Request, Response, RootRefusal, RootRequest, Write};
use holdfast_wire::usage::{QuotaShare, Usage};
use tokio::time::{Instant, timeout_at};

use super::{Coordinator, propose, push};
use crate::group::RaftGroup;
use crate::index::IndexError;
use crate::index::command::{Command, CommandOutcome, QuotaStep, RootCommand};
use crate::member::Member;

/// How long the result of a round that found a bucket full is reused.
const FULL_VERDICT_TTL: Duration = Duration::from_millis(200);
/// A shard keeps an equal share divided by this, unless the round needs everything that it can spare.
const RETAINED_DIVISOR: u64 = 4;

/// Serializes rounds, and remembers the remaining quota of each bucket that a recent round found full.
#[derive(Debug, Default)]
pub struct QuotaRounds(tokio::sync::Mutex<BTreeMap<BucketId, (Instant, QuotaShare)>>);

/// A shard's usage and share during a round.
struct ShardQuota {
    group: GroupId,
    usage: Usage,
    share: QuotaShare,
}

/// Answers a shard that needs a larger share.
pub(super) async fn grant(
    coordinator: &Coordinator,
    bucket: BucketId,
    group: GroupId,
    need: QuotaShare,
    deadline: Instant,
) -> Result<Response, CallError> {
    let granted = share_out(coordinator, bucket, Some((group, need)), deadline).await?;
    Ok(if granted { Response::Done } else { Response::RootRefused(RootRefusal::QuotaExceeded) })
}

/// Redistributes a bucket's quota. `asks` is the shard that needs more, if any. Returns `false` if not enough is left.
pub async fn share_out(
    coordinator: &Coordinator,
    bucket: BucketId,
    asks: Option<(GroupId, QuotaShare)>,
    deadline: Instant,
) -> Result<bool, CallError> {
    let late = |_| CallError::Overloaded;
    let mut last = timeout_at(deadline, coordinator.quotas.0.lock()).await.map_err(late)?;
    last.retain(|_, (at, _)| at.elapsed() < FULL_VERDICT_TTL);
    if let (Some((_, left)), Some((_, need))) = (last.get(&bucket), asks)
        && !left.holds(need)
    {
        return Ok(false);
    }
    let Some(found) = coordinator.member.group(GroupId::ROOT)?.index().bucket(bucket) else { return Ok(true) };
    let Some(quota) = found.configuration.quota.filter(|_| found.state == BucketState::Active) else { return Ok(true) };
    let _all = coordinator.all_shards_mapped(deadline).await?;
    let CommandOutcome::Round(round) = propose(&coordinator.member, None, RootCommand::BeginRound, deadline).await?
    else {
        return Err(CallError::Unavailable { reason: "failed to start a quota round".to_owned() });
    };
    let groups: Vec<GroupId> = coordinator.member.layout().map.shards().map(|place| place.group).collect();
    let whole = quota.whole();
    let count = groups.len() as u64;
    let gather = |spare: QuotaShare| {
        let step = QuotaStep::Return { spare };
        try_join_all(groups.iter().map(move |&group| shared(coordinator, group, bucket, round, step, deadline)))
    };
    let (asker, need) = asks.map_or((None, QuotaShare::default()), |(group, need)| (Some(group), need));
    let mut shards = gather(whole.part(RETAINED_DIVISOR * count)).await?;
    // If the quota is new or was lowered, the shares may add up to more than the quota.
    let held = shards.iter().fold(QuotaShare::default(), |held, shard| held.plus(shard.share));
    if !whole.holds(held) || !room(whole, &shards, asker).holds(need) {
        shards = gather(QuotaShare::default()).await?;
    }
    let room = room(whole, &shards, asker);
    let granted = room.holds(need);
    if granted {
        last.remove(&bucket);
    } else {
        last.insert(bucket, (Instant::now(), room));
    }
    let free = free(whole, &shards);
    let mut grown: Vec<(GroupId, QuotaShare)> = Vec::new();
    let mut rest = free;
    for shard in &shards {
        let wanted = match granted && asker == Some(shard.group) {
            true => shard.share.max(shard.usage.weight().plus(need)),
            false => shard.share,
        };
        rest = rest.less(wanted.less(shard.share));
        grown.push((shard.group, wanted));
    }
    let each = rest.part(count);
    let taken = grown.into_iter().map(|(group, share)| {
        let step = QuotaStep::Take { share: share.plus(each) };
        shared(coordinator, group, bucket, round, step, deadline)
    });
    try_join_all(taken).await?;
    Ok(granted)
}

/// The part of a quota that is not assigned to any shard.
fn free(whole: QuotaShare, shards: &[ShardQuota]) -> QuotaShare {
    shards.iter().fold(whole, |free, shard| free.less(shard.share))
}

/// The most that one shard could get: the unassigned part, and the unused part of its own share.
fn room(whole: QuotaShare, shards: &[ShardQuota], asker: Option<GroupId>) -> QuotaShare {
    let own = shards.iter().find(|shard| Some(shard.group) == asker);
    free(whole, shards).plus(own.map_or(QuotaShare::default(), |own| own.share.less(own.usage.weight())))
}

/// Runs one step of a round in one shard.
async fn shared(
    coordinator: &Coordinator,
    group: GroupId,
    bucket: BucketId,
    round: u64,
    step: QuotaStep,
    deadline: Instant,
) -> Result<ShardQuota, CallError> {
    match push(&coordinator.member, group, &Command::Quota { bucket, round, step }, deadline).await? {
        CommandOutcome::Shared { usage, share } => Ok(ShardQuota { group, usage, share }),
        _ => Err(CallError::Unavailable { reason: format!("group {group} has seen a later quota round") }),
    }
}

/// Estimates how much a write adds to the bucket in this shard, before the write is applied.
pub fn need(group: &RaftGroup, write: &Write) -> Result<QuotaShare, IndexError> {
    let one = |bytes| QuotaShare { bytes, objects: 1 };
    Ok(match write {
        Write::Put(put) => one(put.body.len()),
        Write::PutPart(part) => QuotaShare { bytes: part.body.len(), objects: 0 },
        Write::Copy(CopyObject { from_bucket, from_key, .. }) => {
            one(group.index().object(*from_bucket, from_key)?.map_or(0, |object| object.summary.size))
        }
        Write::CompleteUpload(_) => one(0),
        _ => QuotaShare::default(),
    })
}

/// Whether the shard's share has room for `need`.
pub fn has_room(group: &RaftGroup, bucket: BucketId, need: QuotaShare) -> Result<bool, IndexError> {
    let share = group.index().reader().share(bucket)?;
    let weight = group.index().usage(bucket).weight();
    Ok(share.holds(weight.plus(need)))
}

/// Requests a larger share from the root leader. Returns `false` if the bucket's quota is exhausted.
pub async fn ask(
    member: &Member,
    bucket: &Bucket,
    group: GroupId,
    need: QuotaShare,
    deadline: Instant,
) -> Result<bool, CallError> {
    let request = Request::Root(RootRequest::ShareQuota { bucket: bucket.id, group, need });
    // Whatever happened to this request, the write that caused it was not applied.
    match member.router().ask_leader(GroupId::ROOT, &request, deadline).await.map_err(CallError::unavailable)? {
        Response::Done => Ok(true),
        Response::RootRefused(RootRefusal::QuotaExceeded) => Ok(false),
        _ => Err(CallError::Malformed { reason: "unexpected response type".to_owned() }),
    }
}
