//! Drives the splits that the root group has planned: waits until the replicas are prepared, splits the shard, and adds
//! the new shard to the map.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::error::CallError;
use holdfast_wire::format::KEPT_HALF_FORMAT;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::split::{Split, SplitProgress};
use tokio::time::{Instant, sleep, timeout};

use super::{ACTIVE_INTERVAL, IDLE_INTERVAL, Splitting, TIMEOUT};
use crate::coordinator::{propose, push};
use crate::index::ActiveSplit;
use crate::index::command::{Command, CommandOutcome, RootCommand};
use crate::member::Member;
use crate::protocol::PREPARED;

/// A split that makes no progress for this long is cancelled.
const STALL_TIMEOUT: Duration = Duration::from_secs(if cfg!(test) { 8 } else { 600 });
/// How long a committed split waits for a majority of the new shard, if it could also end without one.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(10);

/// Drives splits while this node leads the root group.
pub struct SplitDriver {
    splitting: Arc<Splitting>,
    /// The progress towards each new shard, and when that last changed.
    last_progress: BTreeMap<GroupId, (SplitProgress, Instant)>,
}

impl SplitDriver {
    pub fn new(splitting: Arc<Splitting>) -> Self {
        Self { splitting, last_progress: BTreeMap::new() }
    }

    /// Records the progress of the splits that are under way, and forgets all others.
    fn note_progress(&mut self, under_way: &[ActiveSplit]) {
        let mut earlier = std::mem::take(&mut self.last_progress);
        for active in under_way {
            let progress = self.splitting.progress_of(active.split);
            let unchanged = earlier.remove(&active.split.child).filter(|(known, _)| *known == progress);
            self.last_progress.insert(active.split.child, unchanged.unwrap_or_else(|| (progress, Instant::now())));
        }
        self.splitting.progress.lock().retain(|child, _| self.last_progress.contains_key(child));
        self.splitting.unprepared.lock().retain(|child| self.last_progress.contains_key(child));
    }

    fn time_without_progress(&self, child: GroupId) -> Duration {
        self.last_progress.get(&child).map_or(Duration::ZERO, |(_, since)| since.elapsed())
    }

    async fn step(&self, active: ActiveSplit, activity: &Activity) {
        let Split { parent, child, .. } = active.split;
        activity.progress(format!("splitting shard {child} off shard {parent}"));

        match timeout(TIMEOUT, advance(&self.splitting, active, self.time_without_progress(child))).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                tracing::debug!(%child, %error, "a step of a split failed; will retry");
                activity.failed_in(parent, error);
            }
            Err(_) => {
                tracing::info!(%child, "a step of a split timed out; will retry");
                activity.failed_in(parent, "a step of the split timed out");
            }
        }
    }
}

impl Worker for SplitDriver {
    const NAME: &'static str = "split";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        Some(IDLE_INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let root = self.splitting.coordinator.member.group(GroupId::ROOT).ok().filter(|root| root.leads());
        let mut under_way = root.map(|root| root.index().splits_under_way()).unwrap_or_default();
        self.note_progress(&under_way);
        if under_way.is_empty() {
            return Next::Interval;
        }

        // Bucket operations wait for a committed split, and no other split can be committed before it has ended.
        if under_way.iter().any(ActiveSplit::is_committed) {
            // Stalled splits are still cancelled, because they keep their shards from being repaired.
            let is_stalled = |child| self.time_without_progress(child) > STALL_TIMEOUT;
            under_way.retain(|active| active.is_committed() || is_stalled(active.split.child));
        }
        join_all(under_way.into_iter().map(|active| self.step(active, activity))).await;
        sleep(ACTIVE_INTERVAL).await;
        Next::Now
    }
}

