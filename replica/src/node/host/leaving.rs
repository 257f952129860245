//! Leaves groups that continue without this node, once they have passed the handover test, and deletes their data.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_cluster::worker::{Activity, Next, Throttle, Worker};
use holdfast_wire::heartbeat::{Layout, RaftRole};
use holdfast_wire::id::GroupId;
use holdfast_wire::planted::PlantedBug;

use super::hosted::{HostedGroups, LeavingGroups};
use crate::blob::DeletionProof;
use crate::custody::{ProofError, missed_split, pending, proof};
use crate::group::{FormerGroup, RaftGroup};
use crate::index::Index;
use crate::position::{Ballot, Position};
use crate::task::sweep;
use crate::worker::GroupWorker;

/// Leaves the groups that have removed this node.
pub(super) struct GroupLeaver(pub Arc<HostedGroups>);

impl GroupWorker for GroupLeaver {
    const NAME: &'static str = "group-leave";
    const INTERVAL: Duration = Duration::from_millis(400);
    const THROTTLE: Option<Throttle> = Some(sweep::THROTTLE);

    fn is_due(&self, group: &RaftGroup) -> bool {
        self.0.dismissed_at(group).is_some()
    }

    async fn work(&self, group: &Arc<RaftGroup>, activity: &Activity) {
        let hosted = &self.0;
        let Some(at) = hosted.dismissed_at(group) else { return };
        if let Some(shard) = missed_split::awaited_shards(&hosted.member, group).first() {
            return activity.progress(format!("group {}: waiting for shard {shard}, which was split off", group.id()));
        }

        let last = group.log().state().last;
        activity.progress(format!("group {}: waiting for the handover", group.id()));
        let proof = match proof::handed_over(&hosted.custody, group.id()).await {
            Ok(proof) => proof,
            Err(reason @ ProofError::Verifying(_)) => return activity.progress(reason.to_string()),
            Err(reason) => {
                tracing::debug!(group = %group.id(), %reason, "keeping the group's data for now");
                return activity.failed_in(group.id(), reason);
            }
        };
        let mut leaving = hosted.changing.lock().await;
        if !hosted.is_running(group) {
            return;
        }

        // To vote again, this node would have to pass a barrier, which is a new entry.
        let rejoined = group.log().state().last != last || hosted.dismissed_at(group).is_none();
        if (!rejoined || PlantedBug::ReturnUnnoticed.is_planted()) && hosted.remove_group(group, at).await {
            hosted.sweep(group.id(), Some(proof), group.index().clone(), &mut leaving);
        }
    }
}

/// Deletes the blob directories of shards that do not run on this node. A node has one if it made links for a shard
/// that was split off or whose split was cancelled, or if it restarted while it was deleting a shard that it had left.
pub(super) struct DirectoryCleaner(pub Arc<HostedGroups>);

impl Worker for DirectoryCleaner {
    const NAME: &'static str = "directory-cleanup";

    fn interval(&self) -> Option<Duration> {
        Some(Duration::from_secs(2))
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let mut shards = self.0.custody.blobs.directories();
        shards.retain(|shard| self.0.is_elsewhere(*shard) || self.0.is_unknown(*shard));
        // A verification expires unless it is asked for, so no shard may wait for all others.
        join_all(shards.into_iter().map(|shard| self.clean(shard, activity))).await;
        Next::Interval
    }
}

impl DirectoryCleaner {
    async fn clean(&self, shard: GroupId, activity: &Activity) {
        let hosted = &self.0;
        if hosted.changing.lock().await.swept.contains(&shard) {
            return;
        }

        activity.progress(format!("group {shard}"));
        let was_unknown = hosted.is_unknown(shard);
        let proof = match was_unknown {
            true => proof::split_cancelled(&hosted.custody, shard).await,
            false => proof::handed_over(&hosted.custody, shard).await.ok(),
        };
        let Some(proof) = proof else { return };
        let mut leaving = hosted.changing.lock().await;
        if !((was_unknown || hosted.is_elsewhere(shard)) && leaving.swept.insert(shard)) {
            return;
        }
        drop(leaving);

        if let Err(error) = hosted.custody.blobs.delete(proof).await {
            tracing::warn!(%shard, %error, "failed to delete the files of a shard on other nodes");
            activity.failed_in(shard, error);
        }
        hosted.changing.lock().await.swept.remove(&shard);
    }
}

impl HostedGroups {
    /// Whether the map assigns a shard to other nodes, and this node neither has it nor is about to split it off.
    fn is_elsewhere(&self, shard: GroupId) -> bool {
        self.member.layout().map.group(shard).is_some_and(|place| {
            self.member.group(shard).is_err()
                && !place.voters.contains(&self.member.id())
                && !self.will_split_off(place)
                && !self.log.groups().contains(&shard)
                && !self.unstarted().contains(&shard)
        })
    }

