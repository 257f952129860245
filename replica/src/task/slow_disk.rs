//! Transfers this node's leaderships to a healthy voter while its disk is slow. A majority of fast disks then
//! determines the write latency, and the slow one catches up behind them.
//!
//! The node evaluates its log syncs of the last few seconds. While they are slow, `sync_us` in its heartbeats is the
//! 99th percentile instead of the mean, and no leadership is transferred to it. That state lasts for a while, so that
//! leaderships do not flap. If all disks are slow, nothing is transferred. A separate blob disk is evaluated in the same
//! way, by the syncs of blob files and with a limit that a busy hard disk stays below. A call that has not returned for some
//! seconds makes a disk slow too.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::heartbeat::STALLED_US;
use holdfast_wire::histogram::{BOUNDS, HistogramCounts};
use holdfast_wire::id::NodeId;
use tokio::time::Instant;

use super::leader_transfer::{LeadershipHandoff, candidates};
use crate::blob::BlobStore;
use crate::log::{Log, SLOW_P99_US};
use crate::member::{Member, NodeHealth};
use crate::watchdog::DiskWatchdog;

const INTERVAL: Duration = Duration::from_millis(600);
/// The number of intervals whose syncs are evaluated together.
const WINDOW_SAMPLES: usize = 5;
/// A window with fewer syncs than this is not evaluated.
const SYNCS_MIN: u64 = 5;
/// A disk is slow if its mean sync time exceeds this many microseconds, and [`SLOW_P99_US`] is exceeded too.
pub const SLOW_MEAN_US: u64 = 50_000;
/// A separate blob disk is slow if its mean sync time exceeds this many microseconds.
const SLOW_BLOB_MEAN_US: u64 = 1_000_000;
/// A disk is treated as slow for this long after it last was.
const SLOW_STATE_TTL: Duration = Duration::from_secs(60);
/// The new leader's disk must be this many times faster.
pub const SPEEDUP_MIN: u64 = 4;
/// The delay before a failed leadership transfer is retried.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// The mean and 99th percentile of the syncs between two samples, in microseconds. The percentile is the upper bound of
/// its histogram bucket.
fn recent(before: &HistogramCounts, now: &HistogramCounts) -> Option<(u64, u64)> {
    let total = now.total() - before.total();
    if total < SYNCS_MIN {
        return None;
    }
    let mean = (now.sum_micros - before.sum_micros) / total;
    let mut below = 0;
    for (at, count) in now.buckets.iter().enumerate() {
        below += count - before.buckets[at];
        if below * 100 >= total * 99 {
            return Some((mean, BOUNDS.get(at).copied().unwrap_or(BOUNDS[BOUNDS.len() - 1])));
        }
    }
    None
}

fn is_slow((mean, p99): (u64, u64)) -> bool {
    mean > SLOW_MEAN_US && p99 > SLOW_P99_US
}

/// The syncs of the log, and of the blob files if they have a disk of their own.
type SyncSample = (HistogramCounts, Option<HistogramCounts>);

/// The disk that has been slow between two samples, with its mean and 99th percentile.
fn slow_disk(before: &SyncSample, now: &SyncSample) -> Option<(&'static str, (u64, u64))> {
    let log = recent(&before.0, &now.0).filter(|found| is_slow(*found));
    let blobs = || recent(&before.1?, &now.1?).filter(|(mean, _)| *mean > SLOW_BLOB_MEAN_US);
    log.map(|found| ("data", found)).or_else(|| Some(("blobs", blobs()?)))
}

/// Monitors the latency of syncs.
pub(crate) struct SlowDiskMonitor {
    member: Arc<Member>,
    health: Arc<NodeHealth>,
    log: Log,
    blobs: BlobStore,
    watchdog: Arc<DiskWatchdog>,
    /// Counts the leaderships that were transferred.
    transfers: Arc<AtomicU64>,
    samples: VecDeque<SyncSample>,
    slow_until: Option<Instant>,
    handoff: LeadershipHandoff,
}

impl SlowDiskMonitor {
    pub fn new(
        member: Arc<Member>,
        health: Arc<NodeHealth>,
        log: Log,
        blobs: BlobStore,
        watchdog: Arc<DiskWatchdog>,
        transfers: Arc<AtomicU64>,
    ) -> Self {
        let handoff = LeadershipHandoff::new("this node's disk is slow", RETRY_DELAY);
        Self { member, health, log, blobs, watchdog, transfers, samples: VecDeque::new(), slow_until: None, handoff }
    }
}

