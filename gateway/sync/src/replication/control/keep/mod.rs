//! Copies the versions that a rejoining bucket would lose into another bucket.
//!
//! Every copy names its original in its user metadata, so a repeated command skips what is already there. An original
//! that the primary could never remove is then [removed here](original), or its parked key would block failback.

mod original;
mod sealed;
mod target;

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use futures::{StreamExt, TryStreamExt, stream};
use holdfast_cluster::router::RouteError;
use holdfast_gateway_store::local::{KeyUser, LocalBucket, LocalSink};
use holdfast_gateway_store::transfer::Transfer;
use holdfast_gateway_store::{ByteRange, ByteStream, ObjectHead, ObjectStore, ServerEncryption, StoreError};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::condition::WriteCondition;
use holdfast_wire::id::{BucketName, ObjectKey};
use holdfast_wire::lock::ObjectLock;
use holdfast_wire::replication::ListedRecord;
use holdfast_wire::request::{ListFrom, ListVersions};
use tokio_util::sync::CancellationToken;

pub use self::target::UnsuitableBucket;
use super::{ControlError, DivergentVersion, STRONG};
use crate::replication::Replicator;

/// The user metadata that names the original of a copy.
const MARK: &str = "holdfast-kept-from";
/// The number of keys that are copied concurrently.
const CONCURRENCY: usize = 8;
/// The number of earlier copies that are listed at a time.
const PAGE_VERSIONS: u32 = 100;

pub(super) struct VersionKeeper<'a> {
    replicator: &'a Replicator,
    source: Arc<Bucket>,
    name: BucketName,
    /// `None` until there is something to copy.
    target: Option<Arc<Bucket>>,
    /// The versions that are yet to be copied, newest first.
    waiting: BTreeMap<ObjectKey, Vec<DivergentVersion>>,
    kept: u64,
    moved: u64,
}

/// Whether the original must be removed here, because its retention keeps the primary's pass from removing it.
fn must_move(version: &DivergentVersion) -> bool {
    version.retained_until_ms.is_some()
}

impl<'a> VersionKeeper<'a> {
    /// Fails if the bucket `name` exists and is unsuitable, so that the operator learns it before the comparison.
    pub async fn new(replicator: &'a Replicator, source: Arc<Bucket>, name: BucketName) -> Result<Self, ControlError> {
        match replicator.router().bucket_now(&name).await {
            Ok(existing) => target::check(&source, &existing)?,
            Err(RouteError::NoSuchBucket) => {}
            Err(error) => return Err(error.into()),
        }
        Ok(Self { replicator, source, name, target: None, waiting: BTreeMap::new(), kept: 0, moved: 0 })
    }

    /// Adds a version. Those of one key must be added newest first.
    pub fn add(&mut self, version: DivergentVersion) {
        self.waiting.entry(version.record.key.clone()).or_default().push(version);
    }

    pub fn kept(&self) -> u64 {
        self.kept
    }

    pub fn moved(&self) -> u64 {
        self.moved
    }

    /// Copies the versions of all keys but `unfinished`, of which older ones may follow.
    pub async fn copy_except(&mut self, unfinished: Option<&str>) -> Result<(), ControlError> {
        let (later, due): (BTreeMap<_, _>, BTreeMap<_, _>) =
            std::mem::take(&mut self.waiting).into_iter().partition(|(key, _)| Some(key.as_str()) == unfinished);
        self.waiting = later;
        if due.is_empty() {
            return Ok(());
        }
        let target = match self.target.clone() {
            Some(target) => target,
            None => target::open(self.replicator.router(), &self.source, &self.name).await?,
        };
        let copies: Vec<_> = due.iter().map(|(key, versions)| self.copy_key(&target, key, versions)).collect();
        stream::iter(copies).buffer_unordered(CONCURRENCY).try_collect::<()>().await?;
        self.kept += due.values().flatten().count() as u64;
        self.moved += due.values().flatten().filter(|version| must_move(version)).count() as u64;
        self.target = Some(target);
        Ok(())
    }

    async fn copy_key(
        &self,
        target: &Arc<Bucket>,
        key: &ObjectKey,
        versions: &[DivergentVersion],
    ) -> Result<(), ControlError> {
        let failed = |record: &ListedRecord, cause| ControlError::NotKept {
            key: key.clone(),
            version: record.summary.version(),
            cause: Box::new(cause),
        };
        let Some(DivergentVersion { record: newest, .. }) = versions.first() else { return Ok(()) };
        let identity = |record: &ListedRecord| (mark(&self.source.name, record), record.summary.size);
        let present = self.copies(target, key).await.map_err(|cause| failed(newest, cause))?;
        for DivergentVersion { record, .. } in versions.iter().rev() {
            let identity = identity(record);
            if !present.contains_key(&identity) {
                Box::pin(self.copy(target, record, identity.0)).await.map_err(|cause| failed(record, cause))?;
            }
        }
        if !versions.iter().any(must_move) {
            return Ok(());
        }
        // Only a copy that is read back justifies a removal.
        let present = self.copies(target, key).await.map_err(|cause| failed(newest, cause))?;
        for DivergentVersion { record, .. } in versions.iter().rev().filter(|version| must_move(version)) {
            let copy = present.get(&identity(record)).ok_or_else(|| failed(record, StoreError::Replaced))?;
            Box::pin(self.remove_original(target, record, copy)).await.map_err(|cause| failed(record, cause))?;
        }
        Ok(())
    }

