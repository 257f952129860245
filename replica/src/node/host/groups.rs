//! Starts the groups that the map assigns to this node, and initializes new groups when it is this node's turn.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::heartbeat::Layout;
use holdfast_wire::histogram::Histogram;
use holdfast_wire::id::GroupId;
use holdfast_wire::transport::Client;
use tokio::sync::{Semaphore, watch};
use tokio::time::sleep;

use super::hosted::HostedGroups;
use crate::custody::missed_split::awaited_shards;
use crate::file::{Files, Lane};
use crate::format::Format;
use crate::group::{GroupParts, RaftGroup, ReadRounds, Timings};
use crate::index::{Effects, Index};
use crate::node::{NodeConfig, NodeIdentity};
use crate::raft::read_ahead::{NODE_THREADS, ReadAhead};

/// A group may have to wait for its parent or for a sweep before it can start, and no event signals that.
const INTERVAL: Duration = Duration::from_secs(2);
/// How long a voter waits for each voter before it to initialize a new group.
const INITIALIZE_STAGGER: Duration = Duration::from_secs(5);

/// Starts groups.
pub(super) struct GroupStarter {
    hosted: Arc<HostedGroups>,
    identity: NodeIdentity,
    layout: watch::Receiver<Arc<Layout>>,
    timings: Timings,
    undelete: Duration,
    rounds: ReadRounds,
    heartbeat_client: Client,
    /// Reads the log for followers that are far behind.
    log_reads: Lane,
    /// Syncs an index before its log is purged.
    index_syncs: Lane,
    read_ahead_threads: Arc<Semaphore>,
    format: Arc<Format>,
    apply_times: Arc<Histogram>,
}

impl Worker for GroupStarter {
    const NAME: &'static str = "group-start";

    fn interval(&self) -> Option<Duration> {
        Some(INTERVAL)
    }

    async fn work(&mut self, _: &Activity) -> Next {
        self.hosted.announce_splits().await;
        self.start_assigned(BTreeMap::new()).await;
        if let Err(reason) = self.replay_blocked_split().await {
            self.hosted.health.fail(reason);
        }
        Next::Interval
    }

    async fn wait(&mut self) {
        // The sender lives as long as `self.hosted`, so `changed` cannot fail.
        tokio::select! {
            _ = self.layout.changed() => {}
            () = self.hosted.split_applied.notified() => {}
        }
    }
}

impl GroupStarter {
    pub fn new(
        hosted: Arc<HostedGroups>,
        identity: NodeIdentity,
        config: &NodeConfig,
        files: &dyn Files,
        format: Arc<Format>,
        apply_times: Arc<Histogram>,
    ) -> Self {
        let (member, timings) = (&hosted.member, config.timings);
        Self {
            identity,
            layout: member.watch_layout(),
            timings,
            undelete: config.undelete,
            rounds: ReadRounds::new(
                member.id(),
                member.client().clone(),
                member.peers().clone(),
                timings.response_timeout(),
            ),
            heartbeat_client: member.client().with_own_connections(),
            log_reads: files.lane("log-read"),
            index_syncs: files.lane("index-sync"),
            read_ahead_threads: Arc::new(Semaphore::new(NODE_THREADS)),
            format,
            apply_times,
            hosted,
        }
    }

    /// Starts the groups that the log holds, that the map assigns to this node, or whose split it has missed. `opened`
    /// has indexes that are open already.
    pub async fn start_assigned(&self, mut opened: BTreeMap<GroupId, Index>) {
        let (hosted, member) = (&self.hosted, &self.hosted.member);
        let leaving = hosted.changing.lock().await;
        let layout = member.layout();
        // Other nodes rely on what the log holds, so such a group is left only after a handover.
        let here: BTreeSet<GroupId> = hosted.log.groups().into_iter().chain(hosted.unstarted()).collect();
        let assigned = layout.map.groups.iter().filter(|place| place.voters.contains(&member.id()));
        let awaited = member.groups().into_iter().flat_map(|parent| awaited_shards(member, &parent));
        for group in &here | &assigned.map(|place| place.group).chain(awaited).collect() {
            // Evaluate this for each group in turn, because its parent may have just been started.
            if member.group(group).is_err()
                && (here.contains(&group) || !layout.map.group(group).is_some_and(|place| hosted.will_split_off(place)))
                && !leaving.swept.contains(&group)
                && let Err(reason) = self.start_group(group, opened.remove(&group)).await
            {
                return hosted.health.fail(reason);
            }
        }
    }