impl Worker for SlowDiskMonitor {
    const NAME: &'static str = "slow-disk";

    fn interval(&self) -> Option<Duration> {
        Some(INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let Self { member, health, log, blobs, watchdog, transfers, samples, slow_until, handoff } = self;
        let sample = (log.stats().took, blobs.separate_dir().map(|_| blobs.sync_times()));
        let stall = watchdog.stall().map(|(disk, time)| (disk, (time.as_micros() as u64, time.as_micros() as u64)));
        let found = stall.or_else(|| slow_disk(samples.front()?, &sample));
        samples.push_back(sample);
        if samples.len() > WINDOW_SAMPLES {
            samples.pop_front();
        }
        let now = Instant::now();
        if let Some((disk, (mean_us, p99_us))) = found {
            if slow_until.is_none() {
                tracing::warn!(disk, mean_us, p99_us, "this node's disk is slow; transferring its leaderships");
                activity.failed(format_args!("the disk is slow: a sync takes {} ms on average", mean_us / 1000));
            }
            *slow_until = Some(now + SLOW_STATE_TTL);
            health.set_slow_sync_us(p99_us);
        } else if slow_until.is_some_and(|until| until <= now) {
            tracing::info!("this node's disk is no longer slow");
            *slow_until = None;
            health.set_slow_sync_us(0);
        }
        if slow_until.is_some() {
            let own_p99_us = health.slow_sync_us();
            let pick = |group: &_| {
                let fit = candidates(member, blobs, group).into_iter().map(|it| (u64::from(it.load.sync_us), it.node));
                fastest(fit, own_p99_us)
            };
            transfers.fetch_add(handoff.try_all(member, pick).await, Ordering::Relaxed);
        }
        Next::Interval
    }
}

/// The fastest candidate, if it is fast enough to justify a transfer.
fn fastest(candidates: impl Iterator<Item = (u64, NodeId)>, own_p99_us: u64) -> Option<NodeId> {
    let (sync_us, node) = candidates.min()?;
    let limit_us = if own_p99_us >= STALLED_US { STALLED_US } else { SLOW_MEAN_US };
    (sync_us < limit_us && sync_us * SPEEDUP_MIN < own_p99_us).then_some(node)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(syncs: &[(u64, u64)]) -> HistogramCounts {
        let mut counts = HistogramCounts::default();
        for (count, micros) in syncs {
            (0..*count).for_each(|_| counts.record(Duration::from_micros(*micros)));
        }
        counts
    }

    #[test]
    fn a_disk_is_slow_by_its_recent_syncs_alone() {
        let before = counts(&[(1000, 900)]);
        let now = counts(&[(1000, 900), (12, 240_000)]);
        let found = recent(&before, &now).unwrap();
        assert_eq!(found, (240_000, 250_000));
        assert!(is_slow(found));
        assert_eq!(recent(&now, &counts(&[(1000, 900), (16, 240_000)])), None, "too few");
        let stall = recent(&before, &counts(&[(1900, 900), (2, 400_000)])).unwrap();
        assert!(!is_slow(stall), "an occasional stall does not count: {stall:?}");
    }

    #[test]
    fn a_blob_disk_may_be_far_slower_than_the_log() {
        let start = (counts(&[]), Some(counts(&[])));
        let slow = |log_us, blob_us| {
            slow_disk(&start, &(counts(&[(9, log_us)]), Some(counts(&[(9, blob_us)])))).map(|(disk, _)| disk)
        };
        assert_eq!([slow(900, 240_000), slow(240_000, 900), slow(900, 2_000_000)], [None, Some("data"), Some("blobs")]);
    }

    #[test]
    fn a_slow_disk_takes_over_from_a_stalled_one() {
        let successor = |sync_us| fastest([(sync_us, NodeId(2))].into_iter(), 8 * STALLED_US);
        assert_eq!([successor(250_000), successor(STALLED_US)], [Some(NodeId(2)), None]);
    }

    #[test]
    fn only_a_much_faster_one_takes_over() {
        let fastest = |all: &[(u64, u64)]| fastest(all.iter().map(|(us, node)| (*us, NodeId(*node))), 250_000);
        assert_eq!(fastest(&[(900, 2), (700, 3)]), Some(NodeId(3)));
        assert_eq!(fastest(&[(250_000, 2), (60_000, 3)]), None, "all are slow");
        assert_eq!(fastest(&[]), None);
    }
}