    /// The copies that a key already has, by their marks and sizes.
    async fn copies(
        &self,
        target: &Arc<Bucket>,
        key: &ObjectKey,
    ) -> Result<BTreeMap<(String, u64), ObjectHead>, StoreError> {
        let (copies, mut marks) = (self.reader(target), BTreeMap::new());
        let mut list = ListVersions {
            bucket: target.id,
            prefix: key.to_string(),
            delimiter: None,
            after: ListFrom::Start,
            after_version: None,
            limit: PAGE_VERSIONS,
        };
        loop {
            let page = self.replicator.router().list_versions(target, STRONG, list.clone()).await?;
            for version in page.versions {
                if version.key != key.as_str() {
                    return Ok(marks);
                }
                let id = version.summary.version();
                if !version.summary.marker {
                    let head = copies.head(key.as_str(), Some(&id.to_string())).await?;
                    let found = head.object.detail.metadata.iter().find(|(name, _)| name == MARK).cloned();
                    marks.extend(found.map(|(_, mark)| ((mark, version.summary.size), head)));
                }
                (list.after, list.after_version) = (ListFrom::After(version.key), Some(id));
            }
            if !page.more {
                return Ok(marks);
            }
        }
    }

    async fn copy(&self, target: &Bucket, record: &ListedRecord, mark: String) -> Result<(), StoreError> {
        let (bucket, key) = (self.reader(&self.source), &record.key);
        let mut head = bucket.head(key.as_str(), Some(&record.summary.version().to_string())).await?;
        if head.object.summary.seq != record.summary.seq {
            return Err(StoreError::Replaced);
        }
        let detail = &mut head.object.detail;
        detail.lock = active(detail.lock, self.replicator.lock_time_ms());
        detail.metadata.retain(|(name, _)| name != MARK);
        detail.metadata.push((MARK.to_owned(), mark));
        detail.metadata.sort();
        let store = &self.replicator.stores.local;
        if matches!(head.encryption, ServerEncryption::Customer | ServerEncryption::Kms) {
            return sealed::SealedCopy { store, source: &self.source, target, key, head: &head }.run().await;
        }
        let sink = LocalSink { store, bucket: target, key, condition: WriteCondition::default(), customer: None };
        let transfer =
            Transfer { source: &MarkedVersion { bucket, head }, sink: &sink, stop: &CancellationToken::new() };
        transfer.copy(key.as_str(), None, &record.summary).await.map(drop)
    }

    fn reader(&self, bucket: &Arc<Bucket>) -> LocalBucket<'a> {
        let store = &self.replicator.stores.local;
        LocalBucket { store, bucket: bucket.clone(), modes: STRONG, customer: None, user: KeyUser::Cluster }
    }
}

/// A store of one version, with the attributes that its copy is to have.
struct MarkedVersion<'a> {
    bucket: LocalBucket<'a>,
    head: ObjectHead,
}

#[async_trait]
impl ObjectStore for MarkedVersion<'_> {
    async fn head(&self, _: &str, _: Option<&str>) -> Result<ObjectHead, StoreError> {
        Ok(self.head.clone())
    }

    async fn get(&self, head: &ObjectHead, range: ByteRange) -> Result<ByteStream, StoreError> {
        self.bucket.get(head, range).await
    }
}

/// The digest tells apart two writes of the `null` version, and two states of a version's tags and lock.
fn mark(bucket: &BucketName, ListedRecord { summary, digest, .. }: &ListedRecord) -> String {
    format!("bucket={bucket} version={} modified-ms={} digest={digest:016x}", summary.version(), summary.modified_ms)
}

/// The part of a lock that still protects a version. A new version cannot have a retention that has expired.
fn active(lock: ObjectLock, now_ms: u64) -> ObjectLock {
    let retention = lock.retention.filter(|retention| retention.until_ms > now_ms);
    ObjectLock { retention, legal_hold: lock.legal_hold.filter(|held| *held) }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::lock::{LockMode, Retention};

    use super::*;

    #[test]
    fn a_copy_gets_only_the_locks_that_still_hold() {
        let retention = Some(Retention { mode: LockMode::Compliance, until_ms: 10 });
        let held = ObjectLock { retention, legal_hold: Some(true) };
        assert_eq!(active(held, 9), held);
        assert_eq!(active(ObjectLock { retention, legal_hold: Some(false) }, 10), ObjectLock::default());
    }
}
