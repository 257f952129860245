//! Who may ask, as an operator handles it: users, groups, roles, keys, policies and buckets, through root's leader.
//!
//! [`edit`] decides (pure: the identities and a wish in, changes out), [`Access`] asks root and tries again when somebody
//! else was faster, [`provision`] brings a whole file about, [`explain`] says why a request is allowed or not.

pub mod activity;
pub mod audit;
pub mod clusters;
pub mod edit;
pub mod explain;
pub mod grant;
pub mod keys;
pub mod limits;
pub mod minio;
pub mod moving;
pub mod print;
pub mod provision;
pub mod question;
pub mod remote;
pub mod removal;
pub mod review;
pub mod undelete;
pub mod view;

use std::sync::Arc;

use holdfast_gateway::auth::directory::KEYS;
use holdfast_gateway::auth::records;
use holdfast_gateway::ownership::Ownership;
use holdfast_gateway::policy::{MalformedPolicy, Policy, PolicyKind};
use holdfast_wire::acl::Acl;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::elsewhere::RemoteBucket;
use holdfast_wire::error::CallError;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::id::{BucketName, RequestId};
use holdfast_wire::identity::{EntityKind, Identities, IdentityChange, IdentityRefusal};
use holdfast_wire::lock::DAY_MS;
use holdfast_wire::placement::Placement;
use holdfast_wire::request::{Response, RootRefusal, RootRequest};
use holdfast_wire::seal::Seal;
use holdfast_wire::seam::Seams;

use crate::cluster::{Cluster, OperationError};

/// How often a change is decided anew because others changed something meanwhile.
const ATTEMPTS: usize = 16;

