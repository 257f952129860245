//! Which groups a node has: those that the map gives it, begun by whose turn it is, and left only with their consent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::heartbeat::{Heartbeat, Layout, Role};
use holdfast_wire::id::GroupId;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::Host;
use crate::group::{Group, Parts};
use crate::index::{Effects, Index};
use crate::node::Past;
use crate::position::{Ballot, Position};
use crate::task::sweep;

/// How long a voter waits for each one before it to begin a new group.
const BEGIN_INSTEAD: Duration = Duration::from_secs(5);

/// Groups on their way out.
#[derive(Default)]
pub(super) struct Leaving {
    /// Of groups that go on without this node: up to which log index they have to have all blobs before it may forget them.
    whole_to: BTreeMap<GroupId, u64>,
    /// Forgotten, and what is left of them is being removed: they do not begin anew before that has ended.
    swept: BTreeSet<GroupId>,
}

impl Host {
    /// The indexes of the log's groups, read while the node has to be silent anyway. Left to the start of its group is one that
    /// fails, and an empty one, which its parent may still fill by replaying a split.
    pub(super) fn open_indexes(&self) -> BTreeMap<GroupId, Index> {
        let opened = self.log.groups().into_iter().filter_map(|group| Index::open(self.engine.clone(), group).ok());
        opened.filter(|index| index.applied().position.is_some()).map(|index| (index.group(), index)).collect()
    }

    /// Starts the groups that the map gives to this node, and removes those that it has left.
    pub(super) async fn follow_layout(
        self: &Arc<Self>,
        mut opened: BTreeMap<GroupId, Index>,
        tasks: &TaskTracker,
        stop: &CancellationToken,
    ) {
        let mut leaving = self.changing.lock().await;
        let layout = self.layout.borrow().clone();
        // What the log holds was promised to others: such a group is left only with its members' consent.
        let here: BTreeSet<GroupId> = self.log.groups().into_iter().chain(self.unstarted()).collect();
        let given = layout.map.groups.iter().filter(|place| place.voters.contains(&self.id()));
        for group in &here | &given.map(|place| place.group).collect() {
            // Asked for each in turn: its parent may have been started a moment ago.
            if self.group(group).is_err()
                && (here.contains(&group) || !layout.map.group(group).is_some_and(|place| self.is_to_be_born(place)))
                && !leaving.swept.contains(&group)
                && let Err(reason) = self.start_group(group, opened.remove(&group), tasks, stop).await
            {
                return self.fail(reason);
            }
        }
        for group in self.groups() {
            // Removing a group takes a while: look at the newest map for each.
            let layout = self.layout.borrow().clone();
            let given = layout.map.group(group.id()).is_none_or(|place| place.voters.contains(&self.id()));
            match self.left_at(&group, &layout).filter(|_| layout.version > 0 && !given) {
                Some(at) if self.is_kept(&group, &mut leaving.whole_to) => {
                    leaving.whole_to.remove(&group.id());
                    if self.remove_group(&group, at).await {
                        self.sweep(group.id(), group.index().clone(), &mut leaving, tasks, stop);
                    }
                }
                Some(_) => tracing::debug!(group = %group.id(), "those that go on lack blobs that this node has"),
                None => drop(leaving.whole_to.remove(&group.id())),
            }
        }
    }

    /// Removes what an earlier life has left of groups that this node has no part in any more.
    pub(super) async fn sweep_left(self: &Arc<Self>, tasks: &TaskTracker, stop: &CancellationToken) {
        let mut leaving = self.changing.lock().await;
        let left = self.stamp.identity().map(|identity| identity.left).unwrap_or_default();
        for group in left.into_keys().filter(|group| self.group(*group).is_err()) {
            match Index::open(self.engine.clone(), group).and_then(|index| index.clear().map(|()| index)) {
                Ok(index) => self.sweep(group, index, &mut leaving, tasks, stop),
                Err(error) => return self.fail(format!("group {group}: the index cannot forget it: {error}")),
            }
        }
    }

    /// Removes rows and blobs of a group that is forgotten, bit by bit, while others come and go.
    fn sweep(
        self: &Arc<Self>,
        group: GroupId,
        index: Index,
        leaving: &mut Leaving,
        tasks: &TaskTracker,
        stop: &CancellationToken,
    ) {
        leaving.swept.insert(group);
        let host = self.clone();
        tasks.spawn(stop.clone().run_until_cancelled_owned(async move {
            if let Err(error) = sweep::sweep(&index).await {
                tracing::warn!(%group, %error, "rows of a group that was left remain until the next start");
            }
            if let Err(error) = host.blobs.remove_group(group).await {
                tracing::warn!(%group, %error, "blobs of a group that was left remain until the next start");
            }
            host.changing.lock().await.swept.remove(&group);
        }));
    }

