//! Fetches the blobs that the index names and this node lacks, or holds corrupt, from other nodes.
//!
//! [`wanted`] keeps track of them, [`fetch`] gets one, and this file schedules the work.

mod fetch;
mod wanted;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use holdfast_wire::id::{GroupId, NodeId};
use tokio::time::{Instant, sleep, timeout};

pub(crate) use self::fetch::{INTACT_PATH, has_sound_copy, pull};
pub use self::wanted::Repair;
use self::wanted::{RepairItem, RepairOutcome};
use crate::group::RaftGroup;
use crate::node::Host;

/// Fetches side by side.
const PARALLEL: usize = 4;
/// Between looks whether a blob has come.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Between rounds of fetches that failed.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// After this a batch begins no more fetches, so that comparisons and newly wanted blobs get their turn.
const BATCH_TIME: Duration = Duration::from_secs(1);
/// Blobs looked at in one go when a whole group is compared with the disk.
const PAGE: usize = 1000;

/// Works for ever on what is wanted.
pub async fn run(host: Arc<Host>) {
    loop {
        while let Some((id, asked)) = host.repair().next_rescan() {
            if let Ok(group) = host.group(id)
                && let Err(error) = compare(&host, &group).await
            {
                tracing::warn!(group = %group.id(), error, "the blobs of a group could not be compared with the disk");
                sleep(RETRY_DELAY).await;
                continue;
            }
            host.repair().rescanned(id, asked);
        }
        for (group, blob) in host.blobs().damaged() {
            host.repair().corrupted(group, blob);
        }
        let batch = host.repair().batch();
        if batch.is_empty() {
            // Work may come between the look and the wait: the permit of `notify_one` is kept.
            tokio::select! {
                () = host.repair().work.notified() => {}
                () = host.blobs().damage_found() => {}
            }
            continue;
        }
        match fetch_all(&host, batch).await {
            RepairOutcome::Settled => {}
            RepairOutcome::Expected => sleep(POLL_INTERVAL).await,
            RepairOutcome::Failed | RepairOutcome::Lost => {
                drop(timeout(RETRY_DELAY, host.repair().work.notified()).await)
            }
        }
    }
}

/// Wants every blob that the group's index names and the disk lacks.
async fn compare(host: &Host, group: &RaftGroup) -> Result<(), String> {
    let mut after = None;
    loop {
        let page = group.index().blobs(after, PAGE).map_err(|error| error.to_string())?;
        let Some((last, _)) = page.last() else { return Ok(()) };
        after = Some(*last);
        for (blob, len) in page {
            match host.blobs().durable_len(group.id(), blob).await {
                Ok(Some(held)) if held == len => {}
                Ok(None) => host.repair().want(group.id(), blob),
                Ok(Some(_)) | Err(_) => host.repair().corrupted(group.id(), blob),
            }
        }
    }
}

/// Fetches a batch, some at a time. Returns the worst outcome, which decides the pause before the next batch; there is no
/// pause if the time was too short for this one.
async fn fetch_all(host: &Host, mut batch: VecDeque<RepairItem>) -> RepairOutcome {
    let (mut running, end) = (FuturesUnordered::new(), Instant::now() + BATCH_TIME);
    let mut worst = RepairOutcome::Settled;
    loop {
        while running.len() < PARALLEL
            && Instant::now() < end
            && let Some(want) = batch.pop_front()
        {
            running.push(async move {
                let outcome = fetch::get(host, want, is_spare(host, want.group)).await;
                host.repair().tried(want, outcome);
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

/// Whether this node is a learner that nobody is waiting for: the group has all its copies without it, and none of them is
/// on a node that is being drained. Clients go first then.
fn is_spare(host: &Host, group: GroupId) -> bool {
    let Ok(group) = host.group(group) else { return false };
    let (voters, layout) = (group.status().voters, host.layout().borrow().clone());
    let stays = |voter: &&NodeId| host.peer(**voter).is_some() && !layout.draining.contains(voter);
    !voters.contains(&host.id()) && voters.iter().filter(stays).count() >= usize::from(layout.copies)
}
