//! Reads a bounded part of the tables that have a row for every bucket.

use std::ops::Bound;

use holdfast_wire::id::{BucketId, BucketName};
use holdfast_wire::usage::{BucketUsage, Quota};

use super::Index;

impl Index {
    /// The first `limit` names of buckets that follow `after` and begin with `prefix`.
    pub fn bucket_names(&self, after: Option<&BucketName>, prefix: &str, limit: usize) -> Vec<BucketName> {
        let state = self.0.state.read();
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let names = state.resident.names.range::<BucketName, _>((start, Bound::Unbounded)).map(|(name, _)| name);

        // A prefix need not be a valid name, so the map cannot be searched for it.
        let matching =
            names.skip_while(|name| name.as_str() < prefix).take_while(|name| name.as_str().starts_with(prefix));
        matching.take(limit).cloned().collect()
    }

    /// Root: the first `limit` quotas, by the name of their bucket.
    pub fn quotas(&self, limit: usize) -> Vec<(BucketName, Quota)> {
        let state = self.0.state.read();
        state.resident.members.quotas.iter().take(limit).map(|(name, quota)| (name.clone(), *quota)).collect()
    }

    /// The usage of at most `limit` buckets in this shard, by ID from `first` on.
    pub fn usage_page(&self, first: BucketId, limit: usize) -> Vec<BucketUsage> {
        let state = self.0.state.read();
        let rows = state.resident.usage.range(first..).take(limit);
        rows.map(|(bucket, usage)| BucketUsage { bucket: *bucket, usage: *usage }).collect()
    }

    /// The usage of those `buckets` that have any in this shard.
    pub fn usages_of(&self, buckets: &[BucketId]) -> Vec<BucketUsage> {
        let state = self.0.state.read();
        let rows = buckets.iter().filter_map(|bucket| state.resident.usage.get_key_value(bucket));
        rows.map(|(bucket, usage)| BucketUsage { bucket: *bucket, usage: *usage }).collect()
    }
}
