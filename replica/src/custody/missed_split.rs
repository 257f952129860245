//! Lets a voter that has missed a split keep the half that has moved, until it has the new shard.
//!
//! A snapshot of the parent lacks that half, and the voter's rows may be the last ones of a write with `ack=all`. The new
//! shard therefore starts empty and gets its own snapshot first. The parent takes no entries in the meantime, because
//! applying the split would discard the half too.

use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::GroupStatus;
use holdfast_wire::id::GroupId;
use holdfast_wire::placement::{GroupPlacement, HashRange};
use holdfast_wire::pressure::PROGRESS_TIMEOUT;
use openraft::EntryPayload;
use tokio::sync::RwLockReadGuard;
use tokio::time::{Instant, sleep};

use crate::group::RaftGroup;
use crate::index::IndexError;
use crate::index::command::Envelope;
use crate::member::Member;
use crate::raft::types::{Proposal, RaftLogEntry};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The range that the map gives to a shard.
pub fn mapped_range(member: &Member, shard: GroupId) -> Option<HashRange> {
    member.layout().map.group(shard)?.range
}

/// Waits until `shard` may install a snapshot with the range `kept`.
pub async fn wait_for_new_shards(
    member: &Member,
    shard: &Arc<RaftGroup>,
    kept: Option<HashRange>,
) -> Result<(), CallError> {
    let deadline = Instant::now() + PROGRESS_TIMEOUT / 2;
    loop {
        // An empty shard waits for those above it too. Once it is filled, its split discards their rows with its own.
        let holder = kept.and_then(|kept| holder_of(member, shard, kept.first)).unwrap_or_else(|| shard.clone());
        let Some(&missing) = missing_shards(member, &holder, kept).first() else { return Ok(()) };
        if Instant::now() >= deadline {
            tracing::info!(group = %shard.id(), shard = %missing, "a snapshot waits for a shard that was split off");
            return Err(not_arrived(missing));
        }

        claim_missing(member, &holder, kept).await?;
        sleep(POLL_INTERVAL).await;
    }
}

/// The youngest replica that has the rows at `point`, among `shard` and the older ones.
fn holder_of(member: &Member, shard: &RaftGroup, point: u64) -> Option<Arc<RaftGroup>> {
    let holds = |group: &Arc<RaftGroup>| group.index().range().is_some_and(|held| held.contains(point));
    member.groups().into_iter().filter(|group| group.id() <= shard.id() && holds(group)).max_by_key(|group| group.id())
}

/// Fails if an append could make `parent` discard rows. Otherwise no shard is claimed from it while the guard lives.
pub async fn admit_append<'a>(
    member: &Member,
    parent: &'a RaftGroup,
    entries: &[RaftLogEntry],
) -> Result<RwLockReadGuard<'a, ()>, CallError> {
    let admitted = parent.append_gate.read().await;
    let obstacle = append_obstacle(member, parent, entries).map_err(CallError::unavailable)?;
    let Some(shard) = obstacle else { return Ok(admitted) };

    // No snapshot may come that would claim the other shards.
    drop(admitted);
    claim_missing(member, parent, mapped_range(member, parent.id())).await?;
    Err(not_arrived(shard))
}

/// A shard that is missing while one in the parent's range is claimed, so that the split would discard its rows.
fn append_obstacle(
    member: &Member,
    parent: &RaftGroup,
    entries: &[RaftLogEntry],
) -> Result<Option<GroupId>, IndexError> {
    // A claim outlasts a restart, but the map that led to it does not.
    let layout = member.layout();
    for child in upcoming_children(parent, entries).filter(|child| layout.map.group(*child).is_none()) {
        if parent.index().would_discard_half(child)? {
            return Ok(Some(child));
        }
    }

    let Some(&shard) = awaited_shards(member, parent).first() else { return Ok(None) };
    let is_inside = |range: HashRange| parent.index().range().is_some_and(|held| held.meets(&range));
    for place in layout.map.shards().filter(|place| place.group > parent.id() && place.range.is_some_and(is_inside)) {
        if parent.index().would_discard_half(place.group)? {
            return Ok(Some(shard));
        }
    }
    Ok(None)
}

