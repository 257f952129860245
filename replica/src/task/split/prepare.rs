//! Prepares this node's replica of a shard for a split: it copies rows and links blobs for the new shard.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Throttle};
use holdfast_wire::bucket::AckMode;
use holdfast_wire::split::Split;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

use super::{ACTIVE_INTERVAL, IDLE_INTERVAL, Splitting, TIMEOUT};
use crate::custody::{Custody, proof};
use crate::group::RaftGroup;
use crate::index::command::Command;
use crate::worker::GroupWorker;

const RETRY_DELAY: Duration = Duration::from_secs(10);
/// A root leader asks about its splits several times a second.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);
const THROTTLE: Throttle = Throttle::Proportional(3);
/// The number of blobs that are linked at once.
const LINK_BATCH_SIZE: usize = 4096;

/// Prepares the shards on this node that have a planned split.
pub struct SplitPreparer {
    pub splitting: Arc<Splitting>,
    pub custody: Arc<Custody>,
}

impl GroupWorker for SplitPreparer {
    const NAME: &'static str = "split-prepare";
    const INTERVAL: Duration = IDLE_INTERVAL;
    const THROTTLE: Option<Throttle> = Some(THROTTLE);

    fn is_due(&self, group: &RaftGroup) -> bool {
        group.index().planned().is_some()
    }

    async fn work(&self, group: &Arc<RaftGroup>, activity: &Activity) {
        let Some(split) = group.index().planned() else { return };
        if let Err(error) = self.prepare(group, split, activity).await {
            tracing::warn!(group = %group.id(), error, "failed to prepare a shard for its split; will retry");
            activity.failed_in(group.id(), error);
            sleep(RETRY_DELAY).await;
        }
        self.splitting.prepared.lock().remove(&group.id());
    }
}

impl SplitPreparer {
    /// A late command of a former root leader can plan a split that has been cancelled. The plan would block erasure
    /// coding and changes of voters for good. If the split is still wanted, the root leader plans it again.
    async fn drop_if_forgotten(&self, group: &RaftGroup, split: Split) -> Result<(), String> {
        let asked_at = {
            let mut asked = self.splitting.asked.lock();
            asked.retain(|parent, (known, _)| *parent != split.parent || *known == split);
            asked.entry(split.parent).or_insert_with(|| (split, Instant::now())).1
        };
        if !group.leads() || asked_at.elapsed() < FORGOTTEN_AFTER {
            return Ok(());
        }

        let command = Command::DropSplit { child: split.child };
        let dropped = group.propose(None, command, AckMode::Majority, Instant::now() + TIMEOUT).await;
        dropped.map(drop).map_err(|error| error.to_string())
    }

    async fn prepare(&self, group: &RaftGroup, split: Split, activity: &Activity) -> Result<(), String> {
        self.custody.blobs.note_parent(split.child, split.parent);
        let (mut blobs, mut flushed) = (Vec::new(), false);
        while group.index().planned() == Some(split) {
            self.drop_if_forgotten(group, split).await?;
            // A full disk can get relief only after a split.
            self.custody.blobs.check_space_within_reserve().map_err(|error| error.to_string())?;
            let began = Instant::now();
            // This may read rows and bodies from the disk.
            let index = group.index().clone();
            let prepared = self.splitting.lane.run(move || index.prepare()).await;
            let Some(prepared) = prepared.map_err(|error| error.to_string())? else { break };
            blobs.append(&mut group.index().to_be_shared());
            if blobs.len() >= LINK_BATCH_SIZE || prepared.ready && !blobs.is_empty() {
                let together = std::mem::take(&mut blobs);
                self.custody.blobs.share(split.child, together).await.map_err(|error| error.to_string())?;
            }
            if prepared.ready && !std::mem::replace(&mut flushed, true) {
                // The split blocks clients while it syncs, so the copied rows are synced beforehand.
                let index = group.index().clone();
                self.splitting.lane.run(move || index.persist()).await.map_err(|error| error.to_string())?;
            }
            self.splitting.prepared.lock().insert(split.parent, (split, prepared));
            activity.progress(format!("group {}: prepared {} rows", group.id(), prepared.rows));
            match group.index().is_catching_up() {
                true => yield_now().await,
                false if prepared.ready => sleep(ACTIVE_INTERVAL).await,
                false => THROTTLE.pause_after(began, 0).await,
            }
        }
        if group.index().lineage().child == Some(split.child) {
            return self.custody.blobs.share(split.child, blobs).await.map_err(|error| error.to_string());
        }
        if let Some(proof) = proof::split_abandoned(&self.custody, group, split) {
            tracing::info!(group = %group.id(), "the split was cancelled; deleting its links");
            self.custody.blobs.delete(proof).await.map_err(|error| error.to_string())?;
        }
        Ok(())
    }
}
