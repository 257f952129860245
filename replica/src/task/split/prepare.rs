//! Prepares this node's replica of a shard for a split: it copies rows and links blobs for the new shard.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Throttle};
use holdfast_wire::bucket::AckMode;
use holdfast_wire::split::{Prepared, Split};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

use super::{ACTIVE_INTERVAL, IDLE_INTERVAL, Splitting, TIMEOUT};
use crate::custody::{Custody, proof};
use crate::group::RaftGroup;
use crate::index::command::Command;
use crate::worker::GroupWorker;

const RETRY_DELAY: Duration = Duration::from_secs(10);
/// The interval at which a shard's leader asks whether the root group has cancelled the split.
const CANCELLATION_INTERVAL: Duration = Duration::from_secs(10);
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
        group.index().planned().is_some() || group.index().has_halves()
    }

    async fn work(&self, group: &Arc<RaftGroup>, activity: &Activity) {
        let worked = match group.index().planned() {
            Some(split) => self.prepare(group, split, activity).await,
            // The halves of a cancelled split would keep every later write in memory.
            None => self.step(group).await.map(drop),
        };
        if let Err(error) = worked {
            tracing::warn!(group = %group.id(), error, "failed to prepare a shard for its split; will retry");
            activity.failed_in(group.id(), error);
            sleep(RETRY_DELAY).await;
        }
        self.splitting.prepared.lock().remove(&group.id());
    }
}

impl SplitPreparer {
    /// A late command of a former root leader can plan a split that has been cancelled. The plan would block erasure
    /// coding and changes of voters for good.
    async fn drop_if_cancelled(&self, group: &RaftGroup, split: Split) -> Result<(), String> {
        if !group.leads() || proof::split_cancelled(&self.custody, split.child).await.is_none() {
            return Ok(());
        }

        let command = Command::DropSplit { child: split.child };
        let dropped = group.propose(None, command, AckMode::Majority, Instant::now() + TIMEOUT).await;
        dropped.map(drop).map_err(|error| error.to_string())
    }

    /// This may read rows and bodies from the disk.
    async fn step(&self, group: &RaftGroup) -> Result<Option<Prepared>, String> {
        let index = group.index().clone();
        self.splitting.lane.run(move || index.prepare()).await.map_err(|error| error.to_string())
    }

    async fn prepare(&self, group: &RaftGroup, split: Split, activity: &Activity) -> Result<(), String> {
        self.custody.blobs.note_parent(split.child, split.parent);
        let (mut blobs, mut flushed) = (Vec::new(), false);
        let mut next_question = Instant::now();
        while group.index().planned() == Some(split) {
            if Instant::now() >= next_question {
                self.drop_if_cancelled(group, split).await?;
                next_question = Instant::now() + CANCELLATION_INTERVAL;
            }

            // A full disk can get relief only after a split.
            self.custody.blobs.check_space_within_reserve().map_err(|error| error.to_string())?;
            let began = Instant::now();
            let Some(prepared) = self.step(group).await? else { break };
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
            self.custody.blobs.share(split.child, blobs).await.map_err(|error| error.to_string())?;
        }
        Ok(())
    }
}
