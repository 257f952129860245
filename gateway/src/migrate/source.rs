//! Reads what is needed to migrate a whole store: its buckets, and their settings as changes to local buckets.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::usage::Quota;
use http::Method;
use s3s::dto::{BucketLifecycleConfiguration, CORSConfiguration, Tagging};
use s3s::{S3ErrorCode, S3Result};

use crate::s3::document::check_cors;
use crate::s3::lifecycle::rules::of_rules;
use crate::s3::tags;
use crate::store::remote::request::OutgoingRequest;
use crate::store::remote::{Product, RemoteStore};
use crate::store::{RemoteError, RemoteRequestError};
use crate::xml::stored;

/// The settings of a source bucket, apart from those that every migration adopts.
#[derive(Debug, Default)]
pub struct BucketSettings {
    /// Not validated.
    pub policy: Option<String>,
    /// The other settings, each with its description.
    pub changes: Vec<(&'static str, BucketChange)>,
    /// The settings that cannot be copied, with the reasons.
    pub notes: Vec<String>,
}

/// When a setting is copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyTime {
    Start,
    /// Any earlier, lifecycle rules would delete objects and a quota would reject them while they are being copied.
    Finish,
}

impl BucketSettings {
    /// The changes that are due. Settings that the local bucket already has are kept.
    pub fn due(self, bucket: &Bucket, now: CopyTime) -> Vec<BucketChange> {
        let is_due = |change: &BucketChange| match (change, now) {
            (BucketChange::Tags(_), CopyTime::Start) => bucket.tags.is_empty(),
            (BucketChange::Document(kind, _), CopyTime::Start) => bucket.document(*kind).is_none(),
            (BucketChange::Lifecycle(_), CopyTime::Finish) => bucket.configuration.lifecycle.is_none(),
            (BucketChange::Quota(_), CopyTime::Finish) => bucket.configuration.quota.is_none(),
            _ => false,
        };
        self.changes.into_iter().map(|(_, change)| change).filter(is_due).collect()
    }

    /// Reads the settings. `day_ms` is the length of a day in lifecycle rules.
    pub async fn read(store: &RemoteStore, bucket: &str, day_ms: u64) -> Result<Self, RemoteRequestError> {
        let read = async |name, evidence| {
            let text = configuration(store, bucket, name).await?;
            Ok::<_, RemoteRequestError>(text.filter(|text| text.contains(evidence)))
        };
        let mut settings = Self { policy: read("policy", "Statement").await?, ..Self::default() };
        settings.add("tags", read("tagging", "<Tag>").await?.as_deref().map(bucket_tags));
        settings.add("CORS rules", read("cors", "<CORSRule>").await?.as_deref().map(cors));
        settings.add("lifecycle rules", read("lifecycle", "<Rule>").await?.map(|text| lifecycle(&text, day_ms)));
        match quota(store, bucket).await {
            Ok(quota) => settings.add("quota", quota.map(Ok)),
            Err(error) => settings.notes.push(format!("not copied: the quota, if there is one: {error}")),
        }
        Ok(settings)
    }

    fn add(&mut self, description: &'static str, change: Option<S3Result<BucketChange>>) {
        match change {
            None => {}
            Some(Ok(change)) => self.changes.push((description, change)),
            Some(Err(error)) => {
                let reason = error.message().unwrap_or("the document is not supported");
                self.notes.push(format!("not copied: {description}: {reason}"));
            }
        }
    }
}

/// Reads a subresource of a remote bucket; `None` if it is not set or not supported.
pub(super) async fn configuration(
    store: &RemoteStore,
    bucket: &str,
    name: &str,
) -> Result<Option<String>, RemoteRequestError> {
    match store.text(&OutgoingRequest::new(Method::GET, bucket, "").with(name, "")).await {
        // A store that does not know the subresource may list the bucket instead.
        Ok(text) => Ok(Some(text).filter(|text| !text.trim().is_empty() && !text.contains("<ListBucketResult"))),
        Err(error) if !error.has_code(&S3ErrorCode::NoSuchBucket) && matches!(error.status(), Some(404 | 501)) => {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

fn bucket_tags(text: &str) -> S3Result<BucketChange> {
    tags::of_bucket(stored::read::<Tagging>(text)?.tag_set).map(BucketChange::Tags)
}

fn cors(text: &str) -> S3Result<BucketChange> {
    let rules: CORSConfiguration = stored::read(text)?;
    check_cors(&rules)?;
    Ok(BucketChange::Document(Document::Cors, Some(stored::write(&rules)?)))
}

fn lifecycle(text: &str, day_ms: u64) -> S3Result<BucketChange> {
    // MinIO adds the time of the last change.
    let text = match (text.split_once("<ExpiryUpdatedAt>"), text.split_once("</ExpiryUpdatedAt>")) {
        (Some((before, _)), Some((_, after))) => format!("{before}{after}"),
        _ => text.to_owned(),
    };
    let rules = stored::read::<BucketLifecycleConfiguration>(&text)?.rules;
    Ok(BucketChange::Lifecycle(Some(of_rules(rules, day_ms, false)?)))
}

/// S3 has no quotas, so only MinIO's can be read.
async fn quota(store: &RemoteStore, bucket: &str) -> Result<Option<BucketChange>, RemoteRequestError> {
    if store.product() != Product::MinIo {
        return Ok(None);
    }
    let request = OutgoingRequest::new(Method::GET, "minio", "admin/v3/get-bucket-quota").with("bucket", bucket);
    let text = store.text(&request).await?;
    let quota: serde_json::Value =
        serde_json::from_str(&text).map_err(|_| RemoteError::invalid_response("unexpected document"))?;
    let bytes = ["size", "quota"].into_iter().filter_map(|field| quota[field].as_u64()).find(|bytes| *bytes > 0);
    Ok(bytes.map(|bytes| BucketChange::Quota(Some(Quota { bytes: Some(bytes), objects: None }))))
}

/// Lists the buckets that the remote's credentials can see.
pub async fn bucket_names(store: &RemoteStore) -> Result<Vec<String>, RemoteRequestError> {
    let text = store.text(&OutgoingRequest::new(Method::GET, "", "")).await?;
    let document = roxmltree::Document::parse(&text).ok();
    let document = document.filter(|document| document.root_element().has_tag_name("ListAllMyBucketsResult"));
    let document = document.ok_or_else(|| RemoteError::invalid_response("unexpected document"))?;
    let names = document.descendants().filter(|node| node.has_tag_name("Name"));
    Ok(names.filter_map(|node| node.text()).map(str::to_owned).collect())
}
