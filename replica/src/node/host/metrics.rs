//! A node's metrics.

use std::sync::atomic::Ordering;

use holdfast_wire::deleted::RetainedUsage;
use holdfast_wire::due::LifecycleReport;
use holdfast_wire::heartbeat::Heartbeat;
use holdfast_wire::histogram::HistogramCounts;
use holdfast_wire::scrub::{ScrubCommand, ScrubState};

use super::Host;
use crate::blob::BlobStats;
use crate::erasure::outcomes::UploadStats;
use crate::index::engine::EngineStats;
use crate::log::LogStats;
use crate::node::usage::BucketMetrics;
use crate::task::split::SplitMetrics;

/// A snapshot of a node's metrics. Counters start at zero when the node starts.
#[derive(Clone, Debug)]
pub struct NodeMetrics {
    pub heartbeat: Heartbeat,
    pub log: LogStats,
    pub blobs: BlobStats,
    pub uploads: UploadStats,
    /// How long the syncs of blob files took.
    pub blob_sync_times: HistogramCounts,
    pub engine: EngineStats,
    /// How long log entries took to apply.
    pub apply_times: HistogramCounts,
    /// Blobs that the node lacks or holds corrupt.
    pub missing_blobs: u64,
    /// Blobs fetched from other nodes.
    pub repaired_blobs: u64,
    /// Deleted objects that are retained for undelete.
    pub kept: RetainedUsage,
    /// Deleted objects that were purged, in the groups that this node led.
    pub forgotten: u64,
    /// Blobs that were deleted because nothing referenced them any more.
    pub collected_blobs: u64,
    /// Blobs that were deleted because nothing ever referenced them.
    pub collected_orphans: u64,
    /// The wait for a write or sync in microseconds while the disk is slow, and 0 otherwise.
    pub slow_disk_us: u64,
    /// Leaderships transferred because the disk was slow.
    pub handed_over: u64,
    /// The bytes received and returned in tests of links.
    pub link_test_bytes: u64,
    /// The running scrub and the last completed one.
    pub scrub: ScrubState,
    /// What lifecycle rules have removed, in the groups that this node led.
    pub lifecycle: LifecycleReport,
    /// Bucket usage in the shards that this node leads.
    pub buckets: BucketMetrics,
    pub splits: SplitMetrics,
}

impl Host {
    fn kept(&self) -> RetainedUsage {
        self.groups().iter().map(|group| group.index().kept()).fold(RetainedUsage::default(), |sum, kept| {
            RetainedUsage { objects: sum.objects + kept.objects, bytes: sum.bytes + kept.bytes }
        })
    }

    /// Takes a snapshot of the node's metrics.
    pub fn metrics(&self) -> NodeMetrics {
        let (handler, repair) = (&self.handler, &self.handler.custody.repair);
        NodeMetrics {
            heartbeat: handler.reporter.heartbeat(),
            log: handler.log.stats(),
            blobs: self.blobs().stats(),
            uploads: handler.erasure.outcomes.stats(),
            blob_sync_times: self.blobs().sync_times(),
            engine: self.hosted.engine.stats(),
            apply_times: self.apply_times.counts(),
            missing_blobs: self.groups().iter().map(|group| repair.missing(group.id())).sum(),
            repaired_blobs: repair.fetched(),
            kept: self.kept(),
            forgotten: self.gc_stats.forgotten(),
            collected_blobs: self.gc_stats.trash(),
            collected_orphans: self.gc_stats.orphans(),
            slow_disk_us: handler.health.slow_sync_us(),
            handed_over: self.slow_disk_transfers.load(Ordering::Relaxed),
            link_test_bytes: handler.health.link_test_bytes.load(Ordering::Relaxed),
            scrub: handler.scrub.execute(ScrubCommand::Status),
            lifecycle: handler.lifecycle.report(),
            buckets: self.bucket_metrics(),
            splits: handler.splitting.metrics(),
        }
    }
}
