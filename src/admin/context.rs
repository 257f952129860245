//! The context of admin operations, and the reads and writes of buckets that most of them need.

use std::sync::Arc;

use holdfast_cluster::router::{BucketFacts, RouteError};
use holdfast_gateway::auth::directory::KEYS;
use holdfast_gateway::ldap::LdapService;
use holdfast_gateway::metrics::GatewayMetrics;
use holdfast_gateway_iam::ownership::Ownership;
use holdfast_gateway_iam::records;
use holdfast_gateway_store::encryption::KeyProvider;
use holdfast_gateway_store::remote::RemoteShared;
use holdfast_gateway_sync::replication::Replicator;
use holdfast_logging::AuditLog;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::bucket_query::{BucketDetail, BucketFilter, BucketPage, BucketQuery};
use holdfast_wire::configuration::BucketChange;
use holdfast_wire::encryption::secrets::Seal;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::id::{BucketName, GroupId, RequestId};
use holdfast_wire::lock::DAY_MS;
use holdfast_wire::request::{Response, RootRefusal, RootRequest};
use holdfast_wire::seam::Seams;

use super::error::AdminError;
use crate::cluster::{Cluster, OperationError};

/// How often a change is recomputed after a concurrent change.
pub const MAX_ATTEMPTS: usize = 16;

/// The cluster and this process's settings, as admin operations see them. Cheap to clone.
#[derive(Clone)]
pub struct Admin {
    pub cluster: Cluster,
    pub seams: Seams,
    /// Encrypts secret access keys with the cluster secret.
    pub seal: Seal,
    /// The root access key ID, if this process knows it.
    pub root: Option<Arc<str>>,
    pub audit: AuditLog,
    /// The length of a day in lifecycle rules, in milliseconds.
    pub day_ms: u64,
    /// The Object Ownership setting of new buckets.
    pub ownership: Ownership,
    /// The region for which requests are explained.
    pub region: Arc<str>,
    pub remote_access: Option<RemoteAccess>,
    /// The metrics and request trace of this process's gateway, if it has one.
    pub gateway: Option<Arc<GatewayMetrics>>,
    /// The LDAP directory of this process's gateway, if it has one.
    pub ldap: Option<Arc<LdapService>>,
    /// Starts, stops and switches the replication of buckets.
    pub replicator: Option<Replicator>,
    /// The master keys of this process's gateway, if it has any.
    pub keys: Option<Arc<dyn KeyProvider>>,
    /// The names in this process's key ring.
    pub ring_keys: Vec<String>,
    /// The reviews of bucket policies, which `cluster status` repeats only for those that have changed.
    pub policy_reviews: Arc<BucketFacts<Vec<PossibleFinding>>>,
}

/// A statement of a bucket policy that `policy check` may report.
pub struct PossibleFinding {
    pub fingerprint: String,
    /// If set, it is a finding only while this ARN names an entity under another path than it has.
    pub arn_with_path: Option<String>,
}

/// The dependencies for connecting to remotes.
#[derive(Clone)]
pub struct RemoteAccess {
    /// Shared with this process's gateway, so that both connect in the same way.
    pub common: Arc<RemoteShared>,
    /// Encrypts the secret keys of remotes with the cluster secret.
    pub seal: Seal,
}

impl RemoteAccess {
    pub fn new(common: Arc<RemoteShared>, secret: &ClusterSecret) -> Self {
        Self { common, seal: Seal::new(secret, holdfast_wire::remote::KEYS) }
    }
}

impl Admin {
    /// Creates a context with default settings, and without a root key, a gateway or access to remotes.
    pub fn new(cluster: Cluster, secret: &ClusterSecret, seams: Seams) -> Self {
        Self {
            cluster,
            seams,
            seal: Seal::new(secret, KEYS),
            root: None,
            audit: AuditLog::default(),
            day_ms: DAY_MS,
            ownership: Ownership::default(),
            region: "us-east-1".into(),
            remote_access: None,
            gateway: None,
            ldap: None,
            replicator: None,
            keys: None,
            ring_keys: Vec::new(),
            policy_reviews: Arc::default(),
        }
    }

