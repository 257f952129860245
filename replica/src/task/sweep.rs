//! Deletes obsolete index rows in small batches.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Throttle};

use crate::group::RaftGroup;
use crate::index::{Index, IndexError};
use crate::worker::GroupWorker;

pub const THROTTLE: Throttle = Throttle::Fixed(Duration::from_millis(2));

/// Sweeps the indexes of the running groups.
pub struct IndexSweeper;

impl GroupWorker for IndexSweeper {
    const NAME: &'static str = "index-sweep";
    const INTERVAL: Duration = Duration::from_secs(2);
    const THROTTLE: Option<Throttle> = Some(THROTTLE);

    fn is_due(&self, group: &RaftGroup) -> bool {
        group.index().has_leftovers()
    }

    async fn work(&self, group: &Arc<RaftGroup>, activity: &Activity) {
        activity.progress(format!("group {}", group.id()));
        if let Err(error) = sweep(group.index()).await {
            tracing::warn!(group = %group.id(), %error, "failed to delete obsolete index rows; will retry");
            activity.failed_in(group.id(), error);
        }
    }
}

/// Deletes all obsolete rows of an index.
pub async fn sweep(index: &Index) -> Result<(), IndexError> {
    while index.sweep()? {
        THROTTLE.pause().await;
    }
    Ok(())
}