/// Why something was not done.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    /// No such thing.
    #[error("there is no {} {name:?}", kind.as_str())]
    NoSuch {
        /// What kind.
        kind: EntityKind,
        /// Its name.
        name: String,
    },
    /// There is one already.
    #[error("there is a {} {name:?} already", kind.as_str())]
    Exists {
        /// What kind.
        kind: EntityKind,
        /// Its name.
        name: String,
    },
    /// A name that cannot be one.
    #[error(
        "{0:?} cannot be a name: use 1 to 128 characters without commas, control characters or spaces at either end; users and roles also cannot have / or ;"
    )]
    Name(String),
    /// An access key that cannot be one.
    #[error(
        "an access key has 3 to 128 characters without spaces or any of ,=/; and is not ASIA followed by 16 characters; its secret has 8 to 1024"
    )]
    Key,
    /// A key whose secret was sealed under another cluster secret.
    #[error("the secret of key {0:?} cannot be decrypted with this cluster's secret: create the key again")]
    Sealed(String),
    /// A key policy during a rolling upgrade.
    #[error(
        "node {0} runs an older release that does not know policies on access keys: upgrade all nodes and gateways first"
    )]
    OlderNode(String),
    /// A time that cannot be read.
    #[error("{0:?} is no time: use RFC 3339 (2027-01-31T00:00:00Z) or a duration (90d, 12h, 30m)")]
    Time(String),
    /// A session that is too long or too short.
    #[error("sessions last from 900 to 43200 seconds")]
    Session,
    /// A document that is no policy.
    #[error("policy {name:?}: {error}")]
    Policy {
        /// Which.
        name: String,
        /// Why.
        error: MalformedPolicy,
    },
    /// No such bucket, or none of that name possible.
    #[error("there is no bucket {0:?}")]
    NoSuchBucket(String),
    /// Not a bucket's name.
    #[error("{0:?} cannot be a bucket's name: use 3 to 63 lower-case letters, digits, hyphens and dots")]
    BucketName(String),
    /// Not an action of S3.
    #[error("there is no action {name:?}: did you mean s3:{meant}?")]
    Action {
        /// What was asked for.
        name: String,
        /// What may be meant.
        meant: &'static str,
    },
    /// A bucket without a policy.
    #[error("bucket {0:?} has no policy")]
    NoPolicy(String),
    /// A public access block.
    #[error("the public access block of bucket {0:?} lets nobody in whom nobody knows: remove it first")]
    Blocked(String),
    /// Whoever may do everything needs no grant.
    #[error("{0:?} is the root key: it may do everything")]
    Root(String),
    /// It was done in part.
    #[error("{error}; done before: {}", done.join(", "))]
    Partly {
        /// What was done.
        done: Vec<String>,
        /// Why not the rest.
        error: Box<AccessError>,
    },
    /// Something else is wrong with a file that is to be applied.
    #[error("{0}")]
    File(#[from] provision::ProvisionFileError),
    /// Root does not want it so.
    #[error(transparent)]
    Refused(IdentityRefusal),
    /// Root could not be asked, or refuses otherwise.
    #[error(transparent)]
    Operation(#[from] OperationError),
    /// No such store.
    #[error("there is no remote {0:?}")]
    NoSuchRemote(String),
    /// No cluster for a new bucket.
    #[error("no cluster can be chosen for the bucket: {0}")]
    NoPlace(String),
    /// Its objects are here.
    #[error("the objects of bucket {0:?} are here: `bucket remove` removes it when it is empty")]
    NotElsewhere(String),
    /// Another store does not do it, or cannot be used so.
    #[error("remote {name:?}: {why}")]
    Remote {
        /// Which.
        name: String,
        /// Why.
        why: String,
    },
    /// A move cannot do that now.
    #[error("bucket {0:?} {1}")]
    Move(String, moving::MigrationStateError),
    /// Others kept changing the identities.
    #[error("others keep changing the identities: try again")]
    Contention,
}

/// A handle on everybody whom the cluster knows. Cheap to clone.
#[derive(Clone)]
pub struct Access {
    cluster: Cluster,
    seal: Seal,
    seams: Seams,
    /// The root key's public half, where this process knows it.
    root: Option<Arc<str>>,
    audit: audit::AuditLog,
    day_ms: u64,
    ownership: Ownership,
    region: Arc<str>,
    outside: Option<remote::RemoteAccess>,
}

impl Access {
    /// Through `cluster`; secrets are sealed under the cluster's.
    pub fn new(
        cluster: Cluster,
        secret: &ClusterSecret,
        seams: Seams,
        root: Option<String>,
        audit: audit::AuditLog,
    ) -> Self {
        Self {
            cluster,
            seal: Seal::new(secret, KEYS),
            seams,
            root: root.map(Arc::from),
            audit,
            day_ms: DAY_MS,
            ownership: Ownership::default(),
            region: "us-east-1".into(),
            outside: None,
        }
    }

    /// With days of lifecycle rules that last so many milliseconds.
    pub fn with_day(self, day_ms: u64) -> Self {
        Self { day_ms, ..self }
    }

    /// With this object ownership for buckets that it makes.
    pub fn with_ownership(self, ownership: Ownership) -> Self {
        Self { ownership, ..self }
    }

    /// With the region that requests are explained for.
    pub fn with_region(self, region: &str) -> Self {
        Self { region: region.into(), ..self }
    }

    /// With a way to other stores.
    pub fn with_outside(self, outside: remote::RemoteAccess) -> Self {
        Self { outside: Some(outside), ..self }
    }

    /// How long a day is in lifecycle rules, milliseconds.
    pub fn day_ms(&self) -> u64 {
        self.day_ms
    }

    /// The cluster.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// The outside world.
    pub fn seams(&self) -> &Seams {
        &self.seams
    }

    /// The root key's public half, where this process knows it.
    pub fn root(&self) -> Option<&str> {
        self.root.as_deref()
    }

    /// The audit log.
    pub fn audit(&self) -> &audit::AuditLog {
        &self.audit
    }

    /// Everybody whom the cluster knows now.
    pub async fn identities(&self) -> Result<Identities, AccessError> {
        match self.cluster.root(RootRequest::Identities { known: 0 }).await? {
            Response::Identities(identities) => Ok(identities.map(|identities| *identities).unwrap_or_default()),
            _ => Err(OperationError::OtherAnswer.into()),
        }
    }

    /// Makes the changes that `decide` wants, given the identities; says whether there were any.
    pub async fn change(
        &self,
        decide: impl Fn(&Identities) -> Result<Vec<IdentityChange>, AccessError>,
    ) -> Result<bool, AccessError> {
        for _ in 0..ATTEMPTS {
            let now = self.identities().await?;
            let changes = decide(&now)?;
            if changes.is_empty() {
                return Ok(false);
            }
            let request = RequestId(self.seams.random.next_u128());
            match self.cluster.root(RootRequest::ChangeIdentities { request, expect: now.version, changes }).await? {
                Response::Done => return Ok(true),
                Response::RootRefused(RootRefusal::Identity(IdentityRefusal::Moved)) => {}
                Response::RootRefused(RootRefusal::Identity(IdentityRefusal::NoSuch { kind, name })) => {
                    return Err(AccessError::NoSuch { kind, name });
                }
                Response::RootRefused(RootRefusal::Identity(refusal)) => return Err(AccessError::Refused(refusal)),
                Response::RootRefused(refusal) => return Err(OperationError::Refused(refusal).into()),
                _ => return Err(OperationError::OtherAnswer.into()),
            }
        }
        Err(AccessError::Contention)
    }

    /// All buckets, by name.
    pub async fn buckets(&self) -> Result<Vec<Bucket>, AccessError> {
        match self.cluster.root(RootRequest::Buckets).await? {
            Response::Buckets(buckets) => Ok(buckets),
            _ => Err(OperationError::OtherAnswer.into()),
        }
    }

    /// One bucket.
    pub async fn bucket(&self, name: &str) -> Result<Bucket, AccessError> {
        let parsed: BucketName = name.parse().map_err(|_| AccessError::NoSuchBucket(name.to_owned()))?;
        self.bucket_answer(name, RootRequest::Bucket { name: parsed }).await
    }

    /// The canonical id of a user or of `role/NAME`, which need not exist yet.
    async fn owner_id(&self, name: &str) -> Result<String, AccessError> {
        match self.root() == Some(name) {
            true => Ok(name.to_owned()),
            false => Ok(records::owner_id(&self.identities().await?, name)),
        }
    }

    /// Makes a bucket; gives the one that is there.
    pub async fn create_bucket(&self, name: &str, owner: &str) -> Result<Bucket, AccessError> {
        let parsed: BucketName = name.parse().map_err(|_| AccessError::BucketName(name.to_owned()))?;
        let (request, owner) = (RequestId(self.seams.random.next_u128()), self.owner_id(owner).await?);
        let create = RootRequest::CreateBucket {
            request,
            name: parsed,
            owner: owner.clone(),
            placement: Placement::default(),
            tags: Vec::new(),
            lock: false,
            documents: Ownership::documents(None, self.ownership, &Acl::private(&owner)),
        };
        self.bucket_answer(name, create).await
    }

    /// Removes an empty bucket, also where it is elsewhere.
    pub async fn delete_bucket(&self, name: &str) -> Result<(), AccessError> {
        if let Some(at) = RemoteBucket::of(&self.bucket(name).await?) {
            self.delete_there(&at).await?;
        }
        self.forget_bucket(name).await
    }

    /// Forgets a bucket elsewhere, which stays there with all that is in it.
    pub async fn release_bucket(&self, name: &str) -> Result<(), AccessError> {
        match RemoteBucket::of(&self.bucket(name).await?) {
            Some(_) => self.forget_bucket(name).await,
            None => Err(AccessError::NotElsewhere(name.to_owned())),
        }
    }

    async fn forget_bucket(&self, name: &str) -> Result<(), AccessError> {
        let parsed: BucketName = name.parse().map_err(|_| AccessError::NoSuchBucket(name.to_owned()))?;
        let request = RequestId(self.seams.random.next_u128());
        match self.cluster.root(RootRequest::DeleteBucket { request, name: parsed }).await? {
            Response::Done | Response::Bucket(_) => Ok(()),
            Response::RootRefused(RootRefusal::NoSuchBucket) => Err(AccessError::NoSuchBucket(name.to_owned())),
            Response::RootRefused(refusal) => Err(OperationError::Refused(refusal).into()),
            _ => Err(OperationError::OtherAnswer.into()),
        }
    }

    /// Sets or removes a bucket's policy; says whether it was another.
    pub async fn set_bucket_policy(&self, name: &str, policy: Option<String>) -> Result<bool, AccessError> {
        let bucket = self.bucket(name).await?;
        if bucket.document(Document::Policy) == policy.as_deref() {
            return Ok(false);
        }
        let checked = policy
            .as_deref()
            .map(|text| Policy::parse_replacing(text, PolicyKind::Bucket, name, bucket.document(Document::Policy)))
            .transpose();
        checked.map_err(|error| AccessError::Policy { name: name.to_owned(), error })?;
        self.change_bucket(name, BucketChange::Document(Document::Policy, policy)).await?;
        Ok(true)
    }

    /// Replaces a bucket's policy with what `edit` makes of it, without losing a concurrent change. Says whether it differs.
    async fn edit_policy(
        &self,
        name: &str,
        edit: impl Fn(Option<&str>) -> Option<String>,
    ) -> Result<bool, AccessError> {
        for _ in 0..ATTEMPTS {
            let bucket = self.bucket(name).await?;
            if let Some(changed) = self.replace_policy(&bucket, edit(bucket.document(Document::Policy))).await? {
                return Ok(changed);
            }
        }
        Err(OperationError::Refused(RootRefusal::Changed).into())
    }

    /// Sets or removes the policy of a bucket, if it still is as in `read`; says whether that was another. `None`: somebody else has
    /// changed it since.
    async fn replace_policy(&self, read: &Bucket, policy: Option<String>) -> Result<Option<bool>, AccessError> {
        let name = read.name.as_str();
        // The statements that stay were accepted once, and must not block this change.
        let checked = policy.as_deref().map(|text| Policy::bucket(text, name)).transpose();
        checked.map_err(|error| AccessError::Policy { name: name.to_owned(), error })?;
        let before = read.document(Document::Policy);
        if before == policy.as_deref() {
            return Ok(Some(false));
        }
        let replace = RootRequest::ReplaceDocument {
            request: RequestId(self.seams.random.next_u128()),
            name: read.name.clone(),
            kind: Document::Policy,
            from: before.map(str::to_owned),
            to: policy.clone(),
        };
        match self.bucket_answer(name, replace).await {
            Err(AccessError::Operation(OperationError::Refused(RootRefusal::Changed))) => Ok(None),
            // Root is led by a release that does not know this request.
            Err(AccessError::Operation(OperationError::Call { error: CallError::Malformed { .. }, .. })) => {
                self.change_bucket(name, BucketChange::Document(Document::Policy, policy)).await.map(|_| Some(true))
            }
            answer => answer.map(|_| Some(true)),
        }
    }

    /// Changes a bucket.
    pub async fn change_bucket(&self, name: &str, change: BucketChange) -> Result<Bucket, AccessError> {
        let parsed: BucketName = name.parse().map_err(|_| AccessError::NoSuchBucket(name.to_owned()))?;
        let request = RequestId(self.seams.random.next_u128());
        self.bucket_answer(name, RootRequest::ChangeBucket { request, name: parsed, change }).await
    }

    async fn bucket_answer(&self, name: &str, request: RootRequest) -> Result<Bucket, AccessError> {
        match self.cluster.root(request).await? {
            Response::Bucket(bucket) | Response::RootRefused(RootRefusal::BucketExists(bucket)) => Ok(*bucket),
            Response::RootRefused(RootRefusal::NoSuchBucket) => Err(AccessError::NoSuchBucket(name.to_owned())),
            Response::RootRefused(refusal) => Err(OperationError::Refused(refusal).into()),
            _ => Err(OperationError::OtherAnswer.into()),
        }
    }
}
