//! The usage and the quotas of buckets.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::bucket_query::{BucketDetail, BucketFilter, BucketPage};
use holdfast_wire::configuration::BucketChange;
use holdfast_wire::id::{BucketId, BucketName};
use holdfast_wire::request::{Read, Response};
use holdfast_wire::usage::{Quota, Usage};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::admin::{Admin, AdminError, InvalidInput};
use crate::cluster::OperationError;
use crate::text::size;

/// A change to a bucket's quota. Omitted fields keep their values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct QuotaSpec {
    /// The size limit: a number of bytes, a size with a unit (`10GiB`, `500MB`), or `none`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<Value>,
    /// The limit on objects, noncurrent versions and delete markers, or `none`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub objects: Option<Value>,
}

/// A bucket's quota. An absent value means no limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct QuotaView {
    pub bytes: Option<u64>,
    /// The limit on objects, noncurrent versions and delete markers.
    pub objects: Option<u64>,
}

/// A bucket's usage and quota.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct UsageView {
    pub bucket: String,
    pub objects: u64,
    /// The number of noncurrent versions and delete markers.
    pub versions: u64,
    /// The total size of all versions, and of the removed objects that its history holds.
    pub bytes: u64,
    pub uploads: u64,
    /// The total size of the parts of incomplete multipart uploads.
    pub part_bytes: u64,
    /// The size limit, which includes those parts.
    pub quota_bytes: Option<u64>,
    /// The limit on objects, noncurrent versions and delete markers.
    pub quota_objects: Option<u64>,
    /// The canonical ID of its owner. It is not sent, because a user who may list the bucket need not know it.
    #[serde(skip)]
    pub owner: String,
}

/// Parses a limit: a number, which may have a unit if `units` is set, or `none`.
pub fn amount(what: &str, value: &Value, units: bool) -> Result<Option<u64>, AdminError> {
    let expected = match units {
        true => "a whole number with an optional unit (500MB, 10GiB), or none",
        false => "a whole number, or none",
    };
    let bad =
        |what: &str, value: &str| InvalidInput::Value { what: what.to_owned(), value: value.to_owned(), expected };
    let text = match value {
        Value::Null => return Ok(None),
        Value::Number(number) => return number.as_u64().map(Some).ok_or_else(|| bad(what, &number.to_string()).into()),
        Value::String(text) if text == "none" => return Ok(None),
        Value::String(text) => text.trim(),
        other => return Err(bad(what, &other.to_string()).into()),
    };
    let number = size::bytes(text).filter(|_| units || text.bytes().all(|byte| byte.is_ascii_digit()));
    number.map(Some).ok_or_else(|| bad(what, text).into())
}

/// Applies a change to a quota. Returns `None` if no limit remains.
pub fn updated(now: Option<Quota>, spec: &QuotaSpec) -> Result<Option<Quota>, AdminError> {
    let mut quota = now.unwrap_or_default();
    if let Some(bytes) = &spec.bytes {
        quota.bytes = amount("bytes", bytes, true)?;
    }
    if let Some(objects) = &spec.objects {
        quota.objects = amount("objects", objects, false)?;
    }
    Ok(Some(quota).filter(|quota| !quota.is_none()))
}

fn usage_view(bucket: &Bucket, usage: Usage) -> UsageView {
    let Usage { objects, versions, bytes, uploads, part_bytes } = usage;
    let quota = bucket.configuration.quota.unwrap_or_default();
    let (quota_bytes, quota_objects) = (quota.bytes, quota.objects);
    UsageView {
        bucket: bucket.name.to_string(),
        objects,
        versions,
        bytes,
        uploads,
        part_bytes,
        quota_bytes,
        quota_objects,
        owner: bucket.owner.clone(),
    }
}

/// The usage of one bucket or of all. It is a sum over the shards, which are not read at exactly the same time.
pub async fn usage(admin: &Admin, name: Option<&str>) -> Result<Vec<UsageView>, AdminError> {
    let Some(name) = name else {
        let buckets = admin.select_buckets(BucketFilter::All, BucketDetail::BARE).await?;
        let sums = admin.cluster.usages().await?;
        let held = |bucket: &Bucket| sums.get(&bucket.id).copied().unwrap_or_default();
        return Ok(buckets.iter().map(|bucket| usage_view(bucket, held(bucket))).collect());
    };

    let bucket = admin.bucket(name).await?;
    let mut sum = Usage::default();
    for answer in admin.cluster.every_shard(&Read::Usage { bucket: Some(bucket.id) }).await? {
        let Response::Usage(held) = answer else { return Err(OperationError::UnexpectedResponse.into()) };
        sum = held.iter().fold(sum, |sum, one| sum.plus(one.usage));
    }
    Ok(vec![usage_view(&bucket, sum)])
}

/// The page of all buckets' [`usage`] that follows the name `after`.
pub async fn usage_page(admin: &Admin, after: Option<BucketName>) -> Result<BucketPage<UsageView>, AdminError> {
    let page = admin.bucket_page(BucketFilter::All, BucketDetail::BARE, after).await?;
    let views = usage_of(admin, &page.buckets).await?;
    Ok(page.with(views))
}

/// Like [`usage`], for these buckets and in their order.
pub async fn usage_of(admin: &Admin, buckets: &[Bucket]) -> Result<Vec<UsageView>, AdminError> {
    let ids: Vec<BucketId> = buckets.iter().map(|bucket| bucket.id).collect();
    let sums = admin.cluster.usages_of(&ids).await?;
    Ok(buckets.iter().map(|bucket| usage_view(bucket, sums.get(&bucket.id).copied().unwrap_or_default())).collect())
}

/// Updates a bucket's quota. Returns the new quota.
pub async fn set(admin: &Admin, name: &str, spec: &QuotaSpec) -> Result<QuotaView, AdminError> {
    let bucket = admin.bucket(name).await?;
    let quota = updated(bucket.configuration.quota, spec)?;
    if quota != bucket.configuration.quota {
        admin.change_bucket(name, BucketChange::Quota(quota)).await?;
    } else {
        admin.confirm_bucket(&bucket).await?;
    }
    let Quota { bytes, objects } = quota.unwrap_or_default();
    Ok(QuotaView { bytes, objects })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn amounts_are_numbers_with_or_without_a_unit() {
        for (value, found) in [
            (json!(5), Some(5)),
            (json!("7"), Some(7)),
            (json!("10GiB"), Some(10 << 30)),
            (json!("2 MB"), Some(2_000_000)),
            (json!("none"), None),
            (json!(null), None),
        ] {
            assert_eq!(amount("bytes", &value, true).unwrap(), found, "{value}");
        }
        for value in [json!("GiB"), json!("1.5GiB"), json!("99999999999TiB"), json!(-1), json!("5 parsecs"), json!([])]
        {
            assert!(amount("bytes", &value, true).is_err(), "{value}");
        }
        assert!(amount("objects", &json!("5kB"), false).is_err());
    }

    #[test]
    fn a_quota_keeps_what_is_not_requested() {
        let both = Some(Quota { bytes: Some(5), objects: Some(6) });
        let bytes = |value| QuotaSpec { bytes: Some(value), objects: None };
        assert_eq!(updated(both, &bytes(json!(7))).unwrap(), Some(Quota { bytes: Some(7), objects: Some(6) }));
        let none = QuotaSpec { bytes: Some(json!("none")), objects: Some(json!("none")) };
        assert_eq!(updated(both, &none).unwrap(), None);
        assert_eq!(updated(None, &QuotaSpec::default()).unwrap(), None);
    }
}
