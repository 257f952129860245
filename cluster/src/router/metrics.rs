//! The router's counters.

use std::sync::atomic::{AtomicU64, Ordering};

/// Why a client was told to retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryCause {
    /// No leader, or no map, was known in time.
    NoLeader,
    /// No node could be reached, or none responded in time.
    Unreachable,
    /// The nodes were starting, draining or without quorum, or had a different shard map.
    Unavailable,
    /// No replica had the data, or none could confirm that it was up to date.
    NotFresh,
    /// A disk is full.
    NoSpace,
    /// A node has too many concurrent requests.
    Overloaded,
    /// A request or response was malformed.
    Malformed,
    /// The disks had no room for a write in time, or too many writes were waiting for them.
    DiskBacklog,
}

impl RetryCause {
    /// Every cause, in the order of [`RouterMetrics::slow_downs`].
    pub const ALL: [RetryCause; 8] = [
        Self::NoLeader,
        Self::Unreachable,
        Self::Unavailable,
        Self::NotFresh,
        Self::NoSpace,
        Self::Overloaded,
        Self::Malformed,
        Self::DiskBacklog,
    ];

    /// The value of the `cause` metric label.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::NoLeader => "no_leader",
            Self::Unreachable => "unreachable",
            Self::Unavailable => "unavailable",
            Self::NotFresh => "not_fresh",
            Self::NoSpace => "no_space",
            Self::Overloaded => "overloaded",
            Self::Malformed => "malformed",
            Self::DiskBacklog => "disk_backlog",
        }
    }
}

/// Counters, all since the process started.
#[derive(Debug, Default)]
pub struct RouterMetrics {
    /// Writes to shards and to the root group, excluding uploads.
    pub writes: AtomicU64,
    /// Uploads of large bodies.
    pub uploads: AtomicU64,
    /// Reads of one replica: objects, records, pages of listings per shard or node, buckets.
    pub reads: AtomicU64,
    /// Retries of any of these requests.
    pub retries: AtomicU64,
    /// Reads sent to a second replica because the first was slow.
    pub hedges: AtomicU64,
    /// Hedged reads that responded first.
    pub hedges_won: AtomicU64,
    /// Object streams that were resumed on another replica.
    pub continuations: AtomicU64,
    /// Writes whose outcome stayed unknown.
    pub unknown: AtomicU64,
    /// Writes that are waiting for room on the disks now.
    pub disk_waiting: AtomicU64,
    /// Such waits that have ended, and their total duration.
    pub disk_waits: AtomicU64,
    pub disk_wait_ms: AtomicU64,
    slow_downs: [AtomicU64; RetryCause::ALL.len()],
}

impl RouterMetrics {
    /// The number of requests that were told to retry for `cause`.
    pub fn slow_downs(&self, cause: RetryCause) -> u64 {
        self.slow_downs[cause as usize].load(Ordering::Relaxed)
    }

    pub(super) fn slow_down(&self, cause: RetryCause) {
        self.slow_downs[cause as usize].fetch_add(1, Ordering::Relaxed);
    }
}

pub(super) fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_has_its_own_counter_and_label() {
        let metrics = RouterMetrics::default();
        for (count, cause) in RetryCause::ALL.into_iter().enumerate() {
            for _ in 0..count {
                metrics.slow_down(cause);
            }
        }
        assert!(
            RetryCause::ALL.into_iter().enumerate().all(|(count, cause)| metrics.slow_downs(cause) == count as u64)
        );
        let labels: std::collections::BTreeSet<_> = RetryCause::ALL.iter().map(|cause| cause.as_str()).collect();
        assert_eq!(labels.len(), RetryCause::ALL.len());
    }
}