    /// The root access key ID, if this process knows it.
    pub fn root(&self) -> Option<&str> {
        self.root.as_deref()
    }

    /// Whether the cluster has at least `format`. Fails while missing heartbeats leave that unknown.
    pub async fn has_format(&self, format: u8) -> Result<bool, AdminError> {
        if self.cluster.known_view()?.has_format(format) {
            return Ok(true);
        }

        // The root group's response shows that it is bootstrapped. Heartbeats that are sent later have its format.
        self.identities().await?;
        if self.cluster.router().reaches_format(format).await {
            return Ok(true);
        }

        self.cluster.require_quorum(GroupId::ROOT)?;
        Ok(false)
    }

    /// All buckets with all their documents. Whatever runs often asks for less.
    pub async fn buckets(&self) -> Result<Vec<Bucket>, AdminError> {
        self.select_buckets(BucketFilter::All, BucketDetail::Whole).await
    }

    pub async fn select_buckets(&self, filter: BucketFilter, detail: BucketDetail) -> Result<Vec<Bucket>, AdminError> {
        self.cluster.require_quorum(GroupId::ROOT)?;
        let selected = self.cluster.router().select_buckets(filter, detail).await;
        Ok(selected.map_err(|error| OperationError::Unanswered(error.to_string()))?)
    }

    /// The page of [`select_buckets`](Self::select_buckets) that follows the name `after`.
    pub async fn bucket_page(
        &self,
        filter: BucketFilter,
        detail: BucketDetail,
        after: Option<BucketName>,
    ) -> Result<BucketPage<Bucket>, AdminError> {
        self.cluster.require_quorum(GroupId::ROOT)?;
        let query = BucketQuery { after, ..BucketQuery::from(filter) };
        let page = self.cluster.router().bucket_page(&query, &detail).await;
        Ok(page.map_err(|error| OperationError::Unanswered(error.to_string()))?)
    }

    pub async fn bucket(&self, name: &str) -> Result<Bucket, AdminError> {
        let parsed: BucketName = name.parse().map_err(|_| AdminError::NoSuchBucket(name.to_owned()))?;
        self.bucket_request(name, RootRequest::Bucket { name: parsed }).await
    }

    /// The canonical id of a user or of `role/NAME`, which need not exist yet.
    pub async fn owner_id(&self, name: &str) -> Result<String, AdminError> {
        match self.root() == Some(name) {
            true => Ok(name.to_owned()),
            false => Ok(records::owner_id(&self.identities().await?, name)?),
        }
    }

    pub async fn change_bucket(&self, name: &str, change: BucketChange) -> Result<Bucket, AdminError> {
        let parsed: BucketName = name.parse().map_err(|_| AdminError::NoSuchBucket(name.to_owned()))?;
        let request = RequestId(self.seams.random.next_u128());
        self.bucket_request(name, RootRequest::ChangeBucket { request, name: parsed, change }).await
    }

    /// Waits until every shard has the bucket's settings. It takes the place of a change that the record already shows,
    /// because an earlier attempt may have been interrupted.
    pub async fn confirm_bucket(&self, bucket: &Bucket) -> Result<(), AdminError> {
        self.cluster.router().ensure_bucket(&bucket.name, None).await.map_err(|error| match error {
            RouteError::NoSuchBucket => AdminError::NoSuchBucket(bucket.name.to_string()),
            error => OperationError::Unanswered(error.to_string()).into(),
        })
    }

    /// Sends a request about the bucket `name` to the root group, and returns the bucket.
    pub async fn bucket_request(&self, name: &str, request: RootRequest) -> Result<Bucket, AdminError> {
        match self.cluster.root(request).await? {
            Response::Bucket(bucket) | Response::RootRefused(RootRefusal::BucketExists(bucket)) => Ok(*bucket),
            Response::RootRefused(RootRefusal::NoSuchBucket) => Err(AdminError::NoSuchBucket(name.to_owned())),
            Response::RootRefused(refusal) => Err(OperationError::Refused(refusal).into()),
            _ => Err(OperationError::UnexpectedResponse.into()),
        }
    }
}
