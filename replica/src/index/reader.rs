//! Reads from one group through a point-in-time view, so that several reads are consistent.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::deleted::{DeletedPage, ListDeleted};
use holdfast_wire::due::Due;
use holdfast_wire::id::{BlobId, BucketId, ObjectKey, UploadId};
use holdfast_wire::object::{Object, Part, Upload};
use holdfast_wire::placement::HashRange;
use holdfast_wire::request::{GetObject, ListObjects, ListPage, ListUploads, ListVersions, NotRead, VersionPage};
use holdfast_wire::usage::QuotaShare;

use super::IndexError;
use super::batch;
use super::consistency;
use super::deleted;
use super::due;
use super::engine::{EngineView, KeySpace};
use super::key::{self, PREFIX, Table};
use super::page::{self, UploadPage};
use super::read_record::{ReadRecord, RecordCache};
use super::record::{ApplyProgress, Lineage, QuotaAllowance, ShardRecord};
use super::rows::{GroupRows, StoredBuckets};
use super::versions;

/// One group's state when the reader was created. An object's inline body stays readable for the reader's lifetime.
#[derive(Clone)]
pub struct IndexReader {
    view: Arc<dyn EngineView>,
    prefix: [u8; PREFIX],
    shard: Option<ShardRecord>,
    /// `None` if the view may have other records than those in memory.
    buckets: Option<Arc<StoredBuckets>>,
}

impl IndexReader {
    pub(super) fn new(
        view: Arc<dyn EngineView>,
        prefix: [u8; PREFIX],
        shard: Option<ShardRecord>,
        buckets: Option<Arc<StoredBuckets>>,
    ) -> Self {
        Self { view, prefix, shard, buckets }
    }

    /// Whether the key belongs to this shard in this view. If not, failing to find it does not mean that it is absent.
    pub fn holds(&self, bucket: &Bucket, key: &ObjectKey) -> bool {
        self.shard.is_none_or(|shard| shard.holds(bucket, key))
    }

    /// The shard's hash range in this view. `None` means that it accepts every key.
    pub fn range(&self) -> Option<HashRange> {
        self.shard.map(|shard| shard.range)
    }

    /// The shard's parent and its latest child.
    pub fn lineage(&self) -> Result<Lineage, IndexError> {
        Ok(self.rows().record(&key::table(Table::Lineage))?.unwrap_or_default())
    }

