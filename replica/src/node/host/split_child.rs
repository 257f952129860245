//! Shards that start on this node because their parent was split.

use std::io;
use std::sync::Arc;

use holdfast_wire::id::GroupId;
use holdfast_wire::placement::GroupPlacement;
use holdfast_wire::planted::PlantedBug;

use super::hosted::HostedGroups;
use crate::group::RaftGroup;
use crate::index::{Index, IndexError, is_in_force};
use crate::position::{Ballot, Position};
use crate::raft::types;

impl HostedGroups {
    /// Queues the shard that was just split off `parent`, so that it is started.
    pub(super) fn queue_child(&self, parent: &RaftGroup) {
        let Some(child) = parent.index().newborn() else { return };
        self.split_off.lock().insert(child.group(), child);
        self.split_applied.notify_one();
    }

    /// Makes the followers apply new splits at once, in the shards that this node leads.
    pub(super) async fn announce_splits(&self) {
        let parents: Vec<GroupId> = self
            .split_off
            .lock()
            .values()
            .filter_map(|child| child.lineage().parent)
            .map(|(parent, _)| parent)
            .collect();
        for parent in
            parents.into_iter().filter_map(|parent| self.member.group(parent).ok()).filter(|parent| parent.leads())
        {
            parent.announce().await;
        }
    }

    /// The shards that were split off on this node before its restart, but were never started.
    pub(super) fn unstarted(&self) -> Vec<GroupId> {
        let started = self.log.groups();
        let children = self.member.groups().into_iter().filter_map(|group| group.index().lineage().child);
        // The `index-engine` worker handles an engine that does not respond.
        let here = |child: &GroupId| is_in_force(&*self.engine, *child).unwrap_or(false);
        children.filter(|child| !started.contains(child) && self.member.group(*child).is_err() && here(child)).collect()
    }

    /// Whether a shard on this node still holds the range that the map assigns to a younger one. That shard lags and
    /// will split the younger one off itself, unless it has removed this node or has claimed it for a snapshot. An
    /// empty replica in its place could outvote those that have the data.
    pub(super) fn will_split_off(&self, place: &GroupPlacement) -> bool {
        let Some(range) = place.range.filter(|_| !PlantedBug::BornEmpty.is_planted()) else { return false };
        let holds = |group: &Arc<RaftGroup>| group.index().range().is_some_and(|held| held.contains(range.first));
        let has_claimed = |group: &RaftGroup| group.index().would_discard_half(place.group).unwrap_or(false);
        let is_applying =
            |group: &RaftGroup| group.log().state().committed.is_some_and(|at| at.index > group.applied());
        let gets_there = |group: &RaftGroup| self.dismissed_at(group).is_none() || is_applying(group);
        let creates = |group: &RaftGroup| gets_there(group) && !has_claimed(group);
        self.member.groups().iter().any(|group| group.id() < place.group && holds(group) && creates(group))
    }

    /// Makes a parent discard the half that it has prepared for `child`, which is about to start empty.
    pub(super) fn claim_from_parent(&self, child: GroupId) -> Result<(), IndexError> {
        let plans_it = |group: &Arc<RaftGroup>| group.index().planned().is_some_and(|split| split.child == child);
        self.member.groups().into_iter().filter(plans_it).try_for_each(|parent| parent.index().claim_child(child))
    }

    /// Starts a shard's log at the entry that split it off, if it has no log yet. The vote is for the leader that wrote
    /// that entry.
    pub(super) async fn begin_log(&self, index: &Index, at: Position) -> io::Result<()> {
        let log = self.log.group(index.group());
        if log.state().last.is_some() || index.applied().position != Some(at) {
            return Ok(());
        }
        log.save_ballot(Ballot { term: at.term, node: at.node, committed: true }).await?;
        log.purge(Position { index: at.index - 1, ..at });
        // A leader whose log has no entry at all can only send snapshots.
        log.append(vec![types::blank(at)], drop);
        log.flushed().await
    }
}
