//! Latency histograms with Prometheus-compatible buckets.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Upper bounds of the buckets, in microseconds. Gateways send their counts to nodes, so the list is part of the protocol.
pub const BOUNDS: [u64; 17] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000,
    5_000_000, 10_000_000, 30_000_000,
];
const BUCKETS: usize = BOUNDS.len() + 1;

fn bucket(micros: u64) -> usize {
    BOUNDS.partition_point(|bound| *bound < micros)
}

/// A snapshot of a histogram. The counts are not cumulative, and the last bucket has no upper bound.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistogramCounts {
    /// The number of samples between each bound and the previous one.
    pub buckets: [u64; BUCKETS],
    /// The sum of all samples, in microseconds.
    pub sum_micros: u64,
}

impl HistogramCounts {
    pub fn record(&mut self, took: Duration) {
        let micros = took.as_micros() as u64;
        self.buckets[bucket(micros)] += 1;
        self.sum_micros += micros;
    }

    /// The total number of samples.
    pub fn total(&self) -> u64 {
        self.buckets.iter().sum()
    }

    /// Adds the samples of another histogram.
    pub fn merge(&mut self, other: &Self) {
        self.buckets.iter_mut().zip(other.buckets).for_each(|(count, more)| *count += more);
        self.sum_micros += other.sum_micros;
    }

    /// The samples that were recorded after the snapshot `earlier`.
    pub fn since(&self, earlier: &Self) -> Self {
        Self {
            buckets: std::array::from_fn(|at| self.buckets[at].saturating_sub(earlier.buckets[at])),
            sum_micros: self.sum_micros.saturating_sub(earlier.sum_micros),
        }
    }

    /// Estimates a percentile as Prometheus does: linearly within its bucket, and as at most the highest bound. `None`
    /// without samples.
    pub fn percentile_micros(&self, percent: u8) -> Option<u64> {
        let mut rank = self.total() as f64 * f64::from(percent) / 100.0;
        let mut lower = 0;
        for (count, upper) in self.buckets.into_iter().zip(BOUNDS) {
            if count > 0 && rank <= count as f64 {
                return Some(lower + ((upper - lower) as f64 * rank / count as f64).round() as u64);
            }
            rank -= count as f64;
            lower = upper;
        }
        (self.total() > 0).then_some(lower)
    }
}

/// A histogram for concurrent use. Each sample costs two relaxed atomic additions.
#[derive(Debug, Default)]
pub struct Histogram {
    buckets: [AtomicU64; BUCKETS],
    sum_micros: AtomicU64,
}

impl Histogram {
    pub fn record(&self, took: Duration) {
        let micros = took.as_micros() as u64;
        self.buckets[bucket(micros)].fetch_add(1, Ordering::Relaxed);
        self.sum_micros.fetch_add(micros, Ordering::Relaxed);
    }

    /// Returns a snapshot of the counts.
    pub fn counts(&self) -> HistogramCounts {
        HistogramCounts {
            buckets: std::array::from_fn(|at| self.buckets[at].load(Ordering::Relaxed)),
            sum_micros: self.sum_micros.load(Ordering::Relaxed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_belongs_to_its_bucket_and_buckets_add_up() {
        let histogram = Histogram::default();
        for micros in [100, 101, 40_000_000] {
            histogram.record(Duration::from_micros(micros));
        }
        let counts = histogram.counts();
        assert_eq!((counts.buckets[0], counts.buckets[1], counts.buckets[BUCKETS - 1], counts.total()), (1, 1, 1, 3));
        assert_eq!(counts.sum_micros, 40_000_201);
    }

    #[test]
    fn percentiles_are_estimated_from_merged_counts() {
        let mut fast = HistogramCounts::default();
        assert_eq!(fast.percentile_micros(50), None);
        (0..98).for_each(|_| fast.record(Duration::from_micros(700)));

        let mut all = fast;
        all.record(Duration::from_millis(70));
        all.record(Duration::from_secs(99));
        assert_eq!([49, 99, 100].map(|percent| all.percentile_micros(percent).unwrap()), [750, 100_000, 30_000_000]);

        let mut slow = all.since(&fast);
        assert_eq!(slow.total(), 2);
        slow.merge(&fast);
        assert_eq!(slow, all);
    }
}
