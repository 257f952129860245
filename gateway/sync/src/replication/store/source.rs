//! One version of a local object as the source of a transfer.

use std::sync::Arc;

use async_trait::async_trait;
use holdfast_cluster::router::RouteError;
use holdfast_gateway_store::local::{KeyUser, LocalBucket, LocalStore};
use holdfast_gateway_store::migration::STRONG;
use holdfast_gateway_store::{ByteRange, ByteStream, ObjectHead, ObjectStore, StoreError};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::object::Object;
use holdfast_wire::request::NotRead;

/// A version whose record has been read already. It never yields the data of another.
pub struct ViewedVersion<'a> {
    local: LocalBucket<'a>,
    pub head: ObjectHead,
}

impl<'a> ViewedVersion<'a> {
    pub fn new(store: &'a LocalStore, bucket: &Bucket, key: &str, object: Object) -> Self {
        let bucket = Arc::new(bucket.clone());
        let local = LocalBucket { store, bucket, modes: STRONG, customer: None, user: KeyUser::Cluster };
        Self { local, head: ObjectHead::local(key, Some(object.summary.version().to_string()), object) }
    }

    /// The same data with other attributes.
    pub fn described_as(&self, head: ObjectHead) -> Self {
        Self { local: LocalBucket { bucket: self.local.bucket.clone(), ..self.local }, head }
    }
}

#[async_trait]
impl ObjectStore for ViewedVersion<'_> {
    async fn head(&self, _: &str, _: Option<&str>) -> Result<ObjectHead, StoreError> {
        Ok(self.head.clone())
    }

    async fn get(&self, head: &ObjectHead, range: ByteRange) -> Result<ByteStream, StoreError> {
        match self.local.get(head, range).await {
            Err(StoreError::Route(RouteError::NotRead(NotRead::NoSuchVersion | NotRead::DeleteMarker { .. }))) => {
                Err(StoreError::Replaced)
            }
            bytes => bytes,
        }
    }
}
