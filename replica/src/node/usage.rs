//! Bucket usage metrics for the shards that this node leads. The largest buckets are reported by name and the rest as
//! one total, to limit label cardinality.

use std::collections::BTreeMap;

use holdfast_wire::id::{BucketId, GroupId};
use holdfast_wire::usage::{Quota, Usage};

use super::Host;

/// The maximum number of buckets reported by name.
const NAMED_MAX: usize = 50;

/// Usage and quotas per bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BucketMetrics {
    /// The usage of the largest buckets. The empty name holds the total of all others.
    pub held: BTreeMap<String, Usage>,
    /// Bucket quotas, reported only by the root leader.
    pub quotas: BTreeMap<String, Quota>,
    /// The part of the buckets' bytes that their histories hold. The empty name holds the total of all but the largest.
    pub history_bytes: BTreeMap<String, u64>,
}

impl Host {
    pub(super) fn bucket_metrics(&self) -> BucketMetrics {
        let mut sums: BTreeMap<BucketId, (Option<String>, Usage)> = BTreeMap::new();
        let mut histories: BTreeMap<String, u64> = BTreeMap::new();
        let groups = self.groups();
        for group in groups.iter().filter(|group| group.id() != GroupId::ROOT && group.leads()) {
            for (bucket, bytes) in group.index().history_sizes() {
                let name = group.index().stored_bucket(bucket).map(|bucket| bucket.name.to_string());
                *histories.entry(name.unwrap_or_default()).or_default() += bytes;
            }
            for one in group.index().usages() {
                let name = || group.index().stored_bucket(one.bucket).map(|bucket| bucket.name.to_string());
                let (_, sum) = sums.entry(one.bucket).or_insert_with(|| (name(), Usage::default()));
                *sum = sum.plus(one.usage);
            }
        }
        let root = self.group(GroupId::ROOT).ok().filter(|root| root.leads());
        let quotas = root.map(|root| root.index().quotas(NAMED_MAX)).unwrap_or_default();
        BucketMetrics {
            held: named(sums.into_values().filter_map(|(name, usage)| Some((name?, usage))).collect()),
            quotas: quotas.into_iter().map(|(name, quota)| (name.to_string(), quota)).collect(),
            history_bytes: named_sizes(histories),
        }
    }
}

/// Keeps the largest buckets by name, and sums the others under the empty name.
fn named(mut all: Vec<(String, Usage)>) -> BTreeMap<String, Usage> {
    all.sort_by(|(a, x), (b, y)| (y.bytes, a).cmp(&(x.bytes, b)));
    let rest = all.split_off(all.len().min(NAMED_MAX));
    let mut held: BTreeMap<String, Usage> = all.into_iter().collect();
    if !rest.is_empty() {
        let others = held.entry(String::new()).or_default();
        *others = rest.into_iter().fold(*others, |sum, (_, usage)| sum.plus(usage));
    }
    held
}

/// Like [`named`], for sizes alone.
fn named_sizes(sizes: BTreeMap<String, u64>) -> BTreeMap<String, u64> {
    let usages = sizes.into_iter().map(|(name, bytes)| (name, Usage { bytes, ..Usage::default() }));
    named(usages.collect()).into_iter().map(|(name, usage)| (name, usage.bytes)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_bounded_and_nothing_is_lost() {
        let all: Vec<_> = (0..200u64).map(|n| (format!("b{n:03}"), Usage { bytes: n, ..Usage::default() })).collect();
        let held = named(all);
        assert_eq!(held.len(), NAMED_MAX + 1);
        assert_eq!(held.values().map(|usage| usage.bytes).sum::<u64>(), 199 * 200 / 2);
        assert!(held.contains_key("b199") && !held.contains_key("b000"));
        assert_eq!(named(vec![("a".into(), Usage::default())]).len(), 1);
    }

    #[test]
    fn the_history_of_a_removed_bucket_is_added_to_the_others() {
        let sizes = named_sizes((0..200u64).map(|n| (format!("b{n:03}"), n)).chain([(String::new(), 1000)]).collect());
        assert_eq!(sizes.len(), NAMED_MAX);
        assert_eq!(sizes.values().sum::<u64>(), 199 * 200 / 2 + 1000);
    }
}
