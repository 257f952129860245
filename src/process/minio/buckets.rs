//! Buckets that no client creates: those in Bitnami's `MINIO_DEFAULT_BUCKETS`, and those made with `mkdir DIR/NAME`.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::router::Router;
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_gateway::minio::{MinioDefaults, PendingBuckets};
use holdfast_gateway_iam::ownership::Ownership;
use holdfast_gateway_iam::policy::principal::ACCOUNT;
use holdfast_replica::file::Files;
use holdfast_wire::acl::Acl;
use holdfast_wire::configuration::Document;
use holdfast_wire::id::BucketName;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use crate::config::{DefaultBucket, MinioConfig};
use crate::minio::directory;
use crate::process::initial::create_bucket;

/// The longest time for which creating buckets from folders may delay a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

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
        MinioDefaults { origins: self.config.origins.clone(), pending: self.clone() }
    }

    async fn ensure(&self, DefaultBucket { name, policy }: DefaultBucket, activity: Option<&Activity>) {
        let mut documents = Ownership::documents(None, self.ownership, &Acl::private(ACCOUNT));
        documents.extend(policy.map(|policy| (Document::Policy, policy)));
        create_bucket(&self.router, name, ACCOUNT, &documents, activity).await;
    }

    async fn convert_folders(&self, only: Option<String>, activity: Option<&Activity>) {
        let mut kept = self.creating.lock().await;
        let found = self.on_disk(move |files, path| directory::pending_buckets(files, &path, only.as_deref())).await;
        for name in found.unwrap_or_default() {
            if kept.contains(&name) {
                continue;
            }
            self.ensure(DefaultBucket::private(name.clone()), activity).await;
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

/// The worker that creates the buckets which must exist before the node is ready.
pub struct StartupBuckets(pub Arc<BucketCreator>);

impl Worker for StartupBuckets {
    const NAME: &'static str = "minio-buckets";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        None
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        for bucket in &self.0.config.buckets {
            self.0.ensure(bucket.clone(), Some(activity)).await;
        }
        self.0.convert_folders(None, Some(activity)).await;
        Next::Stop
    }
}

#[async_trait::async_trait]
impl PendingBuckets for BucketCreator {
    async fn create(&self, name: Option<&str>) {
        // After the timeout, the folder remains for the next request.
        let _ = tokio::time::timeout(REQUEST_TIMEOUT, self.convert_folders(name.map(str::to_owned), None)).await;
    }
}
