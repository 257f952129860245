//! Shards that begin on this node because another one was split.

use std::io;
use std::sync::Arc;

use holdfast_wire::error::CallError;
use holdfast_wire::id::GroupId;
use holdfast_wire::placement::GroupPlacement;
use holdfast_wire::planted::PlantedBug;
use tokio::time::{Duration, Instant, sleep};

use super::Host;
use crate::group::RaftGroup;
use crate::index::{Index, is_in_force};
use crate::position::{Ballot, Position};
use crate::raft::types;

/// A message may come so long before the shard for which it is.
const CHILD_START_TIMEOUT: Duration = Duration::from_millis(200);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

impl Host {
    /// `parent` has just become two.
    pub(super) fn bear(&self, parent: Arc<RaftGroup>) {
        let Some(newborn) = parent.index().newborn() else { return };
        self.newborn.lock().insert(newborn.group(), newborn);
        self.born.notify_one();
    }

    /// Has the other members hear at once that shards of this node were split.
    pub(super) async fn announce_births(&self) {
        let parents: Vec<GroupId> = self
            .newborn
            .lock()
            .values()
            .filter_map(|newborn| newborn.lineage().parent)
            .map(|(parent, _)| parent)
            .collect();
        for parent in parents.into_iter().filter_map(|parent| self.group(parent).ok()).filter(|parent| parent.leads()) {
            parent.announce().await;
        }
    }

    /// Shards whose rows are here since another one was split, and which an earlier life has not begun.
    pub(super) fn unstarted(&self) -> Vec<GroupId> {
        let begun = self.log.groups();
        let children = self.groups().into_iter().filter_map(|group| group.index().lineage().child);
        // An engine that does not answer is seen to elsewhere.
        let here = |child: &GroupId| is_in_force(&*self.engine, *child).unwrap_or(false);
        children.filter(|child| !begun.contains(child) && self.group(*child).is_err() && here(child)).collect()
    }

    /// Whether a shard of this node still holds what the map gives to a younger one. It is late, and will bear that one itself: an
    /// empty one in its stead could outvote those that have it. A shard that has dismissed this node never will.
    pub(super) fn is_to_be_born(&self, place: &GroupPlacement) -> bool {
        let Some(range) = place.range.filter(|_| !PlantedBug::BornEmpty.is_planted()) else { return false };
        let holds = |group: &Arc<RaftGroup>| group.index().range().is_some_and(|held| held.contains(range.first));
        self.groups().iter().any(|group| group.id() < place.group && holds(group) && self.dismissed_at(group).is_none())
    }

    /// Begins the log of a shard at the entry that split it off, if it has none yet. The vote is that of the leader of then.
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

    /// Says whether the map shows a shard.
    pub(super) fn shown(&self) -> Arc<dyn Fn(GroupId) -> bool + Send + Sync> {
        let layout = self.layout.subscribe();
        Arc::new(move |group| layout.borrow().map.group(group).is_some())
    }

    /// A group of this node, or one that it will have in a moment.
    pub(crate) async fn group_soon(&self, group: GroupId) -> Result<Arc<RaftGroup>, CallError> {
        if let Ok(found) = self.group(group) {
            return Ok(found);
        }
        let until = Instant::now() + CHILD_START_TIMEOUT;
        let expected = |parent: &Arc<RaftGroup>| {
            let index = parent.index();
            index.planned().is_some_and(|split| split.child == group) || index.lineage().child == Some(group)
        };
        loop {
            let found = self.group(group);
            if found.is_ok() || Instant::now() >= until || !self.groups().iter().any(expected) {
                return found;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
