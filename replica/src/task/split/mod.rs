//! Splits shards. Every replica prepares its rows and blobs ([`SplitPreparer`]). The root leader then decides when to
//! split, and publishes the new shard ([`SplitDriver`]). The state of a split is in the root group's log, so a new
//! leader continues it. Several shards prepare at once, and their halves are activated one shard after the other.

mod driver;
mod prepare;
mod schedule;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_cluster::membership::NodeLink;
use holdfast_wire::error::CallError;
use holdfast_wire::id::GroupId;
use holdfast_wire::request::{RootRefusal, TrailingField};
use holdfast_wire::split::{
    Prepared, Split, SplitGoal, SplitPoint, SplitPointQuery, SplitProgress, SplitRefusal, SplitRequest,
};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::hold::BackupHolds;
use crate::coordinator::{Coordinator, propose};
use crate::file::Lane;
use crate::index::command::{CommandOutcome, RootCommand};
use crate::index::{self, ActiveSplit};
use crate::protocol::MIDDLE;

pub use driver::SplitDriver;
pub use prepare::SplitPreparer;
pub use schedule::{SplitCandidates, SplitSchedule};

/// The interval between checks for a planned split.
const IDLE_INTERVAL: Duration = Duration::from_millis(400);
/// The interval between steps of a split, and between updates of a prepared shard.
const ACTIVE_INTERVAL: Duration = Duration::from_millis(50);
const TIMEOUT: Duration = Duration::from_secs(5);
/// Finding a shard's split point reads all of its keys.
const SPLIT_POINT_TIMEOUT: Duration = Duration::from_secs(60);

/// The state of splits on this node, and the requests that concern them.
pub struct Splitting {
    coordinator: Arc<Coordinator>,
    holds: Arc<BackupHolds>,
    /// Runs long scans of the index.
    lane: Lane,
    prepared: Mutex<BTreeMap<GroupId, (Split, Prepared)>>,
    /// What the replicas last reported for each new shard, on the root leader.
    progress: Mutex<BTreeMap<GroupId, SplitProgress>>,
    /// The new shards of committed splits whose parents have lost the plan, and must prepare again.
    unprepared: Mutex<BTreeSet<GroupId>>,
    finished: AtomicU64,
    cancelled: AtomicU64,
}

/// The splits that a node drives or drove as the root leader.
#[derive(Clone, Debug)]
pub struct SplitMetrics {
    pub running: Vec<SplitProgress>,
    pub finished: u64,
    pub cancelled: u64,
}

impl Splitting {
    pub fn new(coordinator: Arc<Coordinator>, holds: Arc<BackupHolds>, lane: Lane) -> Self {
        let (prepared, progress, unprepared, finished, cancelled) = Default::default();
        Self { coordinator, holds, lane, prepared, progress, unprepared, finished, cancelled }
    }

    pub fn metrics(&self) -> SplitMetrics {
        let leads = self.coordinator.member.group(GroupId::ROOT).is_ok_and(|root| root.leads());
        SplitMetrics {
            running: if leads { self.progress() } else { Vec::new() },
            finished: self.finished.load(Ordering::Relaxed),
            cancelled: self.cancelled.load(Ordering::Relaxed),
        }
    }

    /// How far this node has prepared a split.
    pub fn prepared(&self, split: Split) -> Prepared {
        let found = self.prepared.lock().get(&split.parent).filter(|(known, _)| *known == split).copied();
        let (_, prepared) = found.unwrap_or((split, Prepared::default()));
        Prepared { held: self.holds.is_active(), ..prepared }
    }

    /// The progress of the splits that are under way, oldest first. Only the root leader knows it.
    pub fn progress(&self) -> Vec<SplitProgress> {
        let Ok(root) = self.coordinator.member.group(GroupId::ROOT) else { return Vec::new() };
        root.index().splits_under_way().iter().map(|active| self.progress_of(active.split)).collect()
    }

    fn progress_of(&self, split: Split) -> SplitProgress {
        let reported = self.progress.lock().get(&split.child).cloned();
        reported.unwrap_or(SplitProgress { split, rows: 0, waits_for: Vec::new() })
    }

    /// Finds the point that divides a shard on this node most evenly.
    pub async fn split_point(&self, query: SplitPointQuery) -> Result<Option<SplitPoint>, CallError> {
        let reader = self.coordinator.member.group(query.shard)?.index().reader();
        let now_ms = self.coordinator.member.now_ms();
        let goal = query.goal.0.unwrap_or_default();
        let first_tracked = query.first_tracked.0.unwrap_or_default();
        let found = self.lane.run(move || index::middle(&reader, goal, first_tracked, now_ms)).await;
        found.map_err(|error| CallError::Unavailable { reason: error.to_string() })
    }

    /// Plans the split of a shard, or only computes it in a dry run. This node must lead the root group.
    pub async fn start(&self, request: SplitRequest) -> Result<Result<(Split, SplitPoint), SplitRefusal>, CallError> {
        self.start_for(request, SplitGoal::Rows).await
    }

    async fn start_for(
        &self,
        request: SplitRequest,
        goal: SplitGoal,
    ) -> Result<Result<(Split, SplitPoint), SplitRefusal>, CallError> {
        let member = &*self.coordinator.member;
        let (root, group) = (member.group(GroupId::ROOT)?, request.shard);
        if !root.leads() {
            return Err(CallError::NotLeader { leader: member.leader_of(GroupId::ROOT) });
        }
        if member.layout().map.group(group).is_none_or(|place| place.range.is_none()) {
            return Ok(Err(SplitRefusal::NoSuchShard(group)));
        }
        if let Some(shard) = root.index().split_obstacle(group) {
            return Ok(Err(SplitRefusal::UnderWay(shard)));
        }
        let first_tracked = TrailingField(Some(root.index().first_tracked_bucket()));
        let query = SplitPointQuery { shard: group, goal: TrailingField(Some(goal)), first_tracked };
        // Ask the leader, because another replica may still be empty or may not have applied the last split.
        let find = |leader: Arc<NodeLink>, within| member.call(leader.node, MIDDLE, &query, within);
        let found =
            member.router().at_leader(group, SPLIT_POINT_TIMEOUT, Instant::now() + SPLIT_POINT_TIMEOUT, find).await;
        let found = found.map_err(|error| CallError::Unavailable { reason: format!("shard {group}: {error}") })?;
        let Some(middle @ SplitPoint { at, .. }) = found else { return Ok(Err(SplitRefusal::Indivisible(group))) };
        if request.dry_run {
            return Ok(Ok((Split { parent: group, child: root.index().next_shard(), at }, middle)));
        }
        match propose(member, None, RootCommand::PlanSplit { group, at }, Instant::now() + TIMEOUT).await? {
            CommandOutcome::RootRefused(RootRefusal::Split(refusal)) => Ok(Err(refusal)),
            _ => match root.index().splits_under_way().into_iter().find(|active| active.split.parent == group) {
                Some(ActiveSplit { split, .. }) => Ok(Ok((split, middle))),
                None => Err(CallError::Unknown { reason: "the planned split has already ended".to_owned() }),
            },
        }
    }
}