    async fn start_group(
        self: &Arc<Self>,
        id: GroupId,
        opened: Option<Index>,
        tasks: &TaskTracker,
        stop: &CancellationToken,
    ) -> Result<(), String> {
        let newborn = self.newborn.lock().remove(&id);
        let index = match newborn.clone().or(opened) {
            Some(index) => index,
            None => Index::open(self.engine.clone(), id).map_err(|error| error.to_string())?,
        };
        let founded = self.identity.founding.as_ref().is_some_and(|founding| founding.layout.map.group(id).is_some());
        if !founded && !self.log.groups().contains(&id) {
            index.claim().map_err(|error| format!("group {id}: {error}"))?;
        }
        if let Some((parent, at)) = index.lineage().parent {
            self.blobs.descends(id, parent);
            self.begin_log(&index, at).await.map_err(|error| format!("group {id}: {error}"))?;
        }
        let weak = Arc::downgrade(self);
        let on_effects = Arc::new(move |index: u64, effects: Effects| {
            if let Some(host) = weak.upgrade() {
                host.on_effects(id, index, effects);
            }
        });
        let identity = self.stamp.identity().unwrap_or_else(|| self.identity.clone());
        let past = identity.left.get(&id).copied();
        let group = Group::start(Parts {
            id,
            past,
            own: self.id(),
            log: &self.log,
            index,
            client: self.client.clone(),
            peers: self.peers.clone(),
            rounds: self.rounds.clone(),
            clock: self.clock.clone(),
            timings: self.config.timings,
            guards: self.config.guards,
            log_reads: self.log_reads.clone(),
            index_syncs: self.index_syncs.clone(),
            format: self.format.clone(),
            on_effects,
            shown: self.shown(),
            newborn: newborn.is_some(),
        })
        .await?;
        self.groups.write().insert(id, group.clone());
        if id == GroupId::ROOT {
            self.hear_layout(&group.index().layout());
        }
        // Also a newborn: it lacks what its parent lacked here when the blobs got their second names.
        self.tasks.repair.rescan(id);

        let token = stop.child_token();
        self.group_tasks.lock().insert(id, token.clone());
        let (host, watched) = (self.clone(), group.clone());
        tasks.spawn(token.clone().run_until_cancelled_owned(async move { host.fail(watched.failed().await) }));
        let (host, watched) = (self.clone(), group.clone());
        tasks.spawn(token.clone().run_until_cancelled_owned(async move {
            watched.role_changes(|| host.tell()).await;
        }));
        if past.is_some() {
            let (host, returned) = (self.clone(), group.clone());
            tasks.spawn(token.clone().run_until_cancelled_owned(async move {
                if let Err(error) = returned.caught_up_with_past().await {
                    return host.fail(format!("group {id}: {error}"));
                }
                // Not while it is leaving the group again, nor after that.
                let _one_at_a_time = host.changing.lock().await;
                if host.group(id).is_ok_and(|group| Arc::ptr_eq(&group, &returned))
                    && let Err(error) = host.stamp.come_back(id)
                {
                    host.fail(format!("group {id}: {error}"));
                }
            }));
        }
        if let Some(founding) = &identity.founding
            && let Some(place) = founding.layout.map.group(id)
            && let Some(turn) = place.turn(self.id())
        {
            if turn == 0 {
                return group.initialize(&place.voters).await;
            }
            // Whoever should begin may have lost its disk since it was stamped. All begin with the same voters, so that it
            // does no harm when two do: the log of one gives way like any that was not committed.
            let (host, voters) = (self.clone(), place.voters.clone());
            tasks.spawn(token.run_until_cancelled_owned(async move {
                sleep(BEGIN_INSTEAD * turn).await;
                if let Err(reason) = group.initialize(&voters).await {
                    host.fail(reason);
                }
            }));
        }
        Ok(())
    }

    /// A place that the group has committed since it goes on without this node, if it does: by its own committed
    /// membership, or by the leader's word (which a member that was removed no longer gets through the log).
    fn left_at(&self, group: &Group, layout: &Layout) -> Option<Position> {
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
                && status.role == Role::Leader
                && status.voters == place.voters
                && status.term >= group.status().term
        })?;
        let at = Position { term: status.term, node: leader.node.id, index: status.committed };
        (leader.layout.version == layout.version).then_some(at)
    }

    /// Whether those that go on have every blob that was named before this node left: until then it may hold the only copy.
    fn is_kept(&self, group: &Group, leaving: &mut BTreeMap<GroupId, u64>) -> bool {
        let leader = self.leading_peer(group.id());
        let of = |heartbeat: &Heartbeat| heartbeat.groups.iter().find(|status| status.group == group.id()).cloned();
        let Some(led) = leader.as_deref().and_then(of) else { return false };
        // What was on its way when the members changed is in the log by the time that the leader has fallen silent here.
        let last = *leaving.entry(group.id()).or_insert(led.last_log);
        let alive: Vec<u64> = led
            .voters
            .iter()
            .filter_map(|voter| self.peer(*voter))
            .map(|heartbeat| of(&heartbeat).map_or(0, |status| status.whole_to))
            .collect();
        alive.len() > led.voters.len() / 2 && alive.into_iter().all(|whole_to| whole_to >= last)
    }

    /// Leaves a group: nothing of it counts any more when this returns. Whether that went well.
    async fn remove_group(&self, group: &Arc<Group>, at: Position) -> bool {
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
            let past = Past { ballot, reached };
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