async fn advance(
    splitting: &Splitting,
    ActiveSplit { split, round }: ActiveSplit,
    without_progress: Duration,
) -> Result<(), CallError> {
    let member = &*splitting.coordinator.member;
    let Split { parent, child, .. } = split;
    let deadline = Instant::now() + TIMEOUT;
    let is_committed = round > 0;
    let give_up = without_progress > STALL_TIMEOUT;
    let must_prepare = splitting.unprepared.lock().contains(&child) && hosts_of(member, child).is_empty();
    if is_committed && !must_prepare {
        let _exclusive = splitting.coordinator.lock_shards().await;
        if without_progress > MAJORITY_TIMEOUT && can_fill_majority(member, split)? {
            tracing::info!(%parent, %child, "ending a split, so that its voters can get the new shard by snapshot");
            return end(splitting, split, Instant::now() - without_progress, deadline).await;
        }
        return cut(splitting, split, deadline).await;
    }
    let planned = push(member, parent, &Command::PlanSplit(split), deadline).await?;
    if !is_committed && (give_up || planned == CommandOutcome::None) {
        tracing::info!(%parent, %child, "cancelling a split");
        push(member, parent, &Command::DropSplit { child }, deadline).await?;
        propose(member, None, RootCommand::DropSplit { child }, deadline).await?;
        splitting.cancelled.fetch_add(1, Ordering::Relaxed);
        return Ok(());
    }
    let voters = voters_of(member, parent);
    // A live voter may not run the shard, if it has missed the split that created it and is being replaced.
    let hosts = hosts_of(member, parent);
    let asked = voters.iter().filter(|voter| hosts.contains(voter)).map(|voter| async move {
        member.call(*voter, PREPARED, &split, TIMEOUT).await.map(|prepared| (*voter, prepared))
    });
    let answers = join_all(asked).await.into_iter().collect::<Result<Vec<_>, _>>()?;
    let ready: Vec<NodeId> = answers.iter().filter(|(_, how)| how.ready && !how.held).map(|(node, _)| *node).collect();
    let rows = answers.iter().map(|(_, how)| how.rows).min().unwrap_or_default();
    let waits_for = answers.iter().filter(|(node, _)| !ready.contains(node)).map(|(node, _)| *node).collect();
    splitting.progress.lock().insert(child, SplitProgress { split, rows, waits_for });
    // A committed split cannot be cancelled, so it does not wait for a stalled voter.
    if ready.len() < answers.len() && !give_up || !is_majority(&voters, &ready) {
        return Ok(());
    }
    // From here on, no command goes to all shards until the map lists the new one.
    let _exclusive = splitting.coordinator.lock_shards().await;
    splitting.unprepared.lock().remove(&child);
    if !is_committed {
        propose(member, None, RootCommand::CutSplit { child }, deadline).await?;
    }
    cut(splitting, split, deadline).await
}

/// A group's voters as its leader reports them; empty while no leader is known. The map only has the voters that the
/// group is moving to.
fn voters_of(member: &Member, group: GroupId) -> Vec<NodeId> {
    let view = member.view();
    let status = view.leader(group).and_then(|leader| view.node(leader.node)?.status(group));
    status.map(|status| status.voters.clone()).unwrap_or_default()
}

/// The nodes that run a group.
fn hosts_of(member: &Member, group: GroupId) -> Vec<NodeId> {
    let mut hosts = member.peers_in(group);
    hosts.extend(member.group(group).is_ok().then_some(member.id()));
    hosts
}

fn is_majority(voters: &[NodeId], some: &[NodeId]) -> bool {
    2 * voters.iter().filter(|voter| some.contains(voter)).count() > voters.len()
}

/// Whether a live voter has the new shard, and a majority of its voters runs the parent. Those that need a snapshot get
/// neither shard until the map lists the new one, so the split cannot wait for them.
fn can_fill_majority(member: &Member, split: Split) -> Result<bool, CallError> {
    // A node of release 0.3.0 would install the parent's snapshot first, and discard the moved half.
    holdfast_wire::needed_for_protocol!(5);
    if member.group(GroupId::ROOT)?.index().format() < KEPT_HALF_FORMAT {
        return Ok(false);
    }

    let view = member.view();
    let parent_hosts = hosts_of(member, split.parent);
    let can_fill = |host: NodeId| {
        let status = view.node(host).and_then(|node| node.status(split.child));
        status.is_some_and(|status| status.voters.contains(&host) && is_majority(&status.voters, &parent_hosts))
    };
    Ok(hosts_of(member, split.child).into_iter().any(can_fill))
}

/// Splits the shard, and updates the map once a majority runs the new shard.
async fn cut(splitting: &Splitting, split: Split, deadline: Instant) -> Result<(), CallError> {
    let member = &*splitting.coordinator.member;
    let Split { parent, child, .. } = split;
    let root = member.group(GroupId::ROOT)?;
    let active = root.index().splits_under_way().into_iter().find(|active| active.split == split);
    let Some(ActiveSplit { round: round @ 1.., .. }) = active else { return Ok(()) };
    let began = Instant::now();
    if push(member, parent, &Command::Split { child, round }, deadline).await? != CommandOutcome::Done {
        // A former root leader has cancelled the split in the shard, but too late for the root group.
        splitting.unprepared.lock().insert(child);
        return Err(CallError::Unavailable { reason: format!("shard {parent} has no planned split") });
    }
    loop {
        if is_majority(&voters_of(member, child), &hosts_of(member, child)) {
            break;
        }
        if Instant::now() >= deadline {
            return Err(CallError::Unavailable { reason: format!("shard {child} has no majority yet") });
        }
        sleep(Duration::from_millis(1)).await;
    }
    end(splitting, split, began, deadline).await
}

/// Adds the new shard to the map.
async fn end(splitting: &Splitting, split: Split, began: Instant, deadline: Instant) -> Result<(), CallError> {
    let Split { parent, child, .. } = split;
    propose(&splitting.coordinator.member, None, RootCommand::EndSplit { child }, deadline).await?;
    splitting.finished.fetch_add(1, Ordering::Relaxed);
    tracing::info!(%parent, %child, ms = began.elapsed().as_millis() as u64, "finished splitting a shard");
    Ok(())
}