    pub(super) fn rows(&self) -> GroupRows<'_> {
        GroupRows::new(&*self.view, self.prefix).with_buckets(self.buckets.as_deref())
    }

    /// The current object of a key.
    pub fn object(&self, bucket: BucketId, key: &ObjectKey) -> Result<Option<Object>, IndexError> {
        self.rows().object_at(&key::object(bucket, key.as_str().as_bytes()))
    }

    /// Finds the version that a read requests, or the reason why there is none.
    pub fn find(&self, get: &GetObject) -> Result<Result<Object, NotRead>, IndexError> {
        Ok(self.find_cached(get, &RecordCache::default())?.map(ReadRecord::into_object))
    }

    /// As [`find`](Self::find), without decoding a record that `cache` has.
    pub fn find_cached(
        &self,
        get: &GetObject,
        cache: &RecordCache,
    ) -> Result<Result<Arc<ReadRecord>, NotRead>, IndexError> {
        versions::find(self.rows(), get, cache)
    }

    /// The applied log index of this view, or 0 for an empty group.
    pub fn applied(&self) -> Result<u64, IndexError> {
        let progress: Option<ApplyProgress> = self.rows().record(&key::table(Table::Applied))?;
        Ok(progress.and_then(|progress| progress.position).map_or(0, |position| position.index))
    }

    /// The group's format version.
    pub fn format(&self) -> Result<u8, IndexError> {
        Ok(self.rows().record(&key::table(Table::Format))?.unwrap_or(1))
    }

    /// The inline body of that number ([`PieceSource::Inline`](holdfast_wire::object::PieceSource)). Numbers are never
    /// reused.
    pub fn inline_body(&self, number: u64) -> Result<Option<Bytes>, IndexError> {
        self.rows().body(number)
    }

    /// A page of objects.
    pub fn list(&self, list: &ListObjects) -> Result<ListPage, IndexError> {
        page::objects(self.rows(), list)
    }

    /// A page of versions.
    pub fn list_versions(&self, list: &ListVersions) -> Result<VersionPage, IndexError> {
        versions::page(self.rows(), list)
    }

    /// A page of open uploads.
    pub fn list_uploads(&self, list: &ListUploads) -> Result<UploadPage, IndexError> {
        page::uploads(self.rows(), list)
    }

    /// An open upload, at most `limit` of its parts above number `after`, and whether there are more.
    pub fn list_parts(
        &self,
        bucket: BucketId,
        key: &ObjectKey,
        upload: UploadId,
        after: u16,
        limit: u32,
    ) -> Result<Option<(Upload, Vec<Part>, bool)>, IndexError> {
        page::parts(self.rows(), bucket, key, upload, after, limit)
    }

    /// The limit for the next `Expire` command, at most `limit`; 0 if nothing is due. See [`batch`].
    pub fn expiry_batch(&self, now_ms: u64, limit: u32) -> Result<u32, IndexError> {
        batch::expiry(self.rows(), now_ms, limit)
    }

    /// The time for the next `Forget` command, at most `before_ms`; `None` if there is nothing to forget. See
    /// [`batch`].
    pub fn forget_batch(&self, before_ms: u64, limit: usize) -> Result<Option<u64>, IndexError> {
        batch::forget(self.rows(), before_ms, limit)
    }

    /// Whether a `Collect` command with this time would remove a row.
    pub fn is_collectable(&self, before_ms: u64) -> Result<bool, IndexError> {
        let first = |table| self.rows().older_than(table, before_ms).next();
        Ok(first(Table::Trash).or_else(|| first(Table::FinishedAt)).transpose()?.is_some())
    }

    /// Returns a bucket's next lifecycle expirations in time order, at most `limit`, and whether there are more.
    pub fn due(&self, bucket: &Bucket, limit: u32) -> Result<(Vec<Due>, bool), IndexError> {
        due::page(self.rows(), bucket, limit)
    }

    /// A page of deleted objects that are retained for undelete.
    pub fn deleted(&self, list: &ListDeleted) -> Result<DeletedPage, IndexError> {
        deleted::page(self.rows(), list)
    }

    /// Checks the tables for consistency and describes the first few problems. Scans all rows.
    pub fn unsound(&self) -> Result<Vec<String>, IndexError> {
        consistency::problems(self.rows())
    }

    /// Whether a bucket is still being reindexed for its lifecycle rules.
    pub fn indexing(&self, bucket: BucketId) -> Result<bool, IndexError> {
        Ok(self.rows().get(&key::bucket(Table::Reindex, bucket))?.is_some())
    }

    /// A bucket's quota share in this shard. It is zero until the quota has been distributed.
    pub fn share(&self, bucket: BucketId) -> Result<QuotaShare, IndexError> {
        let allowance: Option<QuotaAllowance> = self.rows().record(&key::bucket(Table::Allowances, bucket))?;
        Ok(allowance.unwrap_or_default().share)
    }

    /// At most `limit` buckets whose lifecycle rules have changed and are not yet fully indexed, by ID from `first` on.
    pub fn unindexed(&self, first: BucketId, limit: usize) -> Result<Vec<BucketId>, IndexError> {
        let end = super::engine::behind(&key::table(Table::Reindex));
        let id = |suffix: &[u8]| key::read_number(suffix).ok_or(IndexError::Corrupt { table: Table::Reindex as u8 });
        let rows = self.rows().range(KeySpace::Records, &key::bucket(Table::Reindex, first), &end);
        rows.take(limit).map(|row| id(&row?.0).map(BucketId)).collect()
    }

    /// Lists referenced blobs with their lengths, in ID order, starting after `after`.
    pub fn blobs(&self, after: Option<BlobId>, limit: usize) -> Result<Vec<(BlobId, u64)>, IndexError> {
        Ok(self.blob_rows(after, limit)?.into_iter().map(|(blob, row)| (blob, row.len)).collect())
    }

    /// The number of objects and parts that reference a blob.
    pub fn references(&self, blob: BlobId) -> Result<u64, IndexError> {
        Ok(self.blob_row(blob)?.map_or(0, |row| row.references))
    }

    /// Whether the index has a row for a blob, which means that it is referenced or in the trash.
    pub fn knows(&self, blob: BlobId) -> Result<bool, IndexError> {
        Ok(self.rows().get(&key::blob(blob))?.is_some())
    }

    /// The blobs that the index [knows](Self::knows) and whose IDs begin with the byte `prefix`, in ascending order.
    pub fn known_blobs(&self, prefix: u8) -> Result<Vec<BlobId>, IndexError> {
        let id = |suffix: &[u8]| key::read_id(suffix).ok_or(IndexError::Corrupt { table: Table::Blobs as u8 });
        self.rows().under(&[Table::Blobs as u8, prefix]).map(|row| id(&row?.0).map(BlobId)).collect()
    }

    /// Lists blobs that were moved to the trash before `before_ms` (Unix milliseconds), each with that time. The list
    /// is ordered oldest first and starts after `after`.
    pub fn trash(
        &self,
        after: Option<(u64, BlobId)>,
        before_ms: u64,
        limit: usize,
    ) -> Result<Vec<(u64, BlobId)>, IndexError> {
        let from = after.map_or(key::table(Table::Trash), |(ms, id)| key::timed(Table::Trash, ms, id.0));
        self.rows()
            .range(KeySpace::Records, &from, &key::timed_from(Table::Trash, before_ms))
            .map(|row| {
                let (ms, id) = key::read_timed(&row?.0).ok_or(IndexError::Corrupt { table: Table::Trash as u8 })?;
                Ok((ms, BlobId(id)))
            })
            .filter(|row| row.as_ref().ok().is_none_or(|row| Some(*row) != after))
            .take(limit)
            .collect()
    }
}
