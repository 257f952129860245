//! The metrics of the storage nodes in this process.

use std::fmt;

use holdfast_replica::node::NodeMetrics;
use holdfast_wire::histogram::HistogramCounts;
use holdfast_wire::metrics::MetricsPage;
use holdfast_wire::usage::{Quota, Usage};

/// The name of a metric, its help text, and a function that reads its value.
type Metric<Source, Value = u64> = (&'static str, &'static str, fn(&Source) -> Value);

const COUNTERS: &[Metric<NodeMetrics>] = &[
    ("holdfast_log_syncs_total", "Raft log syncs.", |m| m.log.syncs),
    ("holdfast_log_written_bytes_total", "Bytes written to the log.", |m| m.log.bytes_written),
    ("holdfast_log_entries_total", "Entries written to the log.", |m| m.log.entries),
    ("holdfast_blob_syncs_total", "Syncs of blobs and their directories.", |m| m.blobs.syncs),
    ("holdfast_blob_written_bytes_total", "Bytes written to blobs.", |m| m.blobs.bytes_written),
    ("holdfast_blob_read_bytes_total", "Verified bytes read from blobs.", |m| m.blobs.bytes_read),
    ("holdfast_blob_finished_total", "Blobs written completely.", |m| m.blobs.finished),
    ("holdfast_blob_discarded_total", "Blobs discarded before completion.", |m| m.blobs.discarded),
    ("holdfast_blob_corrupt_blocks_total", "Corrupt blocks detected.", |m| m.blobs.corrupt_blocks),
    ("holdfast_blob_repaired_total", "Corrupt blob copies repaired.", |m| m.blobs.repaired),
    ("holdfast_blob_refused_total", "Blobs rejected for lack of space.", |m| m.blobs.refused),
    ("holdfast_blob_followers_dropped_total", "Followers dropped from uploads.", |m| m.blobs.followers_dropped),
    ("holdfast_blob_fragment_uploads_total", "Uploads stored as fragments.", |m| m.uploads.coded),
    ("holdfast_blob_fragment_fallbacks_total", "Uploads of fragments that fell back to copies.", |m| {
        m.uploads.fallbacks
    }),
    ("holdfast_lifecycle_objects_total", "Objects that lifecycle rules expired.", |m| m.lifecycle.objects),
    ("holdfast_lifecycle_versions_total", "Noncurrent versions that lifecycle rules removed.", |m| {
        m.lifecycle.versions
    }),
    ("holdfast_lifecycle_markers_total", "Delete markers that lifecycle rules removed.", |m| m.lifecycle.markers),
    ("holdfast_lifecycle_uploads_total", "Uploads that lifecycle rules aborted.", |m| m.lifecycle.uploads),
    ("holdfast_blob_fetched_total", "Blobs fetched from other nodes.", |m| m.repaired_blobs),
    ("holdfast_undelete_forgotten_total", "Undelete entries purged, in groups that the node leads.", |m| m.forgotten),
    ("holdfast_collect_blobs_total", "Blobs garbage-collected after their last reference was removed.", |m| {
        m.collected_blobs
    }),
    ("holdfast_collect_orphans_total", "Orphaned blobs garbage-collected that were never referenced.", |m| {
        m.collected_orphans
    }),
    ("holdfast_disk_slow_handovers_total", "Leadership transfers caused by a slow disk.", |m| m.handed_over),
    ("holdfast_link_test_bytes_total", "Bytes received and returned in tests of links.", |m| m.link_test_bytes),
    ("holdfast_split_finished_total", "Shard splits that the node finished as the root leader.", |m| m.splits.finished),
    ("holdfast_split_cancelled_total", "Shard splits that the node cancelled as the root leader.", |m| {
        m.splits.cancelled
    }),
];

const GAUGES: &[Metric<NodeMetrics>] = &[
    ("holdfast_log_retained_bytes", "Size of the retained log segments.", |m| m.log.retained_bytes),
    ("holdfast_blob_missing", "Blobs that the node lacks, including unreadable ones.", |m| m.missing_blobs),
    ("holdfast_lifecycle_last_seconds", "Last time a lifecycle action was due, Unix time; 0 if never.", |m| {
        m.lifecycle.last_ms / 1000
    }),
    ("holdfast_undelete_objects", "Deleted or overwritten objects that can be restored.", |m| m.kept.objects),
    ("holdfast_undelete_bytes", "Bytes retained for undelete.", |m| m.kept.bytes),
    ("holdfast_history_bytes", "Bytes of all histories, in the shards that the node leads.", |m| {
        m.buckets.history_bytes.values().sum()
    }),
    ("holdfast_disk_slow_microseconds", "Latency of writes and syncs while the disk is slow, otherwise 0.", |m| {
        m.slow_disk_us
    }),
    ("holdfast_scrub_running", "Whether a scrub is running.", |m| u64::from(m.scrub.running.is_some())),
    ("holdfast_scrub_last_finished_seconds", "End of the last scrub, Unix time; 0 if never.", |m| {
        m.scrub.last.map_or(0, |last| last.finished_ms / 1000)
    }),
    ("holdfast_scrub_last_corrupt", "Corrupt blob copies found by the last scrub.", |m| {
        m.scrub.last.map_or(0, |last| last.corrupt)
    }),
    ("holdfast_scrub_last_damaged", "Damaged logs and index files that the last scrub found.", |m| {
        m.scrub.last.map_or(0, |last| last.log_damaged + last.index_damaged)
    }),
    ("holdfast_scrub_last_bytes", "Bytes that the last scrub read.", |m| m.scrub.last.map_or(0, |last| last.bytes)),
    ("holdfast_index_disk_bytes", "Bytes of the index on disk.", |m| m.engine.disk_bytes),
    ("holdfast_index_memory_bytes", "Bytes of the index buffered in memory.", |m| m.engine.memory_bytes),
    ("holdfast_split_running", "1 on the root leader while shards are being split.", |m| {
        (!m.splits.running.is_empty()).into()
    }),
    ("holdfast_split_rows", "Rows that the slowest replicas have prepared for those splits.", |m| {
        m.splits.running.iter().map(|split| split.rows).sum()
    }),
];

