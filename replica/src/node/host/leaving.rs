//! Leaves groups that go on without this node, once they have passed the handover test.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::heartbeat::{Layout, RaftRole};
use holdfast_wire::id::GroupId;
use holdfast_wire::planted::PlantedBug;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::Host;
use crate::custody::DeletionProof;
use crate::group::RaftGroup;
use crate::index::Index;
use crate::node::FormerGroup;
use crate::position::{Ballot, Position};
use crate::task::per_group::each_group;
use crate::task::sweep;

/// Between two checks of a group.
const INTERVAL: Duration = Duration::from_millis(500);

/// Between two searches for directories of shards that do not run here.
const DIRECTORY_INTERVAL: Duration = Duration::from_secs(2);

/// Groups on their way out.
#[derive(Default)]
pub(in crate::node) struct LeavingGroups {
    /// Forgotten, and what is left of them is being removed: they do not start again before that has ended.
    pub swept: BTreeSet<GroupId>,
}

impl Host {
    /// Runs for as long as the node does.
    pub(super) async fn leave_groups(self: Arc<Self>, tasks: TaskTracker, stop: CancellationToken) {
        let leave = each_group(&self, INTERVAL, async |group| self.try_to_leave(group, &tasks, &stop).await);
        futures::future::join(leave, self.remove_unused_directories()).await;
    }

    /// Removes the directories of shards that do not run here. A node has one if it made links for a split and left the
    /// parent before it applied the split.
    async fn remove_unused_directories(&self) {
        loop {
            sleep(DIRECTORY_INTERVAL).await;
            for shard in self.blobs.directories().into_iter().filter(|shard| self.is_elsewhere(*shard)) {
                let Ok(proof) = DeletionProof::handed_over(self, shard).await else { continue };
                let mut leaving = self.changing.lock().await;
                if !(self.is_elsewhere(shard) && leaving.swept.insert(shard)) {
                    continue;
                }
                drop(leaving);
                if let Err(error) = self.blobs.delete(proof).await {
                    tracing::warn!(%shard, %error, "failed to delete the files of a shard on other nodes; will retry");
                }
                self.changing.lock().await.swept.remove(&shard);
            }
        }
    }

    /// Whether the map gives a shard to other nodes, and this node neither has it nor is about to split it off.
    fn is_elsewhere(&self, shard: GroupId) -> bool {
        let place = self.layout.borrow().map.group(shard).cloned();
        place.is_some_and(|place| {
            self.group(shard).is_err()
                && !place.voters.contains(&self.id())
                && !self.is_to_be_born(&place)
                && !self.log.groups().contains(&shard)
                && !self.unstarted().contains(&shard)
        })
    }

    async fn try_to_leave(self: &Arc<Self>, group: Arc<RaftGroup>, tasks: &TaskTracker, stop: &CancellationToken) {
        let Some(at) = self.dismissed_at(&group) else { return };
        let last = group.log().state().last;
        let proof = match DeletionProof::handed_over(self, group.id()).await {
            Ok(proof) => proof,
            Err(reason) => return tracing::debug!(group = %group.id(), %reason, "keeping the group's data for now"),
        };
        let mut leaving = self.changing.lock().await;
        // To vote again it would have to pass a barrier, and that is a new entry.
        let rejoined = group.log().state().last != last || self.dismissed_at(&group).is_none();
        if (!rejoined || PlantedBug::ReturnUnnoticed.is_planted()) && self.remove_group(&group, at).await {
            self.sweep(proof, group.index().clone(), &mut leaving, tasks, stop);
        }
    }

    /// As [`left_at`](Self::left_at), if the map does not give the group to this node either.
    pub(super) fn dismissed_at(&self, group: &RaftGroup) -> Option<Position> {
        let layout = self.layout.borrow().clone();
        let given = layout.map.group(group.id()).is_none_or(|place| place.voters.contains(&self.id()));
        if given || layout.version == 0 { None } else { self.left_at(group, &layout) }
    }

