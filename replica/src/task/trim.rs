//! Limits the size of the log. When a group holds more than its share, its index is synced and the entries that the
//! index covers are purged, except for a tail for followers that lag slightly.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::Activity;

use crate::blob::BlobStore;
use crate::group::RaftGroup;
use crate::member::{Groups, NodeHealth};
use crate::worker::GroupWorker;

/// Trims the log of every group, and stops the node if the blob store has failed to sync.
pub struct LogTrimmer {
    pub groups: Groups,
    pub blobs: BlobStore,
    pub health: Arc<NodeHealth>,
    /// The bytes to retain, over all groups.
    pub retain_bytes: u64,
    /// The entries to retain per group.
    pub retain_entries: u64,
}

impl LogTrimmer {
    fn retention(&self) -> LogRetention {
        LogRetention { bytes: self.retain_bytes / self.groups.count().max(1) as u64, entries: self.retain_entries }
    }
}

impl GroupWorker for LogTrimmer {
    const NAME: &'static str = "log-trim";
    const INTERVAL: Duration = Duration::from_secs(2);

    fn is_due(&self, group: &RaftGroup) -> bool {
        self.blobs.has_failed() || purge_point(group, &self.retention()).is_some()
    }

    async fn work(&self, group: &Arc<RaftGroup>, activity: &Activity) {
        if let Some(reason) = self.blobs.failure() {
            return self.health.fail(reason);
        }
        let Some(upto) = purge_point(group, &self.retention()) else { return };
        activity.progress(format!("group {}: purging up to entry {upto}", group.id()));
        if let Err(error) = group.snapshot_and_purge(upto).await {
            tracing::warn!(group = %group.id(), error, "failed to trim the log; will retry");
            activity.failed_in(group.id(), error);
        }
    }
}

/// How much of its log one group retains.
struct LogRetention {
    bytes: u64,
    entries: u64,
}

/// The index up to which to purge, if the group holds twice what it retains. About the retained amount remains
/// afterwards.
fn purge_point(group: &RaftGroup, keep: &LogRetention) -> Option<u64> {
    let state = group.log().state();
    let last = state.last?.index;
    let purged = state.purged.map_or(0, |position| position.index);
    let entries = last - purged;
    let bytes = group.log().retained_bytes();
    if entries <= 2 * keep.entries && bytes <= 2 * keep.bytes {
        return None;
    }
    let by_bytes = (entries as u128 * u128::from(keep.bytes) / u128::from(bytes.max(1))) as u64;
    let stay = keep.entries.min(by_bytes);
    let upto = (last - stay.min(entries)).min(group.applied());
    (upto > purged).then_some(upto)
}
