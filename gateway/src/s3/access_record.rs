//! Looks up what authorization needs to know about an object, in whichever store has it. Without its tags, a denial
//! that depends on them would not apply.

use std::sync::Arc;

use holdfast_cluster::router::{RequestModes, RouteError};
use holdfast_gateway_store::local::KeyUser;
use holdfast_gateway_store::migration::{MigratingBucket, MigrationError, VersionLocation};
use holdfast_gateway_store::{Location, StoreError};
use holdfast_gateway_sync::feed::FeedSource;
use holdfast_gateway_sync::replication::Replicator;
use holdfast_gateway_sync::site::SiteReplicator;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::{BucketName, ObjectKey};
use holdfast_wire::object::{Object, Upload};
use holdfast_wire::request::NotRead;
use http::HeaderMap;

use super::{S3Service, upload_condition};
use crate::auth::{BucketLookup, BucketSource, ObjectAccessRecord, RecordUnavailable};
use crate::call::ObjectFingerprint;

#[async_trait::async_trait]
impl BucketSource for S3Service {
    async fn find(&self, name: &str) -> BucketLookup {
        self.router.find(name).await
    }

    async fn is_held(&self, bucket: &BucketName) -> Result<bool, RecordUnavailable> {
        self.router.is_held(bucket).await
    }

    fn feeds(&self) -> Option<Arc<dyn FeedSource>> {
        self.router.feeds()
    }

    fn replication(&self) -> Option<Replicator> {
        self.replicator()
    }

    fn site(&self) -> Option<SiteReplicator> {
        self.site_replicator()
    }

    async fn upload(&self, bucket: &Bucket, key: &str, id: &str) -> Result<Option<Upload>, RecordUnavailable> {
        BucketSource::upload(&self.router, bucket, key, upload_condition::stored_id(id)).await
    }

    async fn record(
        &self,
        bucket: &Bucket,
        key: &str,
        version: Option<&str>,
    ) -> Result<Option<ObjectAccessRecord>, RecordUnavailable> {
        let bucket = self.stores.confirmed(&bucket.name).await.map_err(|_| RecordUnavailable)?;
        match Location::of(&bucket) {
            Location::Local => self.router.record(&bucket, key, version).await,
            Location::Migrating(origin) => {
                let Ok(key) = key.parse() else { return Ok(None) };
                of_migrating(&self.stores.migrating(bucket, origin), &key, version).await
            }
            // The ETag is read before the tags. If the object is replaced in between, the response will not match it.
            Location::Remote(_) => {
                Ok(self.describe(bucket.name.as_str(), key, version).await?.map(|object| ObjectAccessRecord {
                    basis: ObjectFingerprint::Etag(format!("\"{}\"", object.summary.etag)),
                    owner: bucket.owner.clone(),
                    acl: None,
                    tags: object.detail.tags,
                }))
            }
        }
    }

    async fn describe(
        &self,
        bucket: &str,
        key: &str,
        version: Option<&str>,
    ) -> Result<Option<Object>, RecordUnavailable> {
        let bucket = self.confirmed(bucket).await.ok().flatten().ok_or(RecordUnavailable)?;
        let objects = self.stores.objects(bucket, RequestModes::default(), None, KeyUser::Cluster).await;
        let objects = objects.map_err(|_| RecordUnavailable)?;
        match objects.describe(key, version).await {
            Ok(head) => Ok(Some(head.object)),
            Err(StoreError::Route(RouteError::NotRead(NotRead::Remote))) => Err(RecordUnavailable),
            Err(StoreError::Route(RouteError::NotRead(_) | RouteError::Absent(_))) => Ok(None),
            Err(StoreError::Remote(error)) if matches!(error.status(), Some(404 | 405)) => Ok(None),
            Err(_) => Err(RecordUnavailable),
        }
    }
}

impl From<MigrationError> for RecordUnavailable {
    fn from(_: MigrationError) -> Self {
        Self
    }
}

/// Reads only the tags of a pending version, because a HEAD of an SSE-C object would need its key.
async fn of_migrating(
    migrating: &MigratingBucket,
    key: &ObjectKey,
    id: Option<&str>,
) -> Result<Option<ObjectAccessRecord>, RecordUnavailable> {
    match migrating.find(key, id).await? {
        VersionLocation::Local(version) => ObjectAccessRecord::of(migrating.local_record(key, version).await),
        VersionLocation::Pending(pending) if pending.summary().marker => Ok(None),
        VersionLocation::Pending(pending) => {
            let source = migrating.source(key, &HeaderMap::new()).await?;
            let tags = source.tags(key.as_str(), migrating.origin.versioned.then_some(pending.source_id())).await;
            Ok(Some(ObjectAccessRecord {
                basis: ObjectFingerprint::Write(pending.summary().seq),
                owner: migrating.bucket.owner.clone(),
                acl: None,
                tags: tags.map_err(|_| RecordUnavailable)?,
            }))
        }
    }
}
