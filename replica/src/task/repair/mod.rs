//! Fetches the blobs that an index references and this node lacks, or holds corrupt, from other nodes.
//!
//! [`Repair`](crate::custody::wanted::Repair) is the queue, [`item`] gets one blob, and this worker schedules the
//! fetches.

mod item;
pub mod rebuild;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use holdfast_cluster::worker::{Activity, Next, Throttle, Worker};
use holdfast_wire::id::{GroupId, NodeId};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, timeout};

use crate::custody::Custody;
use crate::custody::share::{self, ShareState};
use crate::custody::wanted::{RepairItem, RepairOutcome};
use crate::group::RaftGroup;

/// The number of concurrent fetches.
const PARALLEL: usize = 4;
/// The interval between checks whether an upload has arrived. It applies only while one is expected.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The delay before failed fetches are retried.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// A batch starts no more fetches after this time, so that comparisons and newly queued blobs get their turn.
const BATCH_TIME: Duration = Duration::from_secs(1);
/// The number of blobs per page when a group is compared with the disk.
const PAGE: usize = 1000;
/// Applies only to the copies of a [spare learner](is_spare). Lost redundancy is restored at full speed.
const THROTTLE: Throttle = Throttle::Proportional(1);

/// Works through the repair queue.
pub struct RepairWorker(pub Arc<Custody>);

impl Worker for RepairWorker {
    const NAME: &'static str = "repair";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        None
    }

    fn throttle(&self) -> Option<Throttle> {
        Some(THROTTLE)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let (custody, repair) = (&*self.0, &self.0.repair);
        while let Some((id, asked)) = repair.next_rescan() {
            activity.progress(format!("group {id}: comparing the index with the disk"));
            if let Ok(group) = custody.member.group(id)
                && let Err(error) = compare(custody, &group).await
            {
                tracing::warn!(group = %id, error, "failed to compare a group's blobs with the disk; will retry");
                activity.failed_in(id, error);
                sleep(RETRY_DELAY).await;
                continue;
            }
            repair.rescanned(id, asked);
        }
        for (group, blob) in custody.blobs.damaged() {
            repair.corrupted(group, blob);
        }
        let batch = repair.batch();
        if batch.is_empty() {
            return Next::Interval;
        }
        activity.progress(format!("{} queued", repair.queued()));
        match fetch_all(custody, batch, activity).await {
            RepairOutcome::Settled => {}
            RepairOutcome::Expected => sleep(POLL_INTERVAL).await,
            RepairOutcome::Failed | RepairOutcome::Unreachable | RepairOutcome::Lost => {
                drop(timeout(RETRY_DELAY, repair.work.notified()).await)
            }
        }
        Next::Now
    }

    /// Work that arrives between a round and this wait is not missed, because `notify_one` stores a permit.
    async fn wait(&mut self) {
        tokio::select! {
            () = self.0.repair.work.notified() => {}
            () = self.0.blobs.damage_found() => {}
        }
    }
}

/// Queues every blob that the group's index references and of which the disk lacks this node's share. A state that
/// needs this has not had its shared bytes counted either.
async fn compare(custody: &Custody, group: &RaftGroup) -> Result<(), String> {
    while !group.index().count_shared().map_err(|error| error.to_string())? {
        yield_now().await;
    }
    if !group.index().coding().seats.is_empty() {
        custody.blobs.sync_earlier_names().await.map_err(|error| error.to_string())?;
    }
    let mut after = None;
    loop {
        let page = group.index().reader().blob_rows(after, PAGE).map_err(|error| error.to_string())?;
        let Some((last, _)) = page.last() else { return Ok(()) };
        after = Some(*last);
        let seat = custody.seat_in(group);
        for (blob, row) in page {
            match share::inspect(custody, group.id(), blob, row, seat).await {
                ShareState::Held => {}
                ShareState::Absent | ShareState::OtherFragment => custody.repair.want(group.id(), blob),
                ShareState::Damaged => custody.repair.corrupted(group.id(), blob),
            }
        }
    }
}

/// Fetches a batch, several blobs at a time. Returns the worst outcome, which determines the pause before the next
/// batch. There is no pause if this batch ran out of time.
async fn fetch_all(custody: &Custody, mut batch: VecDeque<RepairItem>, activity: &Activity) -> RepairOutcome {
    let (mut running, end) = (FuturesUnordered::new(), Instant::now() + BATCH_TIME);
    let mut worst = RepairOutcome::Settled;
    loop {
        while running.len() < PARALLEL
            && Instant::now() < end
            && let Some(want) = batch.pop_front()
        {
            running.push(async move {
                let outcome = item::get(custody, want, is_spare(custody, want.group).then_some(THROTTLE)).await;
                custody.repair.tried(want, outcome);
                match outcome {
                    RepairOutcome::Failed => {
                        activity.failed_in(want.group, format_args!("failed to fetch blob {}", want.blob))
                    }
                    RepairOutcome::Unreachable => {
                        activity.failed_in(want.group, format_args!("no responding node has blob {}", want.blob))
                    }
                    RepairOutcome::Lost => {
                        activity.failed_in(want.group, format_args!("no node has blob {}", want.blob))
                    }
                    RepairOutcome::Settled | RepairOutcome::Expected => {}
                }
                outcome
            });
        }
        match running.next().await {
            Some(outcome) => worst = worst.max(outcome),
            None if batch.is_empty() => return worst,
            None => return RepairOutcome::Settled,
        }
    }
}

/// Whether this node is a learner that nothing waits for: the group has all its copies without it, and none of them is
/// on a node that is being drained. Client requests take priority then.
fn is_spare(custody: &Custody, group: GroupId) -> bool {
    let Ok(group) = custody.member.group(group) else { return false };
    let (voters, layout) = (group.status().voters, custody.member.layout());
    let stays = |voter: &&NodeId| custody.member.peer(**voter).is_some() && !layout.draining.contains(voter);
    // A shard that has not yet grown to the replication factor lacks no copy.
    let wanted = layout.map.group(group.id()).map_or(usize::from(layout.copies), |place| place.voters.len());
    !voters.contains(&custody.member.id()) && voters.iter().filter(stays).count() >= wanted
}
