//! Where a copy comes from: the source's record and its bytes.

use std::sync::Arc;

use futures::FutureExt;
use holdfast_cluster::router::{RequestModes, RouteError};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::condition::{ReadCondition, ReadRefusal};
use holdfast_wire::id::{ObjectKey, VersionId};
use holdfast_wire::moving::MigrationStage;
use holdfast_wire::object::{ChecksumAlgorithm, Object};
use holdfast_wire::request::{GetObject, NotRead, RangeSpec};
use holdfast_wire::sealed::spans;
use s3s::{S3Result, s3_error};

use super::cross_store::RemoteSource;
use crate::body::Intake;
use crate::call::ObjectName;
use crate::checksum::claim::ChecksumClaim;
use crate::error::of_route;
use crate::s3::S3Service;
use crate::s3::moving::{MigratingBucket, STRONG};
use crate::s3::request::{key, version};
use crate::seal;

/// The source of a copy.
pub struct CopyOrigin {
    /// Its bucket.
    pub bucket: Arc<Bucket>,
    /// Its key.
    pub key: ObjectKey,
    /// `None`: the current object.
    pub version: Option<VersionId>,
    /// Where it is read, if its bucket is elsewhere.
    pub remote: Option<Box<RemoteSource>>,
}

impl CopyOrigin {
    /// What has just been brought may not have reached every replica.
    fn modes(&self, asked: RequestModes) -> RequestModes {
        if MigrationStage::of(&self.bucket).is_some_and(MigrationStage::is_moving) { STRONG } else { asked }
    }
}

impl S3Service {
    pub(super) async fn source(&self, from: &ObjectName, expected_owner: Option<&str>) -> S3Result<CopyOrigin> {
        let (key, id) = (key(from.key.clone())?, from.version.as_deref());
        if let Some((bucket, at)) = self.away(&from.bucket).await? {
            let bucket = self.known(Ok(bucket), expected_owner)?;
            let remote = Some(RemoteSource::new(self, &at, key.as_str(), id).await?);
            return Ok(CopyOrigin { bucket, key, version: None, remote });
        }
        let bucket = self.bucket(&from.bucket, expected_owner).await;
        let version = match bucket.as_ref().ok().and_then(|bucket| MigratingBucket::of(self, bucket)) {
            Some(moving) => Box::pin(moving.need(&key, id)).await?,
            None => version(id)?,
        };
        Ok(CopyOrigin { bucket: bucket?, key, version, remote: None })
    }

    /// The source's record, if the conditions on it hold.
    pub(super) async fn source_record(
        &self,
        from: &CopyOrigin,
        modes: RequestModes,
        condition: &ReadCondition,
    ) -> S3Result<Object> {
        if let Some(remote) = &from.remote {
            return remote.record(condition).boxed().await;
        }
        let get = GetObject {
            bucket: from.bucket.id,
            key: from.key.clone(),
            head: true,
            range: RangeSpec::All,
            condition: condition.clone(),
            version: from.version,
            seq: None,
        };
        match self.router.get(&from.bucket, from.modes(modes), get).await {
            Ok(got) => Ok(got.object),
            // A copy is no read of a cache: what was not modified fails like any other condition.
            Err(RouteError::NotRead(NotRead::Condition { refusal: ReadRefusal::NotModified, .. })) => {
                Err(s3_error!(PreconditionFailed))
            }
            Err(RouteError::NotRead(NotRead::DeleteMarker { named: true, .. })) => Err(s3_error!(
                InvalidRequest,
                "The source of a copy request may not specifically refer to a delete marker by version id."
            )),
            Err(error) => Err(of_route(error)),
        }
    }

    /// The bytes of `object`, and of no later one, as a body to take in. `None` when it was replaced meanwhile.
    pub(super) async fn source_body(
        &self,
        from: &CopyOrigin,
        modes: RequestModes,
        object: &Object,
        (range, key): (RangeSpec, Option<&seal::DataKey>),
        algorithm: ChecksumAlgorithm,
    ) -> S3Result<Option<Intake>> {
        if let Some(remote) = &from.remote {
            return remote.body(object, range, algorithm).boxed().await.map(Some);
        }
        let get = GetObject {
            bucket: from.bucket.id,
            key: from.key.clone(),
            head: false,
            range,
            condition: ReadCondition::default(),
            version: from.version,
            seq: Some(object.summary.seq),
        };
        match self.router.get(&from.bucket, from.modes(modes), get).await {
            Ok(got) => {
                let body = match key {
                    Some(key) => seal::open(key, spans(&got.object, got.range), got.body),
                    None => got.body,
                };
                Ok(Some(Intake::of_source(body, got.range.1, ChecksumClaim::NONE.or(algorithm))))
            }
            Err(RouteError::Absent(_) | RouteError::NotRead(NotRead::NoSuchKey)) => Ok(None),
            Err(error) => Err(of_route(error)),
        }
    }
}
