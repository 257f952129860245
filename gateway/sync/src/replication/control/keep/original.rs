//! Removes a locked version from the fenced bucket once its copy is proven to have the same data and lock.

use std::sync::Arc;

use futures::StreamExt;
use holdfast_cluster::router::RouteError;
use holdfast_gateway_store::{ByteRange, ObjectHead, ObjectStore, ServerEncryption, StoreError};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::ObjectKey;
use holdfast_wire::replication::{ListedRecord, ReadPoint, ReplicaStep, ReplicaWrite};
use xxhash_rust::xxh3::Xxh3;

use super::VersionKeeper;

impl VersionKeeper<'_> {
    /// The shard compares the locks, so that a retention which the copy lacks is never lifted.
    pub(super) async fn remove_original(
        &self,
        target: &Arc<Bucket>,
        ListedRecord { key, summary, .. }: &ListedRecord,
        copy: &ObjectHead,
    ) -> Result<(), StoreError> {
        let (replicator, version) = (self.replicator, summary.version().to_string());
        let original = self.reader(&self.source).head(key.as_str(), Some(&version)).await?;
        if self.data_hash(&self.source, key, &original).await? != self.data_hash(target, key, copy).await? {
            return Err(StoreError::Corrupt);
        }
        let write = ReplicaWrite {
            bucket: self.source.id,
            key: key.clone(),
            from: replicator.site_id(&self.source)?,
            as_of: ReadPoint::default(),
            read_ms: replicator.now_ms(),
            step: ReplicaStep::Moved { seq: summary.seq, lock: copy.object.detail.lock },
        };
        replicator.router().replicate(&self.source, write, None).await?;
        tracing::warn!(
            bucket = %self.source.name, key = ?key.as_str(), version, to = %target.name,
            copy = %copy.object.summary.version(), "moved a version with its compliance retention to another bucket"
        );
        Ok(())
    }

    /// Reads a whole version. A [sealed](super::sealed) copy has the same stored bytes, any other the same plaintext.
    async fn data_hash(&self, bucket: &Arc<Bucket>, key: &ObjectKey, head: &ObjectHead) -> Result<u128, StoreError> {
        let mut data = match head.encryption {
            ServerEncryption::Customer | ServerEncryption::Kms => {
                let (seq, range) = (head.object.summary.seq, ByteRange { first: 0, len: head.object.stored_len() });
                self.replicator.read_stored(bucket, key, seq, range).await?.ok_or(StoreError::Replaced)?
            }
            _ => self.reader(bucket).get(head, head.whole()).await?,
        };
        let mut hasher = Box::new(Xxh3::new());
        while let Some(piece) = data.next().await {
            hasher.update(&piece.map_err(|error| RouteError::SlowDown(format!("failed to read {key}: {error}")))?);
        }
        Ok(hasher.digest128())
    }
}
