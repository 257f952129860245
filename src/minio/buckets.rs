//! Buckets that no client creates: those in Bitnami's `MINIO_DEFAULT_BUCKETS`, and those made with `mkdir DIR/NAME`.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::router::Router;
use holdfast_gateway::minio::{MinioDefaults, PendingBuckets, RESERVED_BUCKET};
use holdfast_gateway_iam::ownership::Ownership;
use holdfast_gateway_iam::policy::principal::ACCOUNT;
use holdfast_replica::file::Files;
use holdfast_wire::acl::Acl;
use holdfast_wire::configuration::Document;
use holdfast_wire::id::BucketName;
use serde_json::json;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use super::error::MinioError;
use super::{MinioConfig, directory};
use crate::process::initial::create_bucket;

/// The longest time for which creating buckets from folders may delay a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The actions on the bucket and on its objects that `mc anonymous set` grants for each direction.
const DOWNLOAD: [&[&str]; 2] = [&["s3:ListBucket"], &["s3:GetObject"]];
const UPLOAD: [&[&str]; 2] = [
    &["s3:ListBucketMultipartUploads"],
    &["s3:AbortMultipartUpload", "s3:DeleteObject", "s3:ListMultipartUploadParts", "s3:PutObject"],
];

/// A bucket to create at startup. An existing bucket keeps its policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DefaultBucket {
    pub name: BucketName,
    /// The bucket policy, in JSON.
    pub policy: Option<String>,
}

impl DefaultBucket {
    pub fn private(name: BucketName) -> Self {
        Self { name, policy: None }
    }
}

/// Parses `NAME[:POLICY]`, separated by commas, semicolons or spaces.
pub fn parse(text: &str) -> Result<Vec<DefaultBucket>, MinioError> {
    let entries = text.split(|c: char| c == ',' || c == ';' || c.is_whitespace()).filter(|entry| !entry.is_empty());
    entries.map(parse_entry).collect()
}

fn parse_entry(entry: &str) -> Result<DefaultBucket, MinioError> {
    let wrong =
        |expected| MinioError::Value { name: "MINIO_DEFAULT_BUCKETS".to_owned(), expected, found: entry.to_owned() };
    let (name, access) = entry.split_once(':').unwrap_or((entry, "none"));
    let name: BucketName = name.parse().map_err(|error| MinioError::Bucket { found: name.to_owned(), error })?;
    let granted: &[[&[&str]; 2]] = match access {
        _ if name.as_str() == RESERVED_BUCKET => return Err(wrong("a bucket name that is not reserved")),
        "" | "none" | "private" => return Ok(DefaultBucket::private(name)),
        "download" => &[DOWNLOAD],
        "upload" => &[UPLOAD],
        "public" => &[DOWNLOAD, UPLOAD],
        _ => return Err(wrong("the policy none, download, upload or public")),
    };
    let allow = |actions: Vec<&str>, resource: String| json!({ "Effect": "Allow", "Principal": { "AWS": ["*"] }, "Action": actions, "Resource": [resource] });
    let on_bucket = granted.iter().flat_map(|[on_bucket, _]| *on_bucket).chain(&["s3:GetBucketLocation"]);
    let on_objects = granted.iter().flat_map(|[_, on_objects]| *on_objects);
    let statements = [
        allow(on_bucket.copied().collect(), format!("arn:aws:s3:::{name}")),
        allow(on_objects.copied().collect(), format!("arn:aws:s3:::{name}/*")),
    ];
    Ok(DefaultBucket { name, policy: Some(json!({ "Version": "2012-10-17", "Statement": statements }).to_string()) })
}

/// Creates the default buckets, and turns folders into buckets.
pub struct BucketCreator {
    config: MinioConfig,
    router: Router,
    files: Arc<dyn Files>,
    ownership: Ownership,
    /// Held while folders are turned into buckets, so that a concurrent request finds either the folder or the bucket.
    /// It lists the folders that could not be removed, which are not converted again until the next start.
    creating: Mutex<Vec<BucketName>>,
}

impl BucketCreator {
    pub fn new(config: MinioConfig, router: Router, files: Arc<dyn Files>, ownership: Ownership) -> Arc<Self> {
        Arc::new(Self { config, router, files, ownership, creating: Mutex::default() })
    }

    /// The defaults for the gateway, which reports requests for missing buckets to this creator.
    pub fn gateway_defaults(self: &Arc<Self>) -> MinioDefaults {
        let MinioConfig { any_region, origins, .. } = &self.config;
        MinioDefaults { any_region: *any_region, origins: origins.clone(), pending: self.clone() }
    }

    /// Creates the buckets that must exist before the node is ready.
    pub async fn create_at_startup(self: Arc<Self>) {
        for bucket in &self.config.buckets {
            self.ensure(bucket.clone()).await;
        }
        self.convert_folders(None).await;
    }

    async fn ensure(&self, DefaultBucket { name, policy }: DefaultBucket) {
        let mut documents = Ownership::documents(None, self.ownership, &Acl::private(ACCOUNT));
        documents.extend(policy.map(|policy| (Document::Policy, policy)));
        create_bucket(&self.router, name, ACCOUNT, &documents).await;
    }

    async fn convert_folders(&self, only: Option<String>) {
        let mut kept = self.creating.lock().await;
        let found = self.on_disk(move |files, path| directory::pending_buckets(files, &path, only.as_deref())).await;
        for name in found.unwrap_or_default() {
            if kept.contains(&name) {
                continue;
            }
            self.ensure(DefaultBucket::private(name.clone())).await;
            let folder = name.clone();
            let removed = self.on_disk(move |files, path| directory::remove_folder(files, &path, &folder)).await;
            if let Some(Err(error)) = removed {
                tracing::warn!(bucket = %name, %error, "kept a bucket's folder, which recreates the bucket at every start");
                kept.push(name);
            }
        }
    }

    /// Runs blocking work on the directory; `None` if the process is stopping.
    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn Files, PathBuf) -> T + Send + 'static,
    ) -> Option<T> {
        let (files, path) = (self.files.clone(), self.config.directory.clone());
        spawn_blocking(move || work(&*files, path)).await.ok()
    }
}

#[async_trait::async_trait]
impl PendingBuckets for BucketCreator {
    async fn create(&self, name: Option<&str>) {
        // After the timeout, the folder remains for the next request.
        let _ = tokio::time::timeout(REQUEST_TIMEOUT, self.convert_folders(name.map(str::to_owned))).await;
    }
}
