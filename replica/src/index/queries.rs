//! Single reads of a group's current state. Several reads that must be consistent need one [`Index::reader`].

use std::sync::Arc;

use bytes::Bytes;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::heartbeat::Layout;
use holdfast_wire::id::{BlobId, BucketId, BucketName, ClusterId, Epoch, ObjectKey};
use holdfast_wire::object::Object;
use holdfast_wire::placement::HashRange;
use holdfast_wire::remote::Remotes;
use holdfast_wire::split::Split;
use holdfast_wire::usage::BucketUsage;

use super::{ActiveSplit, Index, IndexError, Lineage, RetainedUsage, RootRecord, Usage};

impl Index {
    pub fn bucket(&self, bucket: BucketId) -> Option<Arc<Bucket>> {
        self.0.state.read().resident.bucket(bucket)
    }

    /// The shard's hash range. `None` means that it accepts every key.
    pub fn range(&self) -> Option<HashRange> {
        self.0.state.read().resident.shard.map(|shard| shard.range)
    }

    /// The epoch of the map entry from which the shard has its range.
    pub fn range_epoch(&self) -> Option<Epoch> {
        self.0.state.read().resident.shard.map(|shard| shard.epoch)
    }

    /// The shard's parent and its latest child.
    pub fn lineage(&self) -> Lineage {
        self.0.state.read().resident.lineage
    }

    /// The shard's planned split.
    pub fn planned(&self) -> Option<Split> {
        self.0.state.read().resident.split
    }

    /// The shard splits that are in progress, oldest first (root).
    pub fn splits_under_way(&self) -> Vec<ActiveSplit> {
        self.0.state.read().resident.splits.under_way()
    }

    /// Whether all of these hashes currently belong to this shard.
    pub fn covers(&self, points: &[u64]) -> bool {
        let shard = self.0.state.read().resident.shard;
        shard.is_none_or(|shard| points.iter().all(|point| shard.range.contains(*point)))
    }

    pub fn bucket_named(&self, name: &BucketName) -> Option<Arc<Bucket>> {
        self.0.state.read().resident.bucket_named(name)
    }

    /// The cluster's remotes. Empty in shards.
    pub fn remotes(&self) -> Arc<Remotes> {
        self.0.state.read().resident.remotes.clone()
    }

    /// The state of the root group. `None` in shards and before genesis.
    pub fn root(&self) -> Option<Arc<RootRecord>> {
        self.0.state.read().resident.root.clone()
    }

    /// The nodes and the shard map (root). Empty before genesis.
    pub fn layout(&self) -> Layout {
        self.root().map_or_else(Layout::default, |root| root.layout.clone())
    }

    /// The cluster ID (root). `None` before genesis.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.root().and_then(|root| root.cluster)
    }

    /// The data format that the group's applied entries require.
    pub fn format(&self) -> u8 {
        self.0.state.read().resident.format.max(1)
    }

    /// A bucket's usage in this shard.
    pub fn usage(&self, bucket: BucketId) -> Usage {
        self.0.state.read().resident.usage.get(&bucket).copied().unwrap_or_default()
    }

    /// The usage of all buckets in this shard together.
    pub fn total_usage(&self) -> Usage {
        self.0.state.read().resident.total_usage
    }

    /// The usage of every bucket in this shard.
    pub fn usages(&self) -> Vec<BucketUsage> {
        let state = self.0.state.read();
        state.resident.usage.iter().map(|(bucket, usage)| BucketUsage { bucket: *bucket, usage: *usage }).collect()
    }

    /// The number and size of retained deleted objects.
    pub fn kept(&self) -> RetainedUsage {
        self.0.state.read().resident.kept
    }

    /// See [`IndexReader::object`](super::IndexReader::object).
    pub fn object(&self, bucket: BucketId, key: &ObjectKey) -> Result<Option<Object>, IndexError> {
        self.reader().object(bucket, key)
    }

    /// See [`IndexReader::inline_body`](super::IndexReader::inline_body). Returns `None` if the object has changed
    /// since its record was read. In that case, read the record again, or read both through one
    /// [`IndexReader`](super::IndexReader).
    pub fn inline_body(&self, number: u64) -> Result<Option<Bytes>, IndexError> {
        self.reader().inline_body(number)
    }

    /// See [`IndexReader::blobs`](super::IndexReader::blobs).
    pub fn blobs(&self, after: Option<BlobId>, limit: usize) -> Result<Vec<(BlobId, u64)>, IndexError> {
        self.reader().blobs(after, limit)
    }

    /// See [`IndexReader::references`](super::IndexReader::references).
    pub fn references(&self, blob: BlobId) -> Result<u64, IndexError> {
        self.reader().references(blob)
    }

    /// See [`IndexReader::trash`](super::IndexReader::trash).
    pub fn trash(
        &self,
        after: Option<(u64, BlobId)>,
        before_ms: u64,
        limit: usize,
    ) -> Result<Vec<(u64, BlobId)>, IndexError> {
        self.reader().trash(after, before_ms, limit)
    }
}
