//! Replication of buckets to other S3 stores and to a second site. The gateway's `replicate::control` does the work.

pub mod command;
mod comparison;
pub(super) mod demotion;
pub(super) mod promotion;
pub mod routes;
mod start;

use holdfast_cluster::router::RouteError;
use holdfast_gateway_sync::replication::Replicator;
use holdfast_gateway_sync::replication::control::ControlError;
use holdfast_wire::bucket_query::BucketPage;
use holdfast_wire::id::BucketName;
use holdfast_wire::replication::SiteRole;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::admin::{Admin, AdminError, InvalidInput};
use crate::cluster::OperationError;
use crate::cluster::status::replication::{ReplicationStatus, status_page, statuses};
use crate::resource::bucket::standby;

/// All objects, in parts per million.
const ALL_PPM: u32 = 1_000_000;

/// A request to compare both sides.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct VerifyReplicationRequest {
    /// The share of objects whose data is also read at the destination, in parts per million.
    pub bytes_ppm: u32,
}

/// A request to end a bucket's replication.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct StopReplicationRequest {
    /// Also stop a standby or a fenced bucket, which then takes writes.
    pub force: bool,
}

/// A request to change the access key with which the other site calls a bucket.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AllowPartnerRequest {
    /// An access key ID of this cluster.
    pub key: String,
}

/// The access key with which the other site may call a bucket.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct AllowedPartner {
    pub key: String,
    /// Set if the key lacks the permission that it also needs.
    pub warning: Option<String>,
}

/// The status of one bucket, or of the page of all that follows the name `after`. Buckets that are not replicated have
/// none.
pub async fn status(
    admin: &Admin,
    only: Option<&str>,
    after: Option<BucketName>,
) -> Result<BucketPage<ReplicationStatus>, AdminError> {
    let router = admin.cluster.router();
    let clock = &*admin.seams.clock;
    let found = match only.map(bucket_name).transpose()? {
        Some(name) => statuses(router, clock, Some(&name)).await.map(|buckets| BucketPage { buckets, next: None }),
        None => status_page(router, clock, after).await,
    };
    found.map_err(|error| failure(only.unwrap_or_default(), error.into()))
}

pub async fn verify(admin: &Admin, name: &str, request: &VerifyReplicationRequest) -> Result<(), AdminError> {
    if request.bytes_ppm > ALL_PPM {
        let (what, value) = ("bytes_ppm".to_owned(), request.bytes_ppm.to_string());
        return Err(InvalidInput::Value { what, value, expected: "at most 1000000" }.into());
    }
    let bucket = admin.bucket(name).await?;
    replicator(admin)?.verify(&bucket, request.bytes_ppm).await.map_err(|error| failure(name, error))
}

pub async fn stop(admin: &Admin, name: &str, request: &StopReplicationRequest) -> Result<(), AdminError> {
    let bucket = admin.bucket(name).await?;
    if let Some(role) = SiteRole::of(&bucket).filter(|role| !role.takes_writes() && !request.force) {
        return Err(AdminError::conflict(format!(
            "the bucket's replication role is {role}: stopping needs --force, because the bucket then takes writes \
             independently of the other site"
        )));
    }
    replicator(admin)?.stop(&bucket, request.force).await.map_err(|error| failure(name, error))
}

pub async fn allow(admin: &Admin, name: &str, request: AllowPartnerRequest) -> Result<AllowedPartner, AdminError> {
    let (bucket, key) = (admin.bucket(name).await?, request.key);
    standby::require_key(admin, &key).await?;
    let warning = standby::missing_permission(admin, name, &key).await?;
    replicator(admin)?.allow(&bucket, key.clone()).await.map_err(|error| failure(name, error))?;
    Ok(AllowedPartner { key, warning })
}

pub(super) fn replicator(admin: &Admin) -> Result<&Replicator, AdminError> {
    admin.replicator.as_ref().ok_or_else(|| AdminError::conflict("this process cannot connect to remotes"))
}

fn bucket_name(name: &str) -> Result<BucketName, AdminError> {
    name.parse().map_err(|_| AdminError::BucketName(name.to_owned()))
}

/// The response to a failed operation on the bucket `name`.
pub(super) fn failure(name: &str, error: ControlError) -> AdminError {
    match error {
        ControlError::Route(RouteError::NoSuchBucket) => AdminError::NoSuchBucket(name.to_owned()),
        ControlError::Route(RouteError::Root(refusal)) => OperationError::Refused(refusal).into(),
        ControlError::Route(error) => OperationError::Unanswered(error.to_string()).into(),
        ControlError::Rules(_) | ControlError::FilteredStandby => AdminError::invalid(error),
        ControlError::NeedsForce(ref facts) => {
            AdminError::conflict(format!("{error}. {}", promotion::StandbyFacts::of(facts).sentences().join(" ")))
        }
        error => AdminError::conflict(error),
    }
}