    /// Applies a split that the map shows, but that the shard's leader on this node cannot commit. A voter that waits
    /// for the new shard takes no entries, and only this node may be left to give it that shard.
    async fn replay_blocked_split(&self) -> Result<(), String> {
        let (hosted, layout) = (&self.hosted, self.hosted.member.layout());
        for parent in hosted.member.groups() {
            let Some(split) = parent.blocked_split(&layout.map, &self.log_reads).await else { continue };
            let _changing = hosted.changing.lock().await;
            if !hosted.is_running(&parent) {
                continue;
            }

            // openraft reads the commit position only when it starts.
            let id = parent.id();
            tracing::info!(group = %id, "restarting a shard to apply a split that was committed earlier");
            hosted.stop_group(&parent).await;
            parent.commit_while_stopped(split).await.map_err(|error| format!("group {id}: {error}"))?;
            self.start_group(id, Some(parent.index().clone())).await?;
            hosted.split_applied.notify_one();
            break;
        }
        Ok(())
    }

    async fn start_group(&self, id: GroupId, opened: Option<Index>) -> Result<(), String> {
        let (hosted, member) = (&self.hosted, &self.hosted.member);
        if !hosted.log.groups().contains(&id) {
            hosted.claim_from_parent(id).map_err(|error| format!("group {id}: {error}"))?;
        }
        let split_off = hosted.split_off.lock().remove(&id);
        let index = match split_off.clone().or(opened) {
            Some(index) => index,
            None => Index::open(hosted.engine.clone(), id).map_err(|error| error.to_string())?,
        };
        index.share_buckets(&hosted.bucket_pool);
        index.set_undelete_window(self.undelete);
        let initial = self.identity.founding.as_ref().is_some_and(|founding| founding.layout.map.group(id).is_some());
        if !initial && !hosted.log.groups().contains(&id) {
            index.claim().map_err(|error| format!("group {id}: {error}"))?;
        }
        if let Some((_, at)) = index.lineage().parent {
            hosted.begin_log(&index, at).await.map_err(|error| format!("group {id}: {error}"))?;
        }
        let weak = Arc::downgrade(hosted);
        let on_effects = Arc::new(move |index: u64, effects: Effects| {
            if let Some(hosted) = weak.upgrade() {
                hosted.on_effects(id, index, effects);
            }
        });
        let identity = hosted.stamp.identity().unwrap_or_else(|| self.identity.clone());
        let (past, layout) = (identity.left.get(&id).copied(), member.watch_layout());
        let group = RaftGroup::start(GroupParts {
            id,
            past,
            own: member.id(),
            log: &hosted.log,
            read_ahead: Arc::new(ReadAhead::new(index.clone(), self.read_ahead_threads.clone())),
            index,
            client: member.client().clone(),
            heartbeat_client: self.heartbeat_client.clone(),
            peers: member.peers().clone(),
            rounds: self.rounds.clone(),
            clock: member.clock(),
            timings: self.timings,
            log_reads: self.log_reads.clone(),
            index_syncs: self.index_syncs.clone(),
            apply_times: self.apply_times.clone(),
            format: self.format.clone(),
            on_effects,
            shown: Arc::new(move |group| layout.borrow().map.group(group).is_some()),
            newborn: split_off.is_some(),
        })
        .await?;
        // The group must not be reported as complete before its stored repair queue has been read.
        member.running().insert(group.clone(), || hosted.custody.adopt(&group));
        if id == GroupId::ROOT {
            member.adopt_layout(&group.index().layout());
        }

        let token = hosted.stop.child_token();
        hosted.group_tasks.lock().insert(id, token.clone());
        let (health, watched) = (hosted.health.clone(), group.clone());
        hosted.spawn(&token, async move { health.fail(watched.supervise(|| health.notify_peers()).await) });
        let timed = group.clone();
        hosted.spawn(&token, async move { timed.timers().run().await });
        if past.is_some() {
            hosted.spawn(&token, finish_rejoining(hosted.clone(), group.clone()));
        }
        if let Some(founding) = &identity.founding
            && let Some(place) = founding.layout.map.group(id)
            && let Some(turn) = place.turn(member.id())
        {
            if turn == 0 {
                return group.initialize(&place.voters).await;
            }
            // The voter whose turn it is may have lost its disk since the bootstrap. All voters initialize with the
            // same members, so it is harmless if two do: one's entry is overwritten like any uncommitted entry.
            let (health, voters) = (hosted.health.clone(), place.voters.clone());
            hosted.spawn(&token, async move {
                sleep(INITIALIZE_STAGGER * turn).await;
                if let Err(reason) = group.initialize(&voters).await {
                    health.fail(reason);
                }
            });
        }
        Ok(())
    }
}

/// Clears the record that this node has left a group, once its log has caught up to the point where it left.
async fn finish_rejoining(hosted: Arc<HostedGroups>, rejoined: Arc<RaftGroup>) {
    let id = rejoined.id();
    if let Err(error) = rejoined.caught_up_with_past().await {
        return hosted.health.fail(format!("group {id}: {error}"));
    }
    // The record must stay if the node is leaving the group again, or has left it.
    let _unchanged = hosted.changing.lock().await;
    if hosted.is_running(&rejoined)
        && let Err(error) = hosted.stamp.come_back(id)
    {
        hosted.health.fail(format!("group {id}: {error}"));
    }
}
