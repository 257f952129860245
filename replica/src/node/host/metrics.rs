//! What a node counts.

use holdfast_wire::deleted::RetainedUsage;
use holdfast_wire::due::LifecycleReport;
use holdfast_wire::heartbeat::Heartbeat;
use holdfast_wire::histogram::HistogramCounts;
use holdfast_wire::scrub::{ScrubCommand, ScrubState};

use super::Host;
use crate::blob::BlobStats;
use crate::index::engine::EngineStats;
use crate::log::LogStats;
use crate::node::usage::BucketMetrics;

/// A node's numbers.
#[derive(Clone, Debug)]
pub struct NodeMetrics {
    /// As its heartbeat says.
    pub heartbeat: Heartbeat,
    /// The log's.
    pub log: LogStats,
    /// The blobs'.
    pub blobs: BlobStats,
    /// The engine's.
    pub engine: EngineStats,
    /// How long log entries took to apply.
    pub apply_times: HistogramCounts,
    /// Blobs that are waited for.
    pub missing_blobs: u64,
    /// Blobs fetched from other nodes since the start.
    pub repaired_blobs: u64,
    /// What the node keeps of objects that are gone.
    pub kept: RetainedUsage,
    /// Objects let go of since the start that could have been brought back, in the groups that this node led.
    pub forgotten: u64,
    /// Blobs reclaimed since the start that nothing named any more.
    pub collected_blobs: u64,
    /// Blobs reclaimed since the start that nothing ever named.
    pub collected_orphans: u64,
    /// The 99th percentile of the log's syncs while the disk is slow, microseconds; 0 while it is not.
    pub slow_disk_us: u64,
    /// Leaderships given away since the start because the disk was slow.
    pub handed_over: u64,
    /// The scrub under way and the last one.
    pub scrub: ScrubState,
    /// What lifecycle rules made go since the start, in the groups that this node led.
    pub lifecycle: LifecycleReport,
    /// What buckets hold in the shards that it leads.
    pub buckets: BucketMetrics,
}

impl Host {
    fn kept(&self) -> RetainedUsage {
        self.groups().iter().map(|group| group.index().kept()).fold(RetainedUsage::default(), |sum, kept| {
            RetainedUsage { objects: sum.objects + kept.objects, bytes: sum.bytes + kept.bytes }
        })
    }

    /// The node's numbers.
    pub fn metrics(&self) -> NodeMetrics {
        NodeMetrics {
            heartbeat: self.heartbeat(),
            log: self.log.stats(),
            blobs: self.blobs.stats(),
            engine: self.engine.stats(),
            apply_times: self.apply_times.counts(),
            missing_blobs: self.groups().iter().map(|group| self.tasks.repair.missing(group.id())).sum(),
            repaired_blobs: self.tasks.repair.fetched(),
            kept: self.kept(),
            forgotten: self.tasks.collected.forgotten(),
            collected_blobs: self.tasks.collected.trash(),
            collected_orphans: self.tasks.collected.orphans(),
            slow_disk_us: self.tasks.slow_disk.p99_us(),
            handed_over: self.tasks.slow_disk.handed_over(),
            scrub: self.tasks.scrub.obey(ScrubCommand::Status, 0),
            lifecycle: self.tasks.lifecycle.report(),
            buckets: self.bucket_metrics(),
        }
    }
}
