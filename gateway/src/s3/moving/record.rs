//! Policies with conditions on an object's tags look where a read would: without its tags no denial would count.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::ObjectKey;
use holdfast_wire::object::Upload;

use super::key::VersionLocation;
use super::{MigratingBucket, MigrationError};
use crate::auth::{BucketLookup, BucketSource, ObjectAccessRecord, RecordUnavailable};
use crate::call::ObjectFingerprint;
use crate::remote::AllBuckets;
use crate::s3::S3Service;

#[async_trait::async_trait]
impl BucketSource for S3Service {
    async fn find(&self, name: &str) -> BucketLookup {
        self.router.find(name).await
    }

    async fn upload(&self, bucket: &Bucket, key: &str, id: &str) -> Result<Option<Upload>, RecordUnavailable> {
        BucketSource::upload(&self.router, bucket, key, id).await
    }

    async fn record(
        &self,
        bucket: &Bucket,
        key: &str,
        version: Option<&str>,
    ) -> Result<Option<ObjectAccessRecord>, RecordUnavailable> {
        let bucket = self.confirmed(&bucket.name).await.map_err(|_| RecordUnavailable)?;
        let moving = MigratingBucket::of(self, &bucket).filter(|moving| !moving.origin.stage.is_elsewhere());
        match (moving, self.remotes.clone()) {
            (Some(moving), _) => match key.parse() {
                Ok(key) => moving.record(&key, version).await,
                Err(_) => Ok(None),
            },
            (None, Some(remotes)) => {
                AllBuckets { router: self.router.clone(), remotes }.record(&bucket, key, version).await
            }
            (None, None) => self.router.record(&bucket, key, version).await,
        }
    }
}

impl From<MigrationError> for RecordUnavailable {
    fn from(_: MigrationError) -> Self {
        Self
    }
}

impl MigratingBucket {
    async fn record(&self, key: &ObjectKey, id: Option<&str>) -> Result<Option<ObjectAccessRecord>, RecordUnavailable> {
        match self.find(key, id).await? {
            VersionLocation::Here(version) => ObjectAccessRecord::of(self.record_here(key, version).await),
            VersionLocation::There(awaited) if awaited.summary().marker => Ok(None),
            VersionLocation::There(awaited) => {
                let get = self.get_there(&awaited.history, awaited.place as usize)?;
                let tags =
                    self.store().await.map_err(MigrationError::from)?.tags(&get).await.map_err(MigrationError::from)?;
                Ok(Some(ObjectAccessRecord {
                    basis: ObjectFingerprint::Write(awaited.summary().seq),
                    owner: self.bucket.owner.clone(),
                    acl: None,
                    tags,
                }))
            }
        }
    }
}