    /// Whether a shard is not in the map, and this node neither runs nor prepares it.
    fn is_unknown(&self, shard: GroupId) -> bool {
        let prepares = |group: &Arc<RaftGroup>| group.index().planned().is_some_and(|split| split.child == shard);
        self.member.layout().map.group(shard).is_none()
            && self.member.group(shard).is_err()
            && !self.member.groups().iter().any(prepares)
    }

    /// Like [`left_at`](Self::left_at), but only if the map does not assign the group to this node either.
    pub(super) fn dismissed_at(&self, group: &RaftGroup) -> Option<Position> {
        let layout = self.member.layout();
        let assigned = layout.map.group(group.id()).is_none_or(|place| place.voters.contains(&self.member.id()));
        if assigned || layout.version == 0 { None } else { self.left_at(group, &layout) }
    }

    /// If the group continues without this node, returns a position that it has committed since. The source is the
    /// committed membership, or else the leader's heartbeat, because a removed member no longer receives the log.
    fn left_at(&self, group: &RaftGroup, layout: &Layout) -> Option<Position> {
        if !group.is_abandoned() {
            return None;
        }
        if let Some(at) = group.left_at_by(self.member.id()) {
            return Some(at);
        }
        let place = layout.map.group(group.id())?;
        let leader = self.member.leading_peer(group.id())?;
        let status = leader.groups.iter().find(|status| {
            status.group == group.id()
                && status.role == RaftRole::Leader
                && status.voters == place.voters
                && status.term >= group.status().term
        })?;
        let at = Position { term: status.term, node: leader.node.id, index: status.committed };
        (leader.layout.version == layout.version).then_some(at)
    }

    /// Deletes the remaining rows of the groups that this node left before its restart. It may have been down for any
    /// time, so their files need a new proof, which [`DirectoryCleaner`] gets.
    pub(super) async fn sweep_left(self: &Arc<Self>) {
        let mut leaving = self.changing.lock().await;
        let left = self.stamp.identity().map(|identity| identity.left).unwrap_or_default();
        for group in left.into_keys().filter(|group| self.member.group(*group).is_err()) {
            match Index::open(self.engine.clone(), group).and_then(|index| index.clear().map(|()| index)) {
                Ok(index) => self.sweep(group, None, index, &mut leaving),
                Err(error) => return self.health.fail(format!("group {group}: failed to clear its index: {error}")),
            }
        }
    }

    /// Deletes the rows of a group that this node has left, and with a `proof` its blobs. It runs in the background, so
    /// that other groups can start and stop meanwhile.
    fn sweep(
        self: &Arc<Self>,
        group: GroupId,
        proof: Option<DeletionProof>,
        index: Index,
        leaving: &mut LeavingGroups,
    ) {
        let hosted = self.clone();
        leaving.swept.insert(group);
        self.spawn(&self.stop, async move {
            if let Err(error) = sweep::sweep(&index).await.and(pending::discard(&index).await) {
                tracing::warn!(%group, %error, "failed to delete a former group's rows; will retry after a restart");
            }
            if let Some(proof) = proof
                && let Err(error) = hosted.custody.blobs.delete(proof).await
            {
                tracing::warn!(%group, %error, "failed to delete a former group's blobs; will retry after a restart");
            }
            hosted.changing.lock().await.swept.remove(&group);
        });
    }

    /// Leaves a group, after which none of its state on this node is valid. Returns whether that succeeded.
    async fn remove_group(&self, group: &Arc<RaftGroup>, at: Position) -> bool {
        tracing::info!(group = %group.id(), "this node has left the group");
        self.stop_group(group).await;
        // The stopped replica makes no more promises. Its last vote and position are recorded before its log is
        // deleted.
        let left = async {
            group.log().flushed().await.map_err(|error| format!("failed to leave it: {error}"))?;
            let reached = group.log().state().last.map_or(at, |last| last.max(at));
            let led = Ballot { term: reached.term, node: reached.node, committed: false };
            let voted = Ballot { committed: false, ..group.log().ballot().unwrap_or_default() };
            let ballot = if (voted.term, voted.node) > (led.term, led.node) { voted } else { led };
            let past = FormerGroup { ballot, reached };
            self.stamp.leave(group.id(), past).map_err(|error| format!("failed to leave it: {error}"))?;
            let forgotten = self.log.forget_group(group.id()).await;
            forgotten.map_err(|error| format!("failed to delete its log: {error}"))?;
            group.index().clear().map_err(|error| format!("failed to clear its index: {error}"))
        };
        let left: Result<(), String> = left.await;
        if let Err(error) = &left {
            self.health.fail(format!("group {}: {error}", group.id()));
        }
        self.health.notify_peers();
        left.is_ok()
    }
}
