//! Starts the groups that the map gives to this node, and initializes new ones when it is this node's turn.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::id::GroupId;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::Host;
use crate::group::{GroupParts, RaftGroup};
use crate::index::{Effects, Index};

/// How long a voter waits for each one before it to begin a new group.
const INITIALIZE_STAGGER: Duration = Duration::from_secs(5);

impl Host {
    /// The indexes of the log's groups, read while the node has to be silent anyway. Left to the start of its group is one that
    /// fails, and an empty one, which its parent may still fill by replaying a split.
    pub(super) fn open_indexes(&self) -> BTreeMap<GroupId, Index> {
        let opened = self.log.groups().into_iter().filter_map(|group| Index::open(self.engine.clone(), group).ok());
        opened.filter(|index| index.applied().position.is_some()).map(|index| (index.group(), index)).collect()
    }

    /// Starts the groups that the map gives to this node.
    pub(super) async fn follow_layout(
        self: &Arc<Self>,
        mut opened: BTreeMap<GroupId, Index>,
        tasks: &TaskTracker,
        stop: &CancellationToken,
    ) {
        let leaving = self.changing.lock().await;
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
        if let Some((_, at)) = index.lineage().parent {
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
        let group = RaftGroup::start(GroupParts {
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
            apply_times: self.apply_times.clone(),
            format: self.format.clone(),
            on_effects,
            shown: self.shown(),
            newborn: newborn.is_some(),
        })
        .await?;
        {
            // Under one lock, or the group could be reported as whole before it has been compared with the disk. A newborn
            // is compared too: it lacks what its parent lacked here.
            let mut groups = self.groups.write();
            groups.insert(id, group.clone());
            self.tasks.repair.rescan(id);
        }
        if id == GroupId::ROOT {
            self.hear_layout(&group.index().layout());
        }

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
                sleep(INITIALIZE_STAGGER * turn).await;
                if let Err(reason) = group.initialize(&voters).await {
                    host.fail(reason);
                }
            }));
        }
        Ok(())
    }
}
