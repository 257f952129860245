//! The operations of Object Lock: the bucket configuration, and the retention and legal hold of versions.

use holdfast_gateway_protocol::document::lock::{asked_retention, bucket_lock, hold_status, mode_name, time};
use holdfast_gateway_protocol::error::{custom, of_route};
use holdfast_gateway_store::local::unexpected;
use holdfast_wire::configuration::BucketChange;
use holdfast_wire::lock::Period;
use holdfast_wire::object::Object;
use holdfast_wire::request::{Amend, Amendment, Write, WriteOutcome};
use http::StatusCode;
use s3s::dto::{
    self, GetObjectLegalHoldInput, GetObjectLegalHoldOutput, GetObjectLockConfigurationInput,
    GetObjectLockConfigurationOutput, GetObjectRetentionInput, GetObjectRetentionOutput, ObjectLockConfiguration,
    ObjectLockEnabled, ObjectLockLegalHold, ObjectLockLegalHoldStatus, ObjectLockRetention, ObjectLockRetentionMode,
    ObjectLockRule, PutObjectLegalHoldInput, PutObjectLegalHoldOutput, PutObjectLockConfigurationInput,
    PutObjectLockConfigurationOutput, PutObjectRetentionInput, PutObjectRetentionOutput,
};
use s3s::{S3Request, S3Response, S3Result, s3_error};

use super::S3Service;
use super::answer::written;
use super::read::pin;
use super::request::{key, modes, version};
use crate::call::Invocation;

pub async fn put_configuration(
    s3: &S3Service,
    req: S3Request<PutObjectLockConfigurationInput>,
) -> S3Result<S3Response<PutObjectLockConfigurationOutput>> {
    let input = req.input;
    let lock = bucket_lock(input.object_lock_configuration)?;
    let bucket = s3.bucket_now(&input.bucket, input.expected_bucket_owner.as_deref()).await?;
    s3.router.change_bucket(bucket.name.clone(), BucketChange::Lock(lock)).await.map_err(of_route)?;
    Ok(S3Response::new(PutObjectLockConfigurationOutput::default()))
}

pub async fn configuration(
    s3: &S3Service,
    req: S3Request<GetObjectLockConfigurationInput>,
) -> S3Result<S3Response<GetObjectLockConfigurationOutput>> {
    let bucket = s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    let Some(lock) = bucket.configuration.lock else {
        let mut error =
            s3_error!(ObjectLockConfigurationNotFoundError, "Object Lock configuration does not exist for this bucket");
        error.set_status_code(StatusCode::NOT_FOUND);
        return Err(error);
    };
    let rule = lock.default.map(|default| {
        let count = |count: u32| i32::try_from(count).ok();
        let (days, years) = match default.period {
            Period::Days(days) => (count(days), None),
            Period::Years(years) => (None, count(years)),
        };
        let mode = Some(ObjectLockRetentionMode::from_static(mode_name(default.mode)));
        ObjectLockRule { default_retention: Some(dto::DefaultRetention { days, mode, years }) }
    });
    let object_lock_enabled = Some(ObjectLockEnabled::from_static(ObjectLockEnabled::ENABLED));
    Ok(S3Response::new(GetObjectLockConfigurationOutput {
        object_lock_configuration: Some(ObjectLockConfiguration { object_lock_enabled, rule }),
    }))
}

/// The object version that a request targets.
pub struct LockTarget<'a> {
    pub bucket: &'a str,
    /// The expected bucket owner.
    pub owner: Option<&'a str>,
    pub key: String,
    pub version: Option<&'a str>,
}

/// The [`LockTarget`] of an input.
macro_rules! subject {
    ($input:expr) => {
        $crate::s3::lock::LockTarget {
            bucket: &$input.bucket,
            owner: $input.expected_bucket_owner.as_deref(),
            key: std::mem::take(&mut $input.key),
            version: $input.version_id.as_deref(),
        }
    };
}

pub(super) use subject;