    /// A place that the group has committed since it goes on without this node, if it does: by its own committed
    /// membership, or by the leader's word (which a member that was removed no longer gets through the log).
    fn left_at(&self, group: &RaftGroup, layout: &Layout) -> Option<Position> {
        if !group.is_abandoned() {
            return None;
        }
        if let Some(at) = group.left_at_by(self.id()) {
            return Some(at);
        }
        let place = layout.map.group(group.id())?;
        let leader = self.leading_peer(group.id())?;
        let status = leader.groups.iter().find(|status| {
            status.group == group.id()
                && status.role == RaftRole::Leader
                && status.voters == place.voters
                && status.term >= group.status().term
        })?;
        let at = Position { term: status.term, node: leader.node.id, index: status.committed };
        (leader.layout.version == layout.version).then_some(at)
    }

    /// Removes what an earlier life has left of groups that this node has no part in any more.
    pub(super) async fn sweep_left(self: &Arc<Self>, tasks: &TaskTracker, stop: &CancellationToken) {
        let mut leaving = self.changing.lock().await;
        let left = self.stamp.identity().map(|identity| identity.left).unwrap_or_default();
        for group in left.into_keys().filter(|group| self.group(*group).is_err()) {
            match Index::open(self.engine.clone(), group).and_then(|index| index.clear().map(|()| index)) {
                Ok(index) => self.sweep(DeletionProof::left_earlier(group), index, &mut leaving, tasks, stop),
                Err(error) => return self.fail(format!("group {group}: the index cannot forget it: {error}")),
            }
        }
    }

    /// Removes rows and blobs of a group that is forgotten, bit by bit, while others come and go.
    fn sweep(
        self: &Arc<Self>,
        proof: DeletionProof,
        index: Index,
        leaving: &mut LeavingGroups,
        tasks: &TaskTracker,
        stop: &CancellationToken,
    ) {
        let (host, group) = (self.clone(), proof.group());
        leaving.swept.insert(group);
        tasks.spawn(stop.clone().run_until_cancelled_owned(async move {
            if let Err(error) = sweep::sweep(&index).await {
                tracing::warn!(%group, %error, "rows of a group that was left remain until the next start");
            }
            if let Err(error) = host.blobs.delete(proof).await {
                tracing::warn!(%group, %error, "blobs of a group that was left remain until the next start");
            }
            host.changing.lock().await.swept.remove(&group);
        }));
    }

    /// Leaves a group: nothing of it counts any more when this returns. Whether that went well.
    async fn remove_group(&self, group: &Arc<RaftGroup>, at: Position) -> bool {
        tracing::info!(group = %group.id(), "this node has left the group");
        if let Some(token) = self.group_tasks.lock().remove(&group.id()) {
            token.cancel();
        }
        self.groups.write().remove(&group.id());
        group.stop().await;
        // It promises nothing any more: what it has promised to the last is remembered, and then it is forgotten.
        let left = async {
            group.log().flushed().await.map_err(|error| format!("it cannot be left: {error}"))?;
            let reached = group.log().state().last.map_or(at, |last| last.max(at));
            let led = Ballot { term: reached.term, node: reached.node, committed: false };
            let voted = Ballot { committed: false, ..group.log().ballot().unwrap_or_default() };
            let ballot = if (voted.term, voted.node) > (led.term, led.node) { voted } else { led };
            let past = FormerGroup { ballot, reached };
            self.stamp.leave(group.id(), past).map_err(|error| format!("it cannot be left: {error}"))?;
            let forgotten = self.log.forget_group(group.id()).await;
            forgotten.map_err(|error| format!("the log cannot forget it: {error}"))?;
            group.index().clear().map_err(|error| format!("the index cannot forget it: {error}"))
        };
        let left: Result<(), String> = left.await;
        if let Err(error) = &left {
            self.fail(format!("group {}: {error}", group.id()));
        }
        self.tell();
        left.is_ok()
    }
}
