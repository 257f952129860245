//! Lets a voter that has missed a split keep the half that has moved, until it has the new shard.
//!
//! A snapshot of the parent lacks that half, and the voter's rows may be the last ones of a write with `ack=all`. The new
//! shard therefore starts empty and gets its own snapshot first. The parent takes no entries in the meantime, because
//! applying the split would discard the half too.

use std::time::Duration;

use holdfast_wire::error::CallError;
use holdfast_wire::id::GroupId;
use holdfast_wire::placement::HashRange;
use holdfast_wire::pressure::PROGRESS_TIMEOUT;
use openraft::EntryPayload;
use tokio::time::{Instant, sleep};

use crate::group::RaftGroup;
use crate::index::command::Envelope;
use crate::member::Member;
use crate::raft::types::{Proposal, RaftLogEntry};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The range that the map gives to a shard.
pub fn mapped_range(member: &Member, shard: GroupId) -> Option<HashRange> {
    member.layout().map.group(shard)?.range
}

/// Waits until a snapshot may reduce the shard to the range `kept`.
pub async fn wait_for_new_shards(
    member: &Member,
    parent: &RaftGroup,
    kept: Option<HashRange>,
) -> Result<(), CallError> {
    let deadline = Instant::now() + PROGRESS_TIMEOUT / 2;
    loop {
        let missing = missing_shards(member, parent, kept);
        let Some(shard) = missing.first() else { return Ok(()) };
        if Instant::now() >= deadline {
            tracing::info!(group = %parent.id(), %shard, "a snapshot waits for a shard that was split off");
            return Err(not_arrived(*shard));
        }

        if !may_be_applying_split(parent) {
            claim(parent, &missing)?;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Whether committed entries remain to be applied. They may include a split, which must not meet a new claim.
pub fn may_be_applying_split(parent: &RaftGroup) -> bool {
    parent.log().state().committed.is_some_and(|committed| committed.index > parent.applied())
}

/// Fails while shards are missing and one in the parent's range is claimed, because the split would discard their rows.
pub fn check_may_append(member: &Member, parent: &RaftGroup, entries: &[RaftLogEntry]) -> Result<(), CallError> {
    // A claim outlasts a restart, but the map that led to it does not.
    let layout = member.layout();
    for child in upcoming_children(parent, entries).filter(|child| layout.map.group(*child).is_none()) {
        if parent.index().would_discard_half(child).map_err(CallError::unavailable)? {
            return Err(not_arrived(child));
        }
    }

    let Some(shard) = awaited_shard(member, parent) else { return Ok(()) };
    let is_inside = |range: HashRange| parent.index().range().is_some_and(|held| held.meets(&range));
    for place in layout.map.shards().filter(|place| place.group > parent.id() && place.range.is_some_and(is_inside)) {
        if parent.index().would_discard_half(place.group).map_err(CallError::unavailable)? {
            claim(parent, &missing_shards(member, parent, mapped_range(member, parent.id())))?;
            return Err(not_arrived(shard));
        }
    }
    Ok(())
}

/// The shards that `parent` plans to split off, or that the unapplied ones of `entries` split off.
fn upcoming_children(parent: &RaftGroup, entries: &[RaftLogEntry]) -> impl Iterator<Item = GroupId> {
    let applied = parent.applied();
    let unapplied = entries.iter().filter(move |entry| entry.log_id.index > applied);
    let split_off = unapplied.filter_map(|entry| match &entry.payload {
        EntryPayload::Normal(Proposal(bytes)) => Envelope::split_child(bytes),
        _ => None,
    });
    parent.index().planned().map(|split| split.child).into_iter().chain(split_off)
}

/// A shard of this node whose rows it has only in `parent`, according to the map.
pub fn awaited_shard(member: &Member, parent: &RaftGroup) -> Option<GroupId> {
    missing_shards(member, parent, mapped_range(member, parent.id())).first().copied()
}

/// Lets the shards start empty.
fn claim(parent: &RaftGroup, shards: &[GroupId]) -> Result<(), CallError> {
    let mut children = shards.iter().filter(|shard| **shard > parent.id());
    children.try_for_each(|child| parent.index().claim_child(*child)).map_err(CallError::unavailable)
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
    let own = layout.map.shards().filter(|place| place.voters.contains(&member.id()));
    own.filter(|place| place.range.is_some_and(is_missing)).map(|place| place.group).collect()
}

fn not_arrived(shard: GroupId) -> CallError {
    CallError::unavailable(format!("this node has missed a split, and is waiting for shard {shard}"))
}
