//! A local bucket behind the traits of the object layer.

use std::sync::Arc;

use async_trait::async_trait;
use futures::future::BoxFuture;
use holdfast_cluster::router::{RequestModes, RouteError};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::VersionId;
use holdfast_wire::request::{GetObject, ListObjects, ListPage, ListVersions, NotRead, RangeSpec, VersionPage};

use super::{KeyUser, LocalStore};
use crate::encryption;
use crate::encryption::CustomerKey;
use crate::error::StoreError;
use crate::object::{ByteRange, ByteStream, ObjectHead, ObjectIndex, ObjectStore};

pub struct LocalBucket<'a> {
    pub store: &'a LocalStore,
    pub bucket: Arc<Bucket>,
    /// The consistency of object reads.
    pub modes: RequestModes,
    /// The SSE-C key of the objects that are read.
    pub customer: Option<&'a CustomerKey>,
    /// The party for which objects are decrypted.
    pub user: KeyUser<'a>,
}

impl LocalBucket<'_> {
    /// Builds the request for a record. A malformed key or version ID cannot name one.
    fn lookup(&self, key: &str, version: Option<&str>) -> Result<GetObject, NotRead> {
        let key = key.parse().map_err(|_| NotRead::NoSuchKey)?;
        let version = version.map(str::parse::<VersionId>).transpose().map_err(|_| NotRead::NoSuchVersion)?;
        Ok(GetObject::record(self.bucket.id, key, version))
    }
}

#[async_trait]
impl ObjectStore for LocalBucket<'_> {
    async fn head(&self, key: &str, version: Option<&str>) -> Result<ObjectHead, StoreError> {
        let get = self.lookup(key, version).map_err(RouteError::NotRead)?;
        let object = self.store.router.get(&self.bucket, self.modes, get).await?.object;
        Ok(ObjectHead::local(key, version.map(str::to_owned), object))
    }

    async fn head_for_range(&self, key: &str, version: Option<&str>) -> Result<ObjectHead, StoreError> {
        let get = self.lookup(key, version).map_err(RouteError::NotRead)?;
        let object = self.store.router.get_excerpt(&self.bucket, self.modes, get).await?.object;
        Ok(ObjectHead::local(key, version.map(str::to_owned), object))
    }

    async fn get(&self, head: &ObjectHead, range: ByteRange) -> Result<ByteStream, StoreError> {
        let key = self.store.key_of(&head.object, self.customer, self.user).await?;
        let range = match range == head.whole() {
            true => RangeSpec::All,
            false => RangeSpec::FromTo { first: range.first, last: range.first + range.len - 1 },
        };
        let record = self.lookup(&head.key, head.version.as_deref()).map_err(RouteError::NotRead)?;
        let get = GetObject { head: false, range, seq: Some(head.object.summary.seq), ..record };
        match (self.store.router.get_excerpt(&self.bucket, self.modes, get).await, key) {
            (Ok(got), Some(key)) => Ok(encryption::open(&key, got.spans(), got.body)),
            (Ok(got), None) => Ok(got.body),
            (Err(RouteError::Absent(_) | RouteError::NotRead(NotRead::NoSuchKey)), _) => Err(StoreError::Replaced),
            (Err(error), _) => Err(error.into()),
        }
    }
}

impl ObjectIndex for LocalBucket<'_> {
    fn list(&self, modes: RequestModes, list: ListObjects) -> BoxFuture<'_, Result<ListPage, StoreError>> {
        Box::pin(async move { Ok(self.store.router.list(&self.bucket, modes, list).await?) })
    }

    fn list_versions(&self, modes: RequestModes, list: ListVersions) -> BoxFuture<'_, Result<VersionPage, StoreError>> {
        Box::pin(async move { Ok(self.store.router.list_versions(&self.bucket, modes, list).await?) })
    }
}
