//! Reads what is needed to migrate a whole store: its buckets, and their settings as changes to local buckets.

use holdfast_gateway_iam::public_access::PublicAccess;
use holdfast_gateway_protocol::document::cors::check_cors;
use holdfast_gateway_protocol::document::lifecycle::of_rules;
use holdfast_gateway_protocol::document::tags;
use holdfast_gateway_protocol::document::website::validate;
use holdfast_gateway_protocol::document_limits::{CORS_BYTES, WEBSITE_BYTES};
use holdfast_gateway_protocol::xml::{shape, stored};
use holdfast_gateway_store::remote::request::OutgoingRequest;
use holdfast_gateway_store::remote::{Product, RemoteStore};
use holdfast_gateway_store::{RemoteError, RemoteRequestError};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::usage::Quota;
use http::Method;
use s3s::dto::{
    BucketLifecycleConfiguration, CORSConfiguration, PublicAccessBlockConfiguration, Tagging, WebsiteConfiguration,
};
use s3s::xml::{Deserialize, Deserializer};
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};

/// The settings of a source bucket, apart from those that every migration adopts.
#[derive(Debug, Default)]
pub struct BucketSettings {
    /// Not validated.
    pub policy: Option<String>,
    /// Whether the source is MinIO, which reads policies differently.
    pub is_minio: bool,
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
        let is_due = |change: &BucketChange| {
            let waits = matches!(change, BucketChange::Lifecycle(_) | BucketChange::Quota(_));
            waits == (now == CopyTime::Finish) && local(bucket, change).is_none()
        };
        self.changes.into_iter().map(|(_, change)| change).filter(is_due).collect()
    }

    /// Replaces each change that is not made, because the local bucket has a different value, with a note.
    pub fn note_conflicts(&mut self, bucket: &Bucket) {
        self.changes.retain(|(description, change)| {
            let differs = local(bucket, change).is_some_and(|local| local != *change);
            self.notes.extend(differs.then(|| format!("not copied: {description}: this cluster has its own")));
            !differs
        });
    }

    /// Reads the settings. `day_ms` is the length of a day in lifecycle rules.
    pub async fn read(store: &RemoteStore, bucket: &str, day_ms: u64) -> Result<Self, RemoteRequestError> {
        let read = async |name, evidence| {
            let text = configuration(store, bucket, name).await?;
            Ok::<_, RemoteRequestError>(text.filter(|text| text.contains(evidence)))
        };
        let mut settings = Self { policy: read("policy", "Statement").await?, ..Self::default() };
        settings.is_minio = store.identify(bucket).await? == Product::MinIo;
        // A policy may be safe only with these settings, so then they have to be readable and valid.
        match read("publicAccessBlock", "<PublicAccessBlockConfiguration").await {
            Ok(text) => settings.changes.extend(text.as_deref().map(public_access).transpose()?),
            Err(error) if settings.policy.is_some() || error.is_outage() => return Err(error),
            Err(error) => settings.notes.push(format!("not copied: Block Public Access, if it is set: {error}")),
        }
        settings.add("tags", read("tagging", "<Tag>").await?.as_deref().map(bucket_tags));
        settings.add("CORS rules", read("cors", "<CORSRule>").await?.as_deref().map(cors));
        match read("website", "<WebsiteConfiguration").await {
            Ok(text) => settings.add("website configuration", text.as_deref().map(website)),
            Err(error) if error.is_outage() => return Err(error),
            Err(error) => {
                settings.notes.push(format!("not copied: the website configuration, if there is one: {error}"))
            }
        }
        if let Some(text) = read("lifecycle", "<Rule>").await? {
            settings.add_lifecycle(&text, day_ms);
        }
        match quota(store, bucket).await {
            Ok(quota) => settings.add("quota", quota.map(Ok)),
            Err(error) if error.is_outage() => return Err(error),
            Err(error) => settings.notes.push(format!("not copied: the quota, if there is one: {error}")),
        }
        Ok(settings)
    }

    /// Takes the rules one by one, because stores have extensions. Leaving out a rule never deletes anything.
    fn add_lifecycle(&mut self, text: &str, day_ms: u64) {
        let mut rules = Vec::new();
        for (number, rest) in (1..).zip(text.split("<Rule>").skip(1)) {
            let rule = rest.split_once("</Rule>").map_or(rest, |(rule, _)| rule);
            let alone = parse::<BucketLifecycleConfiguration>(&format!(
                "<LifecycleConfiguration><Rule>{rule}</Rule></LifecycleConfiguration>"
            ));
            match alone.and_then(|alone| of_rules(alone.rules.clone(), day_ms, false).map(|_| alone.rules)) {
                Ok(valid) => rules.extend(valid),
                Err(error) => self.add_failure(&format!("lifecycle rule {number}"), &error),
            }
        }
        let lifecycle = (!rules.is_empty()).then(|| of_rules(rules, day_ms, false));
        self.add("lifecycle rules", lifecycle.map(|rules| Ok(BucketChange::Lifecycle(Some(rules?)))));
    }

    fn add_failure(&mut self, description: &str, error: &S3Error) {
        let reason = error.message().filter(|_| *error.code() != S3ErrorCode::MalformedXML);
        self.notes.push(format!("not copied: {description}: {}", reason.unwrap_or("it is not valid in S3")));
    }

    fn add(&mut self, description: &'static str, change: Option<S3Result<BucketChange>>) {
        match change {
            None => {}
            Some(Ok(change)) => self.changes.push((description, change)),
            Some(Err(error)) => self.add_failure(description, &error),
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
    tags::of_bucket(parse::<Tagging>(text)?.tag_set).map(BucketChange::Tags)
}

fn cors(text: &str) -> S3Result<BucketChange> {
    let rules: CORSConfiguration = parse(at_most(text, CORS_BYTES)?)?;
    check_cors(&rules)?;
    Ok(BucketChange::Document(Document::Cors, Some(stored::write(&rules)?)))
}

fn website(text: &str) -> S3Result<BucketChange> {
    let website: WebsiteConfiguration = parse(at_most(text, WEBSITE_BYTES)?)?;
    validate::configuration(&website)?;
    Ok(BucketChange::Document(Document::Website, Some(stored::write(&website)?)))
}

fn public_access(text: &str) -> Result<(&'static str, BucketChange), RemoteError> {
    let asked: PublicAccessBlockConfiguration =
        parse(text).map_err(|_| RemoteError::invalid_response("the Block Public Access settings cannot be parsed"))?;
    let document = Some(PublicAccess::from(asked).document());
    Ok(("Block Public Access", BucketChange::Document(Document::PublicAccessBlock, document)))
}

fn at_most(text: &str, max: usize) -> S3Result<&str> {
    if text.len() <= max { Ok(text) } else { Err(s3_error!(InvalidRequest, "it has more than {max} bytes")) }
}

fn parse<T: for<'xml> Deserialize<'xml>>(text: &str) -> S3Result<T> {
    T::deserialize(&mut Deserializer::new(text.as_bytes())).map_err(|_| s3_error!(MalformedXML))
}

/// The value that the bucket has for the setting of `change`, if any.
fn local(bucket: &Bucket, change: &BucketChange) -> Option<BucketChange> {
    let configuration = &bucket.configuration;
    match change {
        BucketChange::Tags(_) => (!bucket.tags.is_empty()).then(|| BucketChange::Tags(bucket.tags.clone())),
        BucketChange::Document(kind, _) => {
            Some(BucketChange::Document(*kind, Some(bucket.document(*kind)?.to_owned())))
        }
        BucketChange::Lifecycle(_) => Some(BucketChange::Lifecycle(Some(configuration.lifecycle.clone()?))),
        BucketChange::Quota(_) => Some(BucketChange::Quota(Some(configuration.quota?))),
        BucketChange::Versioning(_)
        | BucketChange::Lock(_)
        | BucketChange::Feed(_)
        | BucketChange::History(_)
        | BucketChange::Owner { .. }
        | BucketChange::LifecycleOfOwner { .. } => None,
    }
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
    let document = shape::response(&text);
    let document = document.filter(|document| document.root_element().has_tag_name("ListAllMyBucketsResult"));
    let document = document.ok_or_else(|| RemoteError::invalid_response("unexpected document"))?;
    let names = document.descendants().filter(|node| node.has_tag_name("Name"));
    Ok(names.filter_map(|node| node.text()).map(str::to_owned).collect())
}