/// The shards that `parent` plans to split off, or that its log or the unapplied ones of `entries` split off.
fn upcoming_children(parent: &RaftGroup, entries: &[RaftLogEntry]) -> impl Iterator<Item = GroupId> {
    let applied = parent.applied();
    let unapplied = entries.iter().filter(move |entry| entry.log_id.index > applied);
    let split_off = unapplied.filter_map(|entry| match &entry.payload {
        EntryPayload::Normal(Proposal(bytes)) => Envelope::split_child(bytes),
        _ => None,
    });
    let planned = parent.index().planned().map(|split| split.child);
    planned.into_iter().chain(parent.stored_splits.iter().copied()).chain(split_off)
}

/// The shards of this node whose rows it has only in `parent`, according to the map.
pub fn awaited_shards(member: &Member, parent: &RaftGroup) -> Vec<GroupId> {
    missing_shards(member, parent, mapped_range(member, parent.id()))
}

/// Lets the missing shards start empty, unless committed entries remain to be applied. Those may include a split.
async fn claim_missing(member: &Member, parent: &RaftGroup, kept: Option<HashRange>) -> Result<(), CallError> {
    let _no_appends = parent.append_gate.write().await;
    // This request queues behind the heartbeats, which are answered before openraft has seen them.
    let committed = parent.raft().with_raft_state(|state| state.local_committed().map_or(0, |id| id.index));
    if committed.await.map_err(CallError::unavailable)? > parent.applied() {
        return Ok(());
    }

    let mut children = missing_shards(member, parent, kept).into_iter().filter(|shard| *shard > parent.id());
    children.try_for_each(|child| parent.index().claim_child(child)).map_err(CallError::unavailable)
}

/// The shards of this node that have a part of the parent's range outside `kept`, and that it does not hold yet. The
/// parent itself is listed while the map lacks the split.
fn missing_shards(member: &Member, parent: &RaftGroup, kept: Option<HashRange>) -> Vec<GroupId> {
    let halves = parent.index().range().zip(kept).and_then(|(held, kept)| held.cut(kept.last.checked_add(1)?));
    let votes = || parent.voter_sets().iter().any(|voters| voters.contains(&member.id().0));
    let Some((_, moved)) = halves.filter(|_| votes()) else { return Vec::new() };

    let layout = member.layout();
    if layout.map.group(parent.id()).is_none() {
        return vec![parent.id()];
    }

    let younger = member.groups().into_iter().filter(|shard| shard.id() > parent.id());
    let held: Vec<HashRange> = younger.filter_map(|shard| shard.index().range()).collect();
    let is_held = |range: HashRange| held.iter().any(|held| held.contains(range.first) && held.contains(range.last));
    let is_missing = |range: HashRange| range.meets(&moved) && !is_held(range);
    let is_own = |place: &GroupPlacement| place.voters.contains(&member.id()) || !has_left(member, place.group);
    let missing = layout.map.shards().filter(|place| place.range.is_some_and(is_missing) && is_own(place));
    missing.map(|place| place.group).collect()
}

/// Whether a member of `shard` reports committed voters without this node. The map only names the voters that are wanted.
fn has_left(member: &Member, shard: GroupId) -> bool {
    let excludes = |status: &GroupStatus| !status.voters.is_empty() && !status.voters.contains(&member.id());
    let mut peers = member.peers_in(shard).into_iter().filter_map(|node| member.peer(node));
    peers.any(|peer| peer.groups.iter().any(|status| status.group == shard && excludes(status)))
}

fn not_arrived(shard: GroupId) -> CallError {
    CallError::unavailable(format!("this node has missed a split, and is waiting for shard {shard}"))
}
