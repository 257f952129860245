//! Buckets, which store their objects in this cluster or in a remote.

pub mod changes;
pub mod command;
mod grant;
pub mod owner;
pub mod placement;
pub mod policy;
pub mod quota;
pub mod routes;
pub mod standby;

use holdfast_gateway_iam::ownership::Ownership;
use holdfast_wire::acl::Acl;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::bucket_query::{BucketDetail, BucketFilter, BucketPage};
use holdfast_wire::configuration::{Document, Versioning};
use holdfast_wire::history::HistoryWindow;
use holdfast_wire::id::{BucketName, RequestId};
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::replication::SiteRole;
use holdfast_wire::request::{Response, RootRefusal, RootRequest};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::placement::BucketPlacement;
use crate::admin::{Admin, AdminError};
use crate::cluster::OperationError;
use crate::resource::cluster::load::{self, least_busy};
use crate::resource::policy::document;
use crate::resource::remote;
use crate::resource::remote::LEAST_BUSY;
use crate::text::timestamp;

#[derive(Debug, thiserror::Error)]
enum BucketError {
    #[error("bucket {0:?} is stored in this cluster, not in a remote: empty it and use `holdfast bucket remove`")]
    NotRemote(String),
    #[error("`existing` needs the name of the remote that has the bucket, not least-busy")]
    ExistingOnLeastBusy,
    #[error("cannot place the bucket: every cluster is unreachable or nearly full")]
    NoCapacity,
    #[error("bucket {0:?} is stored in a remote, so this cluster cannot record its changes: migrate it first")]
    NoFeed(String),
}

/// The settings of a new bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BucketSpec {
    /// The owner. The default is the root key, if the responding process knows it. It is an error if the bucket exists
    /// with another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// The remote that stores the objects, or `least-busy`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on: Option<String>,
    /// The name of an existing bucket in the remote to attach.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub existing: Option<String>,
    /// Creates a standby of this bucket in another Holdfast cluster: `REMOTE/BUCKET`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby_of: Option<String>,
    /// The access key ID in this cluster with which the standby's primary calls.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby_key: Option<String>,
    /// The default is `root`. It is an error if the bucket exists with another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub placement: Option<BucketPlacement>,
}

/// The result of creating a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct BucketCreation {
    /// What remains to be done before a standby can be used.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct BucketView {
    pub name: String,
    pub owner: String,
    /// The creation time, in RFC 3339.
    pub created: String,
    /// `off`, `enabled` or `suspended`.
    pub versioning: String,
    /// The bucket policy in IAM JSON, if there is one.
    pub policy: Option<Value>,
    /// For a remote bucket, its location as `REMOTE/BUCKET`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on: Option<String>,
    /// For a replicated bucket: `source`, `suspended`, `primary`, `demoting`, `standby` or `fenced`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// Present unless it is the default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub placement: Option<BucketPlacement>,
    /// The window of its history, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history_days: Option<u32>,
}

async fn list(admin: &Admin, after: Option<BucketName>) -> Result<BucketPage<BucketView>, AdminError> {
    let page = admin.bucket_page(BucketFilter::All, BucketDetail::Only(vec![Document::Policy]), after).await?;
    let views = page.buckets.iter().map(view).collect();
    Ok(page.with(views))
}

pub fn view(bucket: &Bucket) -> BucketView {
    BucketView {
        name: bucket.name.to_string(),
        owner: bucket.owner.clone(),
        created: timestamp::format(bucket.created_ms),
        versioning: match bucket.versioning() {
            Versioning::Off => "off",
            Versioning::Enabled => "enabled",
            Versioning::Suspended => "suspended",
        }
        .to_owned(),
        policy: bucket.document(Document::Policy).map(document::from_text),
        on: RemoteBucket::of(bucket).map(|at| at.to_string()),
        role: SiteRole::of(bucket).map(|role| role.to_string()),
        placement: Some(BucketPlacement::of(bucket)).filter(|placement| *placement != BucketPlacement::Root),
        history_days: HistoryWindow::of(bucket).map(|window| window.days),
    }
}

/// Creates a bucket locally, in the remote `on`, or in the least busy cluster. `existing` attaches a bucket that the
/// remote already has.
pub async fn create(
    admin: &Admin,
    name: &str,
    owner: &str,
    on: Option<&str>,
    existing: Option<&str>,
    placement: BucketPlacement,
) -> Result<Bucket, AdminError> {
    if on != Some(LEAST_BUSY) {
        return match on {
            Some(remote) => remote::bucket::create(admin, name, owner, remote, existing).await,
            None => create_with(admin, name, owner, placement, None).await,
        };
    }
    if existing.is_some() {
        return Err(AdminError::conflict(BucketError::ExistingOnLeastBusy));
    }
    match admin.bucket(name).await {
        Err(AdminError::NoSuchBucket(_)) => {}
        there => return there,
    }
    let clusters = load::clusters(admin).await?;
    let chosen = least_busy(&clusters);
    let chosen = chosen.ok_or_else(|| AdminError::conflict(BucketError::NoCapacity))?;
    match &chosen.remote {
        Some(remote) => remote::bucket::create(admin, name, owner, remote, None).await,
        None => create_with(admin, name, owner, placement, None).await,
    }
}

/// Creates a bucket in this cluster, optionally with one more document, or returns the existing one.
pub async fn create_with(
    admin: &Admin,
    name: &str,
    owner: &str,
    placement: BucketPlacement,
    document: Option<(Document, String)>,
) -> Result<Bucket, AdminError> {
    let parsed: BucketName = name.parse().map_err(|_| AdminError::BucketName(name.to_owned()))?;
    let (request, owner) = (RequestId(admin.seams.random.next_u128()), admin.owner_id(owner).await?);
    let create = RootRequest::CreateBucket {
        request,
        name: parsed,
        owner: owner.clone(),
        placement: placement.into(),
        tags: Vec::new(),
        lock: false,
        documents: Ownership::documents(None, admin.ownership, &Acl::private(&owner))
            .into_iter()
            .chain(document)
            .collect(),
    };
    admin.bucket_request(name, create).await
}

/// Deletes an empty bucket. A remote bucket is also deleted in the remote.
pub async fn delete(admin: &Admin, name: &str) -> Result<(), AdminError> {
    if let Some(at) = RemoteBucket::of(&admin.bucket(name).await?) {
        remote::bucket::delete(admin, &at).await?;
    }
    unregister(admin, name).await
}

/// Detaches a remote bucket. It stays in the remote with all its objects.
pub async fn release(admin: &Admin, name: &str) -> Result<(), AdminError> {
    match RemoteBucket::of(&admin.bucket(name).await?) {
        Some(_) => unregister(admin, name).await,
        None => Err(AdminError::conflict(BucketError::NotRemote(name.to_owned()))),
    }
}

async fn unregister(admin: &Admin, name: &str) -> Result<(), AdminError> {
    let parsed: BucketName = name.parse().map_err(|_| AdminError::NoSuchBucket(name.to_owned()))?;
    let request = RequestId(admin.seams.random.next_u128());
    match admin.cluster.root(RootRequest::DeleteBucket { request, name: parsed }).await? {
        Response::Done | Response::Bucket(_) => Ok(()),
        Response::RootRefused(RootRefusal::NoSuchBucket) => Err(AdminError::NoSuchBucket(name.to_owned())),
        Response::RootRefused(refusal) => Err(OperationError::Refused(refusal).into()),
        _ => Err(OperationError::UnexpectedResponse.into()),
    }
}