impl S3Service {
    /// Reads a version's metadata. Fails if the bucket does not have Object Lock enabled.
    async fn lockable(
        &self,
        headers: &http::HeaderMap,
        LockTarget { bucket, owner: expected_owner, key: name, version: version_id }: LockTarget<'_>,
    ) -> S3Result<Object> {
        let version = version(version_id)?;
        if self.bucket(bucket, expected_owner).await?.configuration.lock.is_none() {
            return Err(s3_error!(InvalidRequest, "Bucket is missing Object Lock Configuration"));
        }
        Ok(self.record(headers, bucket, expected_owner, name, version).await?.1)
    }

    /// Changes a version's metadata without touching its data.
    pub(super) async fn amend<T>(
        &self,
        (headers, extensions): (&http::HeaderMap, &http::Extensions),
        subject: LockTarget<'_>,
        change: Amendment,
        output: impl FnOnce(Option<String>) -> T,
    ) -> S3Result<S3Response<T>> {
        let modes = modes(headers)?;
        let (key, version) = (key(subject.key)?, version(subject.version)?);
        let bucket = self.bucket(subject.bucket, subject.owner).await?;
        let amend = Amend { bucket: bucket.id, key: key.clone(), version, change };
        let (once, pin) = (Invocation::request_id_in(extensions), pin(extensions, &key, version)?);
        let writing = self.router.write_pinned((once, pin.as_ref()), &bucket, &key, modes, Write::Amend(amend));
        let answer = writing.await.map_err(of_route)?;
        let WriteOutcome::Stored { seq, version, .. } = answer.outcome else { return Err(unexpected(&answer)) };
        Ok(written(output(version.map(|version| version.to_string())), seq, answer.ack))
    }
}

fn no_lock() -> s3s::S3Error {
    custom(
        "NoSuchObjectLockConfiguration",
        StatusCode::NOT_FOUND,
        "The specified object does not have a ObjectLock configuration",
    )
}

pub async fn retention(
    s3: &S3Service,
    mut req: S3Request<GetObjectRetentionInput>,
) -> S3Result<S3Response<GetObjectRetentionOutput>> {
    let input = &mut req.input;
    let object = s3.lockable(&req.headers, subject!(input)).await?;
    let retention = object.detail.lock.retention.ok_or_else(no_lock)?;
    let retention = ObjectLockRetention {
        mode: Some(ObjectLockRetentionMode::from_static(mode_name(retention.mode))),
        retain_until_date: Some(time(retention.until_ms)),
    };
    Ok(S3Response::new(GetObjectRetentionOutput { retention: Some(retention) }))
}

pub async fn put_retention(
    s3: &S3Service,
    mut req: S3Request<PutObjectRetentionInput>,
) -> S3Result<S3Response<PutObjectRetentionOutput>> {
    let input = &mut req.input;
    let retention = asked_retention(input.retention.take())?;
    let bypass_governance = input.bypass_governance_retention.unwrap_or(false);
    let change = Amendment::Retention { retention, bypass_governance };
    let output = |_| PutObjectRetentionOutput::default();
    s3.amend((&req.headers, &req.extensions), subject!(input), change, output).await
}

pub async fn legal_hold(
    s3: &S3Service,
    mut req: S3Request<GetObjectLegalHoldInput>,
) -> S3Result<S3Response<GetObjectLegalHoldOutput>> {
    let input = &mut req.input;
    let object = s3.lockable(&req.headers, subject!(input)).await?;
    let hold = object.detail.lock.legal_hold.ok_or_else(no_lock)?;
    let status = Some(hold_status(hold));
    Ok(S3Response::new(GetObjectLegalHoldOutput { legal_hold: Some(ObjectLockLegalHold { status }) }))
}

pub async fn put_legal_hold(
    s3: &S3Service,
    mut req: S3Request<PutObjectLegalHoldInput>,
) -> S3Result<S3Response<PutObjectLegalHoldOutput>> {
    let input = &mut req.input;
    let status = input.legal_hold.take().and_then(|hold| hold.status);
    let hold = match status.as_ref().map(ObjectLockLegalHoldStatus::as_str) {
        Some("ON") => true,
        Some("OFF") => false,
        None | Some(_) => return Err(s3_error!(MalformedXML)),
    };
    let output = |_| PutObjectLegalHoldOutput::default();
    s3.amend((&req.headers, &req.extensions), subject!(input), Amendment::LegalHold(hold), output).await
}