const HISTOGRAMS: &[Metric<NodeMetrics, HistogramCounts>] = &[
    ("holdfast_log_sync_duration_seconds", "Latency of a log write and its fdatasync.", |m| m.log.took),
    ("holdfast_blob_sync_duration_seconds", "Latency of the fdatasync of a blob file.", |m| m.blob_sync_times),
    ("holdfast_apply_duration_seconds", "Time to apply one log entry, during which its shard applies no other.", |m| {
        m.apply_times
    }),
];

const BUCKET_USAGE: &[Metric<Usage>] = &[
    ("holdfast_bucket_objects", "Current objects, in the shards that the node leads.", |usage| usage.objects),
    (
        "holdfast_bucket_versions",
        "Noncurrent versions and delete markers, in the shards that the node leads.",
        |usage| usage.versions,
    ),
    (
        "holdfast_bucket_bytes",
        "Bytes of all versions and of the history, in the shards that the node leads.",
        |usage| usage.bytes,
    ),
    ("holdfast_bucket_uploads", "Incomplete multipart uploads, in the shards that the node leads.", |usage| {
        usage.uploads
    }),
    (
        "holdfast_bucket_upload_bytes",
        "Bytes of incomplete multipart uploads, in the shards that the node leads.",
        |usage| usage.part_bytes,
    ),
];

const BUCKET_QUOTAS: &[Metric<Quota, Option<u64>>] = &[
    ("holdfast_bucket_quota_bytes", "Size quota of the bucket, if set.", |quota| quota.bytes),
    ("holdfast_bucket_quota_objects", "Quota on the bucket's objects and versions, if set.", |quota| quota.objects),
];

/// Writes the metrics of `nodes`, labeled by node name.
pub fn collect(page: &mut MetricsPage<'_>, nodes: &[(String, NodeMetrics)]) -> fmt::Result {
    let each = || nodes.iter().map(|(name, metrics)| (vec![("node", name.clone())], metrics));
    for (name, help, read) in COUNTERS {
        page.counter(name, help, each().map(|(labels, metrics)| (labels, read(metrics))))?;
    }
    let copied = nodes.iter().flat_map(|(node, metrics)| {
        let by_reason = metrics.uploads.copied();
        by_reason.map(|(reason, count)| (vec![("node", node.clone()), ("reason", reason.to_owned())], count))
    });
    page.counter("holdfast_blob_copied_uploads_total", "Uploads stored in copies despite erasure coding.", copied)?;
    for (name, help, read) in GAUGES {
        page.gauge(name, help, each().map(|(labels, metrics)| (labels, read(metrics))))?;
    }
    for (name, help, read) in HISTOGRAMS {
        page.histogram(name, help, each().map(|(labels, metrics)| (labels, read(metrics))))?;
    }
    for (name, help, read) in BUCKET_USAGE {
        let samples = nodes.iter().flat_map(|(node, metrics)| {
            let usage = metrics.buckets.held.iter();
            usage.map(|(bucket, usage)| (vec![("node", node.clone()), ("bucket", bucket.to_string())], read(usage)))
        });
        page.gauge(name, help, samples)?;
    }
    let histories = nodes.iter().flat_map(|(node, metrics)| {
        let sizes = metrics.buckets.history_bytes.iter();
        sizes.map(|(bucket, bytes)| (vec![("node", node.clone()), ("bucket", bucket.clone())], *bytes))
    });
    page.gauge(
        "holdfast_bucket_history_bytes",
        "Bytes of the bucket's history, in the shards that the node leads.",
        histories,
    )?;
    for (name, help, read) in BUCKET_QUOTAS {
        let quotas = nodes.iter().flat_map(|(_, metrics)| &metrics.buckets.quotas);
        page.gauge(
            name,
            help,
            quotas.filter_map(|(bucket, quota)| Some((vec![("bucket", bucket.to_string())], read(quota)?))),
        )?;
    }
    Ok(())
}
