//! Lifecycle configuration operations and the `x-amz-expiration` header.

use holdfast_gateway_protocol::document::lifecycle::{LifecycleDialect, of_rules_in, shown, size_varies, smallest};
use holdfast_gateway_protocol::error::of_route;
use holdfast_gateway_protocol::header::http_date;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::lifecycle::Rule;
use holdfast_wire::object::Summary;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use s3s::dto::{
    DeleteBucketLifecycleInput, DeleteBucketLifecycleOutput, GetBucketLifecycleConfigurationInput,
    GetBucketLifecycleConfigurationOutput, LifecycleExpiration, LifecycleRule, PutBucketLifecycleConfigurationInput,
    PutBucketLifecycleConfigurationOutput,
};
use s3s::{S3Request, S3Response, S3Result};

use super::S3Service;
use super::unconfigured::MissingConfiguration;

/// Returns the `x-amz-expiration` value: when the current version expires, and under which rule.
pub fn expiration(bucket: &Bucket, key: &str, summary: &Summary, tags: &[(String, String)]) -> Option<String> {
    let (due_ms, rule) = bucket.configuration.lifecycle.as_ref()?.current(key, summary, tags)?;
    let id = utf8_percent_encode(&rule.id, &ID_KEPT);
    Some(format!("expiry-date=\"{}\", rule-id=\"{id}\"", http_date(due_ms)))
}

/// The properties of a new object that lifecycle rules can filter on. They are kept only if the bucket has rules.
pub struct ExpiryInputs {
    size: u64,
    tags: Vec<(String, String)>,
}

impl ExpiryInputs {
    /// Returns `None` if the bucket has no lifecycle configuration.
    pub fn of(bucket: &Bucket, size: u64, tags: &[(String, String)]) -> Option<Self> {
        bucket.configuration.lifecycle.as_ref().map(|_| Self { size, tags: tags.to_vec() })
    }

    /// Returns the `x-amz-expiration` value, if a rule applies.
    pub fn told(self, bucket: &Bucket, key: &str, modified_ms: u64) -> Option<String> {
        let summary = Summary { size: self.size, modified_ms, ..Summary::default() };
        expiration(bucket, key, &summary, &self.tags)
    }
}

/// The characters of a rule ID to percent-encode: all but alphanumerics, `-_.~` and space.
const ID_KEPT: percent_encoding::AsciiSet =
    NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b' ');

pub async fn put(
    s3: &S3Service,
    req: S3Request<PutBucketLifecycleConfigurationInput>,
) -> S3Result<S3Response<PutBucketLifecycleConfigurationOutput>> {
    let input = req.input;
    let rules = input.lifecycle_configuration.map(|configuration| configuration.rules).unwrap_or_default();
    let size_varies = size_varies(input.transition_default_minimum_object_size.as_ref())?;
    let dialect = if s3.config.minio.is_some() { LifecycleDialect::Minio } else { LifecycleDialect::Aws };
    let keeps_markers: Vec<bool> = rules.iter().map(states_kept_markers).collect();
    let lifecycle = of_rules_in(dialect, rules, s3.config.lifecycle_day_ms, size_varies)?;
    let kept_markers = kept_markers_document(&lifecycle.rules, &keeps_markers);

    let bucket = s3.bucket_now(&input.bucket, input.expected_bucket_owner.as_deref()).await?;
    s3.router.change_bucket(bucket.name.clone(), BucketChange::Lifecycle(Some(lifecycle))).await.map_err(of_route)?;
    s3.store_stated_default(&bucket, Document::KeptMarkers, kept_markers).await?;
    Ok(S3Response::new(PutBucketLifecycleConfigurationOutput {
        transition_default_minimum_object_size: Some(smallest(size_varies)),
    }))
}

fn states_kept_markers(rule: &LifecycleRule) -> bool {
    rule.expiration.as_ref().is_some_and(|expiration| expiration.expired_object_delete_marker == Some(false))
}

/// The [`Document::KeptMarkers`] for `rules`. `is_stated` has one value for each of them.
fn kept_markers_document(rules: &[Rule], is_stated: &[bool]) -> Option<String> {
    let stating = rules.iter().zip(is_stated).filter(|(_, is_stated)| **is_stated);
    let ids: Vec<&str> = stating.map(|(rule, _)| rule.id.as_str()).collect();
    (!ids.is_empty()).then(|| serde_json::json!(ids).to_string())
}

/// The rules as a client has written them. An outdated document only spells out what holds for a rule anyway.
fn written_rules(bucket: &Bucket, rules: &[Rule]) -> Vec<LifecycleRule> {
    let stored = bucket.document(Document::KeptMarkers);
    let kept_markers: Vec<String> = stored.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();

    let as_written = |rule: &Rule| {
        let mut written = shown(rule);
        if written.expiration.is_none() && kept_markers.contains(&rule.id) {
            written.expiration =
                Some(LifecycleExpiration { expired_object_delete_marker: Some(false), ..Default::default() });
        }
        written
    };
    rules.iter().map(as_written).collect()
}

pub async fn get(
    s3: &S3Service,
    req: S3Request<GetBucketLifecycleConfigurationInput>,
) -> S3Result<S3Response<GetBucketLifecycleConfigurationOutput>> {
    let bucket = s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    let lifecycle = bucket.configuration.lifecycle.as_ref().ok_or_else(|| MissingConfiguration::Lifecycle.error())?;
    Ok(S3Response::new(GetBucketLifecycleConfigurationOutput {
        rules: Some(written_rules(&bucket, &lifecycle.rules)),
        transition_default_minimum_object_size: Some(smallest(lifecycle.size_varies)),
    }))
}

pub async fn delete(
    s3: &S3Service,
    req: S3Request<DeleteBucketLifecycleInput>,
) -> S3Result<S3Response<DeleteBucketLifecycleOutput>> {
    let bucket = s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    let change = bucket.configuration.lifecycle.is_some().then_some(BucketChange::Lifecycle(None));
    s3.router.ensure_bucket(&bucket.name, change).await.map_err(of_route)?;
    Ok(S3Response::new(DeleteBucketLifecycleOutput::default()))
}
